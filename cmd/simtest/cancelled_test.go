package simtest_test

// What has been cancelled does not happen, although select chooses at random among the cases that are ready. Each test
// makes two cases ready, and is repeated so that it cannot pass by luck.

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simtest"
)

// repeatedly runs a test 30 times, each in a new world.
func repeatedly(t *testing.T, test func(t *testing.T, w *simtest.World)) {
	for range 30 {
		simtest.Simulate(t, test)
	}
}

// holdAt makes the actors of the next system wait when they send a message of type M, until release is called.
func holdAt[M any](w *simtest.World) (release func()) {
	released := make(chan struct{})
	w.Config.Logger = slog.New(simtest.Tap(func(_ string, _, _ casty.Address, message any) {
		if _, ok := message.(M); ok {
			<-released
		}
	}))
	return func() { close(released) }
}

func TestMessagesEndsAtStop(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		system, handled := w.Node(t, "a"), 0
		ref := simtest.Spawn(t, system, "worker", func(self *casty.Actor[int]) {
			for range self.Messages() {
				handled++
				<-self.Done()
			}
		})
		for n := range 3 {
			ref.Tell(system, n)
		}
		synctest.Wait()
		casty.Stop(system, ref)
		synctest.Wait()
		simtest.WantEqual(t, handled, 1, "messages")
		simtest.WantEqual(t, system.DeadLetters(), 2, "dead letters")
	})
}

// The producer is busy sending while it is stopped, so it finds the end of its input at the same time.
func TestStoppedStreamDoesNotLookComplete(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		release := holdAt[casty.StreamElement[int]](w)
		system := w.Node(t, "a")
		sink, r := simtest.NewStream(t, system, system, 1)
		simtest.Put(t, sink, 0)
		synctest.Wait()
		casty.Stop(system, r.Producer)
		completed := simtest.PutAll(t, sink, 0)
		synctest.Wait()
		release()
		r.Gets(0)
		r.Ends(casty.ErrStopped)
		simtest.WantError(t, <-completed, casty.ErrStopped)
	})
}

// Complete does not wait if its context is cancelled, but it ends the stream, and a later Stop does not undo that.
func TestCompleteBeforeStopEndsTheStream(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		system := w.Node(t, "a")
		sink, r := simtest.NewStream(t, system, system, 1)
		r.Gets(simtest.Put(t, sink, 0)...)
		synctest.Wait()
		sink.Complete(simtest.Within(t, 0))
		casty.Stop(system, r.Producer)
		sink.Complete(t.Context()) // a second call changes nothing
		r.Ends(nil)
	})
}

// The consumer is busy sending while it is stopped, and an element is in its mailbox.
func TestStoppedConsumerTakesNoMore(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		release := holdAt[casty.StreamDemand[int]](w)
		system := w.Node(t, "a")
		_, r := simtest.NewStream(t, system, system, 1)
		synctest.Wait()
		r.Consumer.Tell(system, casty.StreamElement[int]{Elements: []int{7}})
		casty.Stop(system, r.Consumer)
		release()
		r.Ends(casty.ErrStopped)
	})
}

// The end of the stream has arrived when the loop's context is cancelled.
func TestCancelledLoopEndsWithItsCause(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		system := w.Node(t, "a")
		sink, producer := simtest.NewSink[int](t, system, 1)
		source := simtest.NewSource(t, system, "consumer", producer)
		simtest.NoError(t, <-simtest.PutAll(t, sink, 1))
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		var err error
		for _, err = range source.All(ctx) {
			cancel(errors.New("enough"))
		}
		simtest.WantError(t, err, nil, "enough")
	})
}

func TestCancelledWatchSendsNothing(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		left, right := w.TwoNodes(t)
		ref := simtest.Spawn(t, left, "idle", simtest.Idle[int])
		ctx, cancel := context.WithCancel(t.Context())
		watches := []<-chan error{ref.Watch(ctx, left), ref.Watch(ctx, right)}
		cancel()
		casty.Stop(left, ref)
		simtest.WantError(t, <-ref.Watch(t.Context(), right), casty.ErrStopped)
		w.Close(t, right)
		synctest.Wait()
		for n, watch := range watches {
			simtest.WantEqual(t, len(watch), 0, "errors from watch ", n)
		}
		simtest.WantEqual(t, len(ref.Watch(ctx, left)), 1, "errors for a local actor that is gone already")
	})
}

// The actor is gone before the watch is cancelled, so the report is sent, however late the watch's goroutine runs.
func TestWatchReportsWhatCameFirst(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		system := casty.NewSystem(w.Config)
		ctx, cancel := context.WithCancel(t.Context())
		ref := simtest.Spawn(t, system, "idle", simtest.Idle[int])
		synctest.Wait()
		gone := ref.Watch(ctx, system)
		system.Close()
		cancel()
		synctest.Wait()
		simtest.WantEqual(t, len(gone), 1, "errors")
		simtest.WantError(t, <-gone, casty.ErrStopped) // ErrClosed is for an actor in another process
	})
}

// The reply has arrived when the context is cancelled, so Ask returns it.
func TestAskPrefersAReplyThatHasArrived(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		system := w.Node(t, "a")
		ref := simtest.Spawn(t, system, "idle", simtest.Idle[string])
		ctx, cancel := context.WithCancel(t.Context())
		reply, err := casty.Ask(ctx, system, ref, func(replyTo casty.ActorRef[int]) string {
			replyTo.Tell(system, 42)
			cancel()
			return "question"
		})
		simtest.NoError(t, err)
		simtest.WantEqual(t, reply, 42)
	})
}

// Close ends both the Ask and its watch of the actor. Whichever the Ask notices first, it fails.
func TestAskEndsWhenItsSystemCloses(t *testing.T) {
	repeatedly(t, func(t *testing.T, w *simtest.World) {
		left, right := w.TwoNodes(t)
		ref := simtest.Spawn(t, right, "idle", simtest.Idle[simtest.Question[int]])
		time.AfterFunc(time.Millisecond, func() { left.Close() })
		_, err := simtest.Ask(t.Context(), left, ref, 1)
		simtest.WantError(t, err, casty.ErrClosed)
	})
}
