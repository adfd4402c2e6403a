package simtest_test

// Corner cases of Close: it sends what waits, takes three heartbeats at most, and leaves no goroutine.

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

// The bubble notices if a goroutine is left.
func TestClosedSystem(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		ref := simtest.Spawn(t, right, "idle", simtest.Idle[simtest.Question[int]])
		gone := ref.Watch(t.Context(), left)
		waited := make(chan error, 1)
		go func() { waited <- casty.WaitForMembers(t.Context(), left, 9) }()
		synctest.Wait()
		w.Close(t, left)
		simtest.WantError(t, <-waited, casty.ErrClosed)
		simtest.WantError(t, <-gone, casty.ErrClosed)
		_, err := simtest.Ask(t.Context(), left, ref, 1)
		simtest.WantError(t, err, casty.ErrClosed)
		_, err = casty.Spawn(left, "late", simtest.Echo[int])
		simtest.WantError(t, err, casty.ErrClosed)
		simtest.WantError(t, casty.WaitForMembers(t.Context(), left, 9), casty.ErrClosed)
		simtest.NoError(t, left.Close()) // again
	})
}

// Close sends the messages that are waiting. They arrive in order, and nobody logs a warning.
func TestCloseSendsWhatIsWaiting(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		client := w.Client(t, "client", "left:1")
		ref, numbers := simtest.Recorder[int](t, left, "numbers")
		byAlias := simtest.ParseRef[int](t, "casty://casty@alias-of-left:1/numbers")
		for _, system := range []*casty.System{client, right} {
			simtest.WantStream(t, left, system, 100)
			for n := range 500 {
				ref.Tell(system, n)
			}
			byAlias.Tell(system, 500) // has to be dialled first
			w.Close(t, system)
			for n := range 501 {
				simtest.WantEqual(t, <-numbers, n)
			}
		}
		w.Close(t, left)
		simtest.WantEqual(t, w.Log.String(), "")
	})
}

// The three heartbeats for sending begin when the actors have stopped, however long those take.
func TestCloseSendsTheLastMessageOfASlowActor(t *testing.T) {
	simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		ref, numbers := simtest.Recorder[int](t, right, "numbers")
		simtest.Spawn(t, left, "slow", func(self *casty.Actor[int]) {
			time.Sleep(10 * time.Second)
			ref.Tell(self, 1)
		})
		left.Close()
		synctest.Wait()
		simtest.WantEqual(t, len(numbers), 1, "messages")
	})
}

// This test runs in real time, because simulated time stands still while a goroutine waits for a lock.
func TestEveryCloseWaitsForTheActors(t *testing.T) {
	system := casty.NewSystem(casty.Config{})
	var stopped atomic.Bool
	closing := make(chan struct{})
	simtest.Spawn(t, system, "slow", func(self *casty.Actor[int]) {
		<-self.Done()
		close(closing)
		time.Sleep(50 * time.Millisecond)
		stopped.Store(true)
	})
	go system.Close()
	<-closing
	system.Close()
	simtest.WantEqual(t, stopped.Load(), true, "for whether the actor has stopped")
}

// Close cancels the contexts of the actors. A loop that ends for this reason does not cancel its stream.
func TestCloseDoesNotCancel(t *testing.T) {
	for range 50 { // the contexts are cancelled in a random order
		simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
			sink, producer := simtest.NewSink[int](t, left, 1)
			source := simtest.NewSource(t, right, "jobs", producer)
			simtest.Spawn(t, right, "worker", func(self *casty.Actor[int]) {
				for range source.All(self.Context()) {
				}
			})
			time.Sleep(time.Second)
			w.Close(t, right)
			time.Sleep(time.Second)
			simtest.Put(t, sink, 0)
		})
	}
}

// The system closes during the last element, which is therefore not acknowledged. So the loop does not end cleanly.
func TestKeepOpenIsClosedAtTheEnd(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, r := simtest.NewStream(t, left, right, 1, casty.KeepOpen())
		simtest.PutAll(t, sink, 1)
		r.Gets(0)
		synctest.Wait()
		w.Close(t, right)
		r.Ends(casty.ErrStopped)
		simtest.NewReader(t, left, r.Producer).Gets(0)
	})
}

// A node can be reached only by an alias. Close does not wait for a dial to the node's own address.
func TestCloseBehindNAT(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Config.Address = "private:1"
		w.Block(simnet.Route{To: "private"}, simnet.ErrNoAnswer)
		ref := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[int])
		client := w.Client(t, "client", "left:1")
		w.Cut(simnet.Route{})
		time.Sleep(200 * time.Millisecond)
		simtest.WantEcho(t, client, ref, 1)
		simtest.Takes(t, 0, 200*time.Millisecond, func() { client.Close() })
	})
}

// Close sends what waits under both names of a node, also if the dial takes longer than a heartbeat.
func TestCloseDuringSlowDialOfAlias(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		right := w.Node(t, "right")
		w.Config.Address = "private:1"
		w.Block(simnet.Route{To: "private"}, simnet.ErrNoAnswer)
		w.Set(simnet.Conditions{Latency: 400 * time.Millisecond})
		ref, numbers := simtest.Recorder[int](t, w.Node(t, "left"), "numbers")
		ref.Tell(right, 1)
		simtest.ParseRef[int](t, "casty://casty@left:1/numbers").Tell(right, 2)
		w.Close(t, right)
		got := []int{<-numbers, <-numbers}
		slices.Sort(got) // messages to different names may overtake each other
		simtest.WantEqual(t, got, []int{1, 2})
	})
}

// Close waits for a dial that hangs. That does not hold up the messages for other peers.
func TestCloseWhileDialling(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		w.Block(simnet.Route{To: "dead"}, simnet.ErrNoAnswer)
		simtest.ParseRef[int](t, "casty://casty@dead:1/x").Tell(right, 1)
		time.AfterFunc(time.Millisecond, func() {
			simtest.WantEqual(t, casty.Members(left), []string{"left:1"})
		})
		simtest.Takes(t, 3*time.Second, 3*time.Second, func() { right.Close() })
		simtest.WantEqual(t, right.DeadLetters(), 1)
		w.WantLogged(t, `may be lost" peer=dead:1`)
	})
}

// Close also returns if Dial takes a moment to notice that it has been cancelled.
func TestCloseWithSluggishDial(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Config.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond)
			return nil, ctx.Err()
		}
		w.Close(t, w.Node(t, "right", "left:1"))
	})
}

// A connection that breaks during Close is not dialled again.
func TestNoRedialDuringClose(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		var dials atomic.Int64
		ref := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[int])
		w.Block(simnet.Route{To: "dead"}, simnet.ErrNoAnswer)
		w.Block(simnet.Route{To: "right"}, syscall.ECONNREFUSED)
		w.Config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			dials.Add(1)
			return w.Dialer("right")(ctx, address)
		}
		right := w.Node(t, "right")
		simtest.WantEcho(t, right, ref, 1)
		simtest.ParseRef[int](t, "casty://casty@dead:1/x").Tell(right, 1) // makes Close wait
		time.AfterFunc(time.Second, func() { w.Cut(simnet.Route{}) })
		right.Close()
		simtest.WantEqual(t, dials.Load(), 2, "dials")
	})
}

// Close warns of a peer that may not have got its messages. It does not warn of one that has, or that was sent none.
func TestCloseWarnsIfItGivesUp(t *testing.T) {
	for _, c := range []struct {
		name  string
		fault func(w *simtest.World)
		warns bool
	}{
		{"a slow connection", func(w *simtest.World) { w.Set(simnet.Conditions{Rate: 10 * kib, Segment: kib}) }, true},
		{"a silent peer", func(w *simtest.World) { w.Lose(simnet.Route{}) }, true},
		{"only a silent seed", func(*simtest.World) {}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				w.Block(simnet.Route{To: "dead"}, simnet.ErrNoAnswer)
				ref := simtest.Spawn(t, w.Node(t, "left"), "idle", simtest.Idle[[]byte])
				right := w.Node(t, "right", "left:1", "dead:1")
				time.Sleep(3500 * time.Millisecond) // between two dials to the seed, so that Close begins another
				c.fault(w)
				ref.Tell(right, make([]byte, 50*kib))
				w.Close(t, right)
				simtest.WantEqual(t, strings.Contains(w.Log.String(), `may be lost" peer=left:1`), c.warns, w.Log)
				simtest.WantEqual(t, strings.Contains(w.Log.String(), "peer=dead:1"), false, w.Log)
			})
		})
	}
}

// A connection that times out in a running system has nothing to do with Close.
func TestOnlyCloseWarnsOfGivingUp(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		simtest.WantEcho(t, right, simtest.Spawn(t, left, "echo", simtest.Echo[int]), 1)
		w.Lose(simnet.Route{})
		time.Sleep(10 * time.Second)
		simtest.WantEqual(t, strings.Contains(w.Log.String(), "Close has given up"), false, w.Log)
	})
}

// An actor that Close has stopped waits for a remote one, with its own context. That does not hang Close.
func TestRemoteWatchDuringClose(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		worker := simtest.Spawn(t, left, "worker", simtest.Idle[int])
		var err error
		simtest.Spawn(t, right, "parent", func(self *casty.Actor[int]) {
			<-self.Done()
			select {
			case err = <-worker.Watch(self.Context(), self):
			case <-time.After(time.Minute):
			}
		})
		w.Close(t, right)
		simtest.WantError(t, err, casty.ErrClosed)
	})
}

// Close cancels the contexts of the actors one by one. A busy actor's loop ends only when Close has reached it.
// This test needs two processors to fail, so it runs in real time.
func TestMessagesEndsAfterDone(t *testing.T) {
	for range 30 {
		system, started := casty.NewSystem(casty.Config{Mailbox: 1, Logger: slog.New(slog.DiscardHandler)}), make(chan bool)
		for n := range 1000 {
			simtest.Spawn(t, system, fmt.Sprint("idle-", n), simtest.Idle[int])
		}
		simtest.Spawn(t, system, "busy", func(self *casty.Actor[int]) {
			self.Ref().Tell(self, 0)
			for n := range self.Messages() {
				if n == 1000 {
					close(started)
				}
				self.Ref().Tell(self, n+1)
			}
			if self.Context().Err() == nil {
				t.Error("Messages has ended, but the context is not cancelled")
			}
		})
		<-started
		system.Close()
	}
}

// A behavior leaves a worker on its mailbox, which competes with the system for the unread messages. Close does not
// hang if the worker gets the last one, and those that the worker does not get are dead letters. This test needs two
// processors to fail, so it does not use InBubble. That is safe, as no timer fires.
func TestCloseWhileAWorkerReadsTheMailbox(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	const messages = 2000 // so many that the worker wakes up before they are gone
	for range 50 {
		synctest.Test(t, func(t *testing.T) {
			system := casty.NewSystem(casty.Config{Mailbox: messages, Logger: slog.New(slog.DiscardHandler)})
			var read atomic.Uint64
			pool := simtest.Spawn(t, system, "pool", func(self *casty.Actor[int]) {
				mailbox, done := self.Mailbox(), self.Done()
				go func() {
					<-done
					for {
						select {
						case <-mailbox:
							read.Add(1)
						default:
							return
						}
					}
				}()
				<-done
			})
			for n := range messages {
				pool.Tell(system, n)
			}
			system.Close() // if this hangs, synctest reports a deadlock
			synctest.Wait()
			simtest.WantEqual(t, read.Load()+system.DeadLetters(), messages, "messages that were read or counted")
		})
	}
}
