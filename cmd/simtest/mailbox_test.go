package simtest_test

// When the mailbox of a consumer or a producer is full.

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simtest"
)

// A burst of short batches arrives while the consumer is busy for a moment. Those that find the mailbox full must not
// have to wait for the producer's next heartbeat.
func TestBurstOfShortBatchesNeedsNoHeartbeat(t *testing.T) {
	for _, c := range []struct {
		name    string
		local   bool
		options []casty.StreamOption
	}{
		{"a large window in one system", true, []casty.StreamOption{casty.Window(4096)}},
		{"a large window between nodes", false, []casty.StreamOption{casty.Window(4096)}},
		{"the default window between nodes", false, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				w.Config.Logger = slog.New(simtest.Tap(func(what string, _, _ casty.Address, message any) {
					if _, ok := message.(*casty.SourceRef[int]); ok && what == "casty: told" {
						time.Sleep(time.Millisecond) // keeps the consumer busy when it answers GetSource
					}
				}))
				left, right := w.TwoNodes(t)
				if c.local {
					right = left
				}
				sink, producer := simtest.NewSink[int](t, left, 100)
				backlog := simtest.Put(t, sink, simtest.UpTo(100)...) // travels in long batches, so the default window grows
				r := simtest.NewReader(t, right, producer, c.options...)
				r.Gets(backlog...)
				time.Sleep(1100 * time.Millisecond) // until the larger window has been demanded

				go casty.GetSource(t.Context(), right, r.Consumer)
				simtest.Takes(t, 0, time.Millisecond, func() {
					for n := range 900 {
						synctest.Wait() // so that each element travels alone
						simtest.Put(t, sink, n)
					}
					r.Gets(simtest.UpTo(900)...)
				})
			})
		})
	}
}

// A behavior can go on after the consumer in it has returned. Nobody empties the mailbox then, so a message that waited
// for room would hold up its sender, or the whole connection.
func TestNoMessageWaitsForAConsumerThatHasReturned(t *testing.T) {
	simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[int](t, left, 0)
		consumer := simtest.Spawn(t, right, "consumer", func(self *casty.Actor[casty.StreamConsumerMsg[int]]) {
			casty.StreamConsumer(producer)(self)
			<-self.Done()
		})
		_, err := casty.GetSource(t.Context(), right, consumer)
		simtest.NoError(t, err)
		simtest.NoError(t, sink.Complete(t.Context()))
		for range 1000 {
			consumer.Tell(left, casty.StreamElement[int]{})
		}
		simtest.WantEcho(t, left, simtest.Spawn(t, right, "echo", simtest.Echo[int]), 1)
		simtest.WantEqual(t, right.DeadLetters(), 0, "dead letters") // the messages of streams do not count
	})
}

// A report that finds the producer's mailbox full is lost. That does not end the stream.
func TestStreamSurvivesAFullMailboxOfItsProducer(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Config.Mailbox = 1
		var subscribes atomic.Int64
		w.Config.Logger = slog.New(simtest.Tap(func(what string, _, _ casty.Address, message any) {
			if _, ok := message.(casty.Subscribe[int]); ok && what == "casty: delivered" { // even to a full mailbox
				subscribes.Add(1)
			}
		}))
		system := w.Node(t, "a")
		producer := simtest.Spawn(t, system, "producer", func(self *casty.Actor[casty.StreamProducerMsg[int]]) {
			time.Sleep(2500 * time.Millisecond) // meanwhile, the consumer subscribes three times
			if lost := int(subscribes.Load()) - len(self.Mailbox()); lost != 2 {
				t.Errorf("%d reports are lost, want 2", lost)
			}
			casty.StreamProducer[int](0)(self)
		})
		r := simtest.NewReader(t, system, producer)
		time.Sleep(2750 * time.Millisecond) // until there is room for the message of GetSink
		completed := simtest.PutAll(t, must(casty.GetSink(t.Context(), system, producer)), 1)
		r.Gets(0)
		r.Ends(nil)
		simtest.NoError(t, <-completed)
		simtest.WantEqual(t, system.DeadLetters(), 0, "dead letters") // the messages of streams do not count
	})
}
