package main

import (
	"context"
	"testing"
	"time"

	"casty"
	"casty/cmd/simtest"
)

func TestClientFailsIfInterruptedReadingsJustEnd(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := w.Node(t, "node"), w.Client(t, "client", "node:1")
		ctx, produced := simtest.Within(t, 5*time.Second), make(chan error, 1)
		go func() {
			defer node.Close()
			err := produce(ctx, node, "sensor", 1, func(func(SensorReading) bool) { <-ctx.Done() })
			time.Sleep(time.Second) // gives a wrong end of the stream the time to arrive
			produced <- err
		}()
		found, err := discover(t.Context(), client, 1)
		simtest.NoError(t, err)
		_, err = simtest.Consume(t, client, found[0].Ref)
		simtest.WantError(t, <-produced, context.DeadlineExceeded)
		simtest.WantError(t, err, casty.ErrStopped)
	})
}
