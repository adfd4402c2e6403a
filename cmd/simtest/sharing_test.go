package simtest_test

// These tests are about streams that fill a connection.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

const kib, mib = 1 << 10, 1 << 20

// A load is a number of streams that send as fast as they can, until the test ends.
type load struct {
	t        *testing.T
	from, to *casty.System
	received []*atomic.Int64 // bytes, for each stream
}

// add starts streams whose elements have a size. The test fails if one of them does.
func (l *load) add(streams, size int) {
	t, element := l.t, make([]byte, size)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for range streams {
		name, received := fmt.Sprint("load-", len(l.received)), new(atomic.Int64)
		l.received = append(l.received, received)
		producer := simtest.Spawn(t, l.from, name, casty.StreamProducer[[]byte](16))
		sink := must(casty.GetSink(t.Context(), l.from, producer))
		source := simtest.NewSource(t, l.to, name, producer)
		running.Go(func() {
			for sink.Put(t.Context(), element) == nil {
			}
		})
		running.Go(func() {
			for e, err := range source.All(t.Context()) {
				if err != nil && t.Context().Err() == nil {
					t.Error(err)
				}
				received.Add(int64(len(e)))
			}
		})
	}
}

// restart sets all counts to zero.
func (l *load) restart() {
	for _, received := range l.received {
		received.Store(0)
	}
}

func (l *load) total() (bytes int) {
	for _, received := range l.received {
		bytes += int(received.Load())
	}
	return bytes
}

// wantFairShares checks that each stream has received at least half of the mean.
func (l *load) wantFairShares() {
	l.t.Helper()
	mean := l.total() / len(l.received)
	for n, received := range l.received {
		if got := int(received.Load()); got <= mean/2 {
			l.t.Fatalf("stream %d has received %d bytes, and the mean is %d", n, got, mean)
		}
	}
}

// slowPair returns a node and a client whose connection carries so many bytes per second.
func slowPair(t *testing.T, w *simtest.World, rate int) (node, client *casty.System) {
	w.Set(simnet.Conditions{Latency: time.Millisecond, Rate: rate, Segment: min(rate/8, 64*kib)})
	return w.Node(t, "node"), w.Client(t, "client", "node:1")
}

// The last stream starts late, and from then on it gets its share, too.
func TestStreamsGetEqualShares(t *testing.T) {
	for _, c := range []struct {
		name         string
		small, large int // how many streams have elements of 1 KiB, and of 256 KiB
	}{
		{"small elements", 100, 0},
		{"large elements", 0, 12},
		{"both", 6, 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				node, client := slowPair(t, w, mib)
				l := &load{t: t, from: node, to: client}
				l.add(c.small, kib)
				l.add(c.large, 256*kib)
				time.Sleep(2 * time.Second)
				l.add(1, kib)
				l.restart()
				time.Sleep(12 * time.Second)
				l.wantFairShares()
				simtest.WantEqual(t, l.total() > 10*mib, true, "the connection is full")
			})
		})
	}
}

// Each cut loses about a round of turns. Some streams would lose theirs every time, if they did not go first afterwards.
func TestStreamsGetEqualSharesDespiteCuts(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: time.Millisecond, Rate: 512 * kib, Segment: 64 * kib, Buffer: 384 * kib})
		l := &load{t: t, from: w.Node(t, "node"), to: w.Client(t, "client", "node:1")}
		l.add(20, kib)
		for cut := range 10 {
			time.Sleep(4 * time.Second)
			w.Drop(simnet.Route{})
			w.Cut(simnet.Route{})
			if cut == 0 {
				l.restart()
			}
		}
		l.wantFairShares()
	})
}

// A throttledConn reads 8 MB per second at most.
type throttledConn struct{ net.Conn }

func (c throttledConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * time.Second / 8e6)
	return n, err
}

func TestStreamsGetEqualSharesOverTCP(t *testing.T) {
	simtest.SkipIfShort(t)
	node := must(casty.StartNode(casty.Config{}))
	t.Cleanup(func() { node.Close() })
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return throttledConn{conn}, err
	}
	client := must(casty.Connect(t.Context(), casty.Config{Seeds: []string{node.Address()}, Dial: dial}))
	t.Cleanup(func() { client.Close() })
	l := &load{t: t, from: node, to: client}
	l.add(10, 4*kib)
	l.add(4, 512*kib)
	hasNotBegun := func(received *atomic.Int64) bool { return received.Load() == 0 }
	for slices.ContainsFunc(l.received, hasNotBegun) && !t.Failed() {
		time.Sleep(10 * time.Millisecond)
	}
	for l.restart(); l.total() < 28*mib && !t.Failed(); {
		time.Sleep(10 * time.Millisecond)
	}
	l.wantFairShares()
}

// One batch of each stream would take four seconds.
func TestAskWaitsForAFewBatches(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, 4*mib)
		echo := simtest.Spawn(t, node, "echo", simtest.Echo[int])
		l := &load{t: t, from: node, to: client}
		l.add(500, 16*kib)
		for n := range 5 {
			time.Sleep(time.Second)
			simtest.Takes(t, 0, 150*time.Millisecond, func() { simtest.WantEcho(t, client, echo, n) })
		}
	})
}

// upload starts goroutines that send 512 KiB by Ask, again and again. The test fails if an Ask does.
func (l *load) upload(goroutines int) {
	t, data := l.t, make([]byte, 512*kib)
	server := simtest.Spawn(t, l.to, "server", func(self *casty.Actor[simtest.Question[[]byte]]) {
		for q := range self.Messages() {
			q.ReplyTo.Tell(self, nil)
		}
	})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for range goroutines {
		running.Go(func() {
			var err error
			for err == nil {
				_, err = simtest.Ask(t.Context(), l.from, server, data)
			}
			if t.Context().Err() == nil {
				t.Error(err)
			}
		})
	}
}

// The Asks nearly fill the outbox. The streams' share does not take their room.
func TestStreamsLeaveRoomForAsks(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, 12*mib)
		l := &load{t: t, from: node, to: client}
		l.add(4, 16*kib)
		l.upload(30)
		time.Sleep(6 * time.Second)
	})
}

func TestAsksLeaveRoomForStreams(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, 4*mib)
		l := &load{t: t, from: node, to: client}
		l.add(4, 16*kib)
		l.upload(8)
		time.Sleep(2 * time.Second)
		l.restart()
		time.Sleep(10 * time.Second)
		simtest.WantEqual(t, l.total() > 40*mib/5, true, "the streams have a fifth, with ", l.total(), " bytes")
	})
}

// Streams that are stopped while they wait for their turn do not hold up those behind them.
func TestStoppedStreamLeavesTheLine(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, mib)
		l := &load{t: t, from: node, to: client}
		l.add(4, 64*kib)
		sink, reader := simtest.NewStream(t, node, client, 1)
		reader.Gets(simtest.Put(t, sink, 0)...)
		simtest.Put(t, sink, 1)
		time.Sleep(time.Millisecond)
		casty.Stop(node, reader.Producer)
		time.Sleep(time.Second)
		l.restart()
		time.Sleep(2 * time.Second)
		l.wantFairShares()
	})
}

// A stream has sent one large element, some time ago. That does not delay its next one.
func TestQuietStreamStartsAfresh(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, mib)
		sink, producer := simtest.NewSink[string](t, node, 1)
		reader := simtest.NewReader(t, client, producer)
		reader.Gets(simtest.Put(t, sink, strings.Repeat("x", 900*kib))...)
		l := &load{t: t, from: node, to: client}
		l.add(10, kib)
		time.Sleep(2 * time.Second)
		simtest.Takes(t, 0, time.Second, func() { reader.Gets(simtest.Put(t, sink, "x")...) })
	})
}

// Close sends the element of a quiet stream that is waiting for its turn, but not the backlogs of the busy ones.
func TestCloseSendsWhatWaitsInLine(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, mib)
		for n := range 100 {
			producer := simtest.Spawn(t, node, fmt.Sprint(n), casty.StreamProducer[[]byte](200))
			simtest.Put(t, must(casty.GetSink(t.Context(), node, producer)), slices.Repeat([][]byte{make([]byte, 16*kib)}, 200)...)
			simtest.NewSource(t, client, fmt.Sprint(n), producer, casty.Window(100))
		}
		sink, reader := simtest.NewStream(t, node, client, 1)
		time.Sleep(2 * time.Second)
		simtest.Put(t, sink, 0)
		time.Sleep(100 * time.Millisecond)
		simtest.Takes(t, 0, time.Second, func() { w.Close(t, node) })
		reader.Gets(0)
		reader.Ends(casty.ErrStopped)
	})
}

// A worker uploads elements that take six seconds each, and its reports wait behind them.
func TestConsumerWithQueuedReportsKeepsItsPlace(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, worker := slowPair(t, w, 128*kib)
		sink, first := simtest.NewStream(t, node, worker, 1)
		first.Gets(simtest.Put(t, sink, 0)...)
		uploads := &load{t: t, from: worker, to: node}
		uploads.add(1, 768*kib)
		for range 5 {
			_, err := firstResult(simtest.Within(t, 20*time.Second), simtest.NewSource(t, node, "rival", first.Producer))
			simtest.WantError(t, err, casty.ErrAlreadySubscribed)
		}
		first.Gets(simtest.Put(t, sink, 1)...)
	})
}

// firstResult returns what the first iteration of a loop gets.
func firstResult(ctx context.Context, source *casty.SourceRef[int]) (int, error) {
	for n, err := range source.All(ctx) {
		return n, err
	}
	return 0, errors.New("the stream is empty")
}

// An announcement takes three heartbeats to arrive. The stream goes on, and changes are still announced.
func TestAnnouncementsDoNotStarveAStream(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := slowPair(t, w, 64*kib)
		register := func(name string) {
			check(casty.Register(node, simtest.Landmarks, simtest.Spawn(t, node, name, simtest.Idle[int])))
		}
		for n := range 700 {
			register(fmt.Sprint(strings.Repeat("x", 240), n))
		}
		l := &load{t: t, from: node, to: client}
		l.add(1, kib)
		time.Sleep(30 * time.Second)
		register("late")
		l.restart()
		time.Sleep(30 * time.Second)
		simtest.WantEqual(t, l.total() > 30*16*kib, true, "the stream has a quarter of the connection")
		simtest.WantEqual(t, len(casty.Lookup(client, simtest.Landmarks).Instances), 701, "services")
	})
}
