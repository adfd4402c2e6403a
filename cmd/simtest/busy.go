package simtest

import (
	"context"
	"fmt"
	"sync"

	"casty"
)

// busyBytes is what each busy stream of a scenario carries.
const busyBytes = 400 << 10

// fillConnection runs the scenario's busy streams beside the one under test, and returns when they have ended. The
// last one runs in the opposite direction, so that the reports of the others are queued behind its elements.
func (r *run) fillConnection(ctx context.Context, consumers *casty.System) {
	var streams sync.WaitGroup
	defer streams.Wait()
	for n := range r.BusyStreams {
		from, to := r.at, consumers
		if n == r.BusyStreams-1 {
			from, to = to, from
		}
		streams.Go(func() { r.survivesSharing(ctx, r.runBusyStream(ctx, fmt.Sprint("busy", n), from, to)) })
	}
}

// runBusyStream sends elements as fast as it can, and returns an error unless all of them arrive.
func (r *run) runBusyStream(ctx context.Context, name string, from, to *casty.System) error {
	producer, err := casty.Spawn(from, name, casty.StreamProducer[[]byte](4))
	if err != nil {
		return err
	}
	sink, err := casty.GetSink(ctx, from, producer)
	if err != nil {
		return err
	}
	consumer, err := casty.Spawn(to, name, casty.StreamConsumer(producer, casty.PeerTimeout(patient)))
	if err != nil {
		return err
	}
	source, err := casty.GetSource(ctx, to, consumer)
	if err != nil {
		return err
	}

	elements := busyBytes / r.BusyElement
	var putting sync.WaitGroup
	defer putting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	putting.Go(func() { // if this fails, so does the loop below
		for range elements {
			sink.Put(ctx, make([]byte, r.BusyElement))
		}
		sink.Complete(ctx)
	})
	got := 0
	for _, err := range source.All(ctx) {
		if err != nil {
			return err
		}
		got++
	}
	if got != elements {
		return fmt.Errorf("%d of %d elements have arrived", got, elements)
	}
	return nil
}
