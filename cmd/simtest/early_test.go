package simtest_test

// Loops that end by their context, right after the stream has begun.

import (
	"context"
	"fmt"
	"testing"
	"time"

	"casty"
	"casty/cmd/simtest"
)

// On a healthy connection the loop cancels the stream, whatever the receiver does next. The loop races with the
// consumer's goroutine, so a mistake shows here only under an unusual schedule.
func TestCancelledLoopCancelsTheStream(t *testing.T) {
	for _, when := range []string{"at once", "at an element"} {
		for _, next := range []string{"nothing", "Stop", "Close"} {
			t.Run(when+", then "+next, func(t *testing.T) {
				simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
					node := w.Node(t, "node")
					client := w.Client(t, "client", "node:1")
					sink, producer := simtest.NewSink[int](t, node, 4)
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					if when == "at once" {
						cancel()
					} else {
						simtest.Put(t, sink, 0, 1, 2) // more than the window, so the stream cannot complete
					}

					consumer := simtest.Spawn(t, client, "consumer", casty.StreamConsumer(producer, casty.Window(2)))
					source, err := casty.GetSource(t.Context(), client, consumer)
					simtest.NoError(t, err)
					for range source.All(ctx) {
						cancel()
					}
					switch next {
					case "Stop":
						casty.Stop(client, consumer)
					case "Close":
						w.Close(t, client)
					}
					simtest.WantError(t, sink.Complete(simtest.Within(t, time.Minute)), casty.ErrCancelled)
				})
			})
		}
	}
}

// In a few of these rounds, the loop ends before the consumer has sent anything. That takes two processors, and with
// -race a simulation has only one, so this test runs outside a simulation.
func TestLoopThatEndsAtOnceCancels(t *testing.T) {
	system := casty.NewSystem(casty.Config{})
	defer system.Close()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for round := range 5000 {
		producer := simtest.Spawn(t, system, fmt.Sprint("producer-", round), casty.StreamProducer[int](0))
		sink, err := casty.GetSink(t.Context(), system, producer)
		simtest.NoError(t, err)
		for range simtest.NewSource(t, system, fmt.Sprint("consumer-", round), producer).All(cancelled) {
		}
		simtest.WantError(t, sink.Complete(simtest.Within(t, 30*time.Second)), casty.ErrCancelled)
	}
}

// An outage hides the consumer from the producer until its loop has given up. The stream stays whole for the next
// consumer, which a receiver that tries again relies on.
func TestLoopThatEndsInAnOutageLeavesTheStream(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node := w.Node(t, "node")
		client := w.Client(t, "client", "node:1")
		sink, producer := simtest.NewSink[int](t, node, 5)
		elements := simtest.Put(t, sink, simtest.UpTo(5)...)

		reconnect := w.Disconnect("client")
		var err error
		for _, err = range simtest.NewSource(t, client, "first", producer).All(simtest.Within(t, 500*time.Millisecond)) {
		}
		simtest.WantError(t, err, context.DeadlineExceeded)
		reconnect()
		simtest.WantError(t, sink.Complete(simtest.Within(t, time.Minute)), context.DeadlineExceeded, "no consumer has subscribed")

		got, err := simtest.Consume(t, client, producer)
		simtest.NoError(t, err)
		simtest.WantEqual(t, got, elements)
		simtest.NoError(t, sink.Complete(t.Context()))
	})
}
