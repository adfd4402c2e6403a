package simtest

// This file turns the bytes of the fuzzer into bad input. The fuzz targets in casty_test.go check the outcome.

import (
	"context"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"casty"
)

// CorruptingDialer returns a dial function for a host. Its first connection changes what is written from a position on:
// it inverts the bits that are set in change. Later connections work.
func (w *World) CorruptingDialer(host string, position uint16, change []byte) func(context.Context, string) (net.Conn, error) {
	var dials atomic.Int64
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := w.Dialer(host)(ctx, address)
		if err == nil && dials.Add(1) == 1 {
			conn = &corruptingConn{conn, position, change}
		}
		return conn, err
	}
}

type corruptingConn struct {
	net.Conn
	position uint16
	change   []byte
}

func (c *corruptingConn) Write(p []byte) (int, error) {
	p = slices.Clone(p)
	for i := range p {
		if c.position > 0 {
			c.position--
		} else if len(c.change) > 0 {
			p[i] ^= c.change[0]
			c.change = c.change[1:]
		}
	}
	return c.Conn.Write(p)
}

// SendBadMessages makes a stream message from every three bytes of a script. It sends each either to a producer, which
// holds the given number of elements, or to a new consumer, which it returns.
//
// The messages have any numbers, with two exceptions. No more is acknowledged than the producer holds, and the consumer
// gets only elements that it has demanded, as it has no room for others. Each element is its own position.
func SendBadMessages(t testing.TB, in *casty.System, producer ProducerRef[int], holds uint64, script []byte) Reader[int] {
	badConsumer := Spawn(t, in, "bad consumer", Idle[casty.StreamConsumerMsg[int]])
	defer casty.Stop(in, badConsumer)
	badProducer, reports := Recorder[casty.StreamProducerMsg[int]](t, in, "bad producer")
	defer casty.Stop(in, badProducer)
	r := NewReader(t, in, badProducer, casty.Window(4))
	var demanded uint64
	for ; len(script) >= 3; script = script[3:] {
		synctest.Wait()
		for len(reports) > 0 {
			if report, ok := (<-reports).(casty.StreamDemand[int]); ok {
				demanded = report.Demand
			}
		}
		kind, position := script[0], badNumber(script[1])
		if kind%2 == 0 {
			producer.Tell(in, badReport(kind, badConsumer, position, holds, badNumber(script[2])))
		} else {
			room := max(position, demanded) - position
			r.Consumer.Tell(in, badAnswer(kind, position, min(uint64(script[2]%16), room)))
		}
	}
	return r
}

// badReport returns a message to a producer.
func badReport(kind byte, from ConsumerRef[int], position, holds, demand uint64) casty.StreamProducerMsg[int] {
	if kind >= 128 {
		from = ConsumerRef[int]{}
	}
	messages := []casty.StreamProducerMsg[int]{
		casty.Subscribe[int]{Consumer: from, From: position},
		casty.StreamDemand[int]{Consumer: from, Received: min(position, holds), Demand: demand},
		casty.StreamCancel[int]{Consumer: from},
		casty.Unsubscribe[int]{Consumer: from, Received: min(position, holds)},
	}
	return messages[int(kind/2)%len(messages)]
}

// badAnswer returns a message to a consumer.
func badAnswer(kind byte, position, elements uint64) casty.StreamConsumerMsg[int] {
	batch := make([]int, elements)
	for n := range batch {
		batch[n] = int(position) + n
	}
	messages := []casty.StreamConsumerMsg[int]{
		casty.Subscribed[int]{Seq: position},
		casty.StreamElement[int]{Seq: position, Elements: batch},
		casty.StreamCompleted[int]{Seq: position},
		casty.StreamFailed[int]{Seq: position, Reason: "bad"},
		casty.StreamRefused[int]{Reason: "bad"},
		casty.StreamClosed[int]{},
	}
	return messages[int(kind/2)%len(messages)]
}

// badNumber makes a number from a byte: a small one, one near the largest, or one below a power of two.
func badNumber(b byte) uint64 {
	switch {
	case b < 128:
		return uint64(b) / 8
	case b < 192:
		return math.MaxUint64 - uint64(b-128)
	}
	return 1<<(b-192) - 1
}
