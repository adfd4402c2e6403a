package simtest_test

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

// The cluster starts a minute after the client. That is no reason to wait another minute for a node that is silent.
func TestConnectDoesNotWaitTwice(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Block(simnet.Route{To: "off"}, simnet.ErrNoAnswer)
		w.Block(simnet.Route{From: "client", To: "b"}, simnet.ErrNoAnswer)
		time.AfterFunc(60500*time.Millisecond, func() {
			w.Node(t, "a")
			w.Node(t, "b", "a:1")
		})
		simtest.Takes(t, time.Minute, 66*time.Second, func() { w.Client(t, "client", "a:1", "off:1") })
	})
}

// errors.Unwrap leads to the cause of ctx, and errors.Is and errors.As also find why the producer is unreachable.
func TestUnwrapReachesTheCause(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Block(simnet.Route{}, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED})
		producer := simtest.ParseRef[casty.StreamProducerMsg[int]](t, "casty://casty@nowhere:1/producer")
		source := simtest.NewSource(t, w.Node(t, "a"), "consumer", producer)
		_, err := firstResult(simtest.Within(t, 2*time.Second), source)
		simtest.WantError(t, err, casty.ErrUnreachable)
		simtest.WantEqual(t, errors.As(err, new(*net.OpError)), true, "errors.As finds the error of the dial")
		for errors.Unwrap(err) != nil {
			err = errors.Unwrap(err)
		}
		simtest.WantEqual(t, err, context.DeadlineExceeded)
	})
}

// A batch is too large, so the producer halves it. The consumer is not told, though its name is like that of an Ask.
func TestConsumerMayBeNamedLikeAnAsk(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[[]byte](t, left, 200)
		simtest.Put(t, sink, make([][]byte, 100)...)
		for range 100 {
			simtest.Put(t, sink, make([]byte, 100<<10))
		}
		go sink.Complete(t.Context())
		got := 0
		for _, err := range simtest.NewSource(t, right, "ask-prices", producer).All(t.Context()) {
			simtest.NoError(t, err)
			got++
		}
		simtest.WantEqual(t, got, 200)
	})
}
