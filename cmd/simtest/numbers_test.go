package simtest_test

// The numbers that the docs state: defaults, limits and counts of heartbeats. Each is tested from both sides.

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

// ---- Times

// withOtherHeartbeats runs a test with a Heartbeat below the default and with one above, so that seconds cannot pass
// for heartbeats.
func withOtherHeartbeats(t *testing.T, test func(t *testing.T, w *simtest.World, beat time.Duration)) {
	for _, beat := range []time.Duration{100 * time.Millisecond, 3 * time.Second} {
		t.Run(fmt.Sprint("heartbeat of ", beat), func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				w.Config.Heartbeat = beat
				test(t, w, beat)
			})
		})
	}
}

// wantAfter checks that something happens exactly d from now.
func wantAfter(t *testing.T, d time.Duration, hasHappened func() bool) {
	t.Helper()
	time.Sleep(d - time.Nanosecond)
	synctest.Wait()
	simtest.WantEqual(t, hasHappened(), false, "just before ", d)
	time.Sleep(time.Nanosecond)
	synctest.Wait()
	simtest.WantEqual(t, hasHappened(), true, "after ", d)
}

// outOfStep starts two nodes, and returns just after a heartbeat of the right one. Those of the left one come a quarter
// of a heartbeat earlier, so that their order is always the same.
func outOfStep(t *testing.T, w *simtest.World, seedsOfLeft ...string) (left, right *casty.System) {
	left = w.Node(t, "left", seedsOfLeft...)
	time.Sleep(w.Config.Heartbeat / 4)
	right = w.Node(t, "right", "left:1")
	time.Sleep(2 * w.Config.Heartbeat)
	synctest.Wait()
	return left, right
}

func TestDialIsCancelledAfterThreeHeartbeats(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		dials := make(chan context.Context, 10)
		w.Config.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			dials <- ctx
			<-ctx.Done()
			return nil, ctx.Err()
		}
		simtest.Takes(t, 0, 0, func() { w.Node(t, "left", "right:1") }) // StartNode does not wait for its seeds
		simtest.Takes(t, 3*beat, 3*beat, func() { <-(<-dials).Done() })
	})
}

// The nodes are not in one cluster, so the connection carries nothing but its own heartbeats.
func TestSilentConnectionIsClosedAfterThreeHeartbeats(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		simtest.WantEcho(t, w.Node(t, "left"), simtest.Spawn(t, w.Node(t, "right"), "echo", simtest.Echo[int]), 1)
		time.Sleep(7 * beat)
		synctest.Wait()
		w.Disconnect("right")
		wantAfter(t, 3*beat, func() bool { return len(w.Routes()) == 0 })
	})
}

func TestWatchChecksAtEachHeartbeatAndGivesUpAfterFour(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		left, right := w.TwoNodes(t)
		first, second := simtest.Spawn(t, right, "1", simtest.Idle[int]), simtest.Spawn(t, right, "2", simtest.Idle[int])
		stopped, cutOff := first.Watch(t.Context(), left), second.Watch(t.Context(), left)
		casty.Stop(right, first)
		wantAfter(t, beat, func() bool { return len(stopped) > 0 })
		w.CutAll(10 * beat)
		wantAfter(t, 4*beat, func() bool { return len(cutOff) > 0 })
		simtest.WantError(t, <-cutOff, casty.ErrUnreachable)
	})
}

func TestCloseAllowsThreeHeartbeats(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		node, client := slowPair(t, w, 16*kib)
		simtest.Spawn(t, node, "idle", simtest.Idle[[]byte]).Tell(client, make([]byte, 512*kib)) // needs 32 seconds
		simtest.Takes(t, 3*beat, 3*beat, func() { client.Close() })
	})
}

func TestConnectTriesForTenHeartbeats(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		simtest.Takes(t, 10*beat, 10*beat, func() {
			_, err := casty.Connect(t.Context(), w.ConfigFor("client", []string{"nowhere:1"}))
			simtest.WantError(t, err, context.DeadlineExceeded)
		})
	})
}

// One seed answers when one second remains, and the other never does.
func TestConnectWaitsForOtherNodesHalfOfTheTimeThatRemains(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Node(t, "late")
		w.Block(simnet.Route{To: "silent"}, simnet.ErrNoAnswer)
		w.Config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			time.Sleep(time.Second)
			return w.Dialer("client")(ctx, address)
		}
		simtest.Takes(t, 1500*time.Millisecond, 1501*time.Millisecond, func() {
			client := must(casty.Connect(simtest.Within(t, 2*time.Second), w.ConfigFor("client", []string{"late:1", "silent:1"})))
			t.Cleanup(func() { client.Close() })
		})
	})
}

// The node is unlisted at the first heartbeat of the other that follows four heartbeats of silence.
func TestDeadNodeIsUnlistedAfterFourHeartbeats(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		left, right := outOfStep(t, w)
		w.CutAll(10 * beat)
		wantAfter(t, 4*beat+3*beat/4, func() bool { return !slices.Contains(casty.Members(left), right.Address()) })
	})
}

// A node comes back without seeds, so it is found only if the other still dials it.
func TestDiscoveryGivesUpAfterAHundredHeartbeats(t *testing.T) {
	for _, c := range []struct {
		name           string
		isSeed, leaves bool
		away           time.Duration // in heartbeats; it comes back half a heartbeat later
		members        int
	}{
		{name: "back in time", away: 99, members: 2},
		{name: "back too late", away: 100, members: 1},
		{name: "has left", leaves: true, away: 10, members: 1},
		{name: "a seed", isSeed: true, away: 300, members: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
				var seeds []string
				if c.isSeed {
					seeds = []string{"right:1"}
				}
				left, right := outOfStep(t, w, seeds...)
				back := time.After(c.away*beat + beat/2)
				if !c.leaves {
					w.CutAll(5 * beat) // so that the other is not told
				}
				w.Close(t, right)
				<-back
				w.Node(t, "right")
				time.Sleep(5 * beat)
				simtest.WantEqual(t, len(casty.Members(left)), c.members, "members")
			})
		})
	}
}

// The test plays both consumers. The first subscribes, and says no more.
func TestSilentConsumerIsReplacedAfterFourHeartbeatsOrSixty(t *testing.T) {
	for connected, heartbeats := range map[bool]time.Duration{false: 4, true: 60} {
		t.Run(fmt.Sprint("connected: ", connected), func(t *testing.T) {
			withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
				left, right := w.TwoNodes(t)
				_, producer := simtest.NewSink[int](t, left, 0)
				first, _ := simtest.Recorder[casty.StreamConsumerMsg[int]](t, right, "first")
				second, answers := simtest.Recorder[casty.StreamConsumerMsg[int]](t, left, "second")
				producer.Tell(right, casty.Subscribe[int]{Consumer: first})
				synctest.Wait()
				if !connected {
					w.Disconnect("right")
				}
				wantAfter(t, heartbeats*beat, func() bool {
					producer.Tell(left, casty.Subscribe[int]{Consumer: second})
					synctest.Wait()
					return len(answers) > 0
				})
			})
		})
	}
}

// The consumer gives up at the first heartbeat after its timeout.
func TestPeerTimeoutIsThirtySecondsAndAtLeastSixHeartbeats(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		left, right := w.TwoNodes(t)
		silent := simtest.Spawn(t, left, "silent", simtest.Idle[casty.StreamProducerMsg[int]])
		wantTimeout := func(timeout time.Duration, options ...casty.StreamOption) {
			t.Helper()
			r := simtest.NewReader(t, right, silent, options...)
			simtest.Takes(t, timeout+beat, timeout+beat, func() { r.Ends(casty.ErrUnreachable) })
		}
		wantTimeout(30 * time.Second)
		wantTimeout(6*beat, casty.PeerTimeout(0))
		wantTimeout(6*beat, casty.PeerTimeout(5*beat))
		wantTimeout(7*beat, casty.PeerTimeout(7*beat))
	})
}

func TestIdleTimeoutCountsOnlyTheWaitForOneElement(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		left, right := w.TwoNodes(t)
		timeout := 5 * beat / 2
		sink, r := simtest.NewStream(t, left, right, 1, casty.IdleTimeout(timeout))
		time.AfterFunc(timeout-time.Nanosecond, func() { sink.Put(t.Context(), 0) })
		r.Gets(0)
		time.Sleep(2 * timeout) // the loop is busy
		simtest.Takes(t, timeout, timeout, func() { r.Ends(casty.ErrIdle) })

		nowhere := simtest.ParseRef[casty.StreamProducerMsg[int]](t, "casty://casty@nowhere:1/producer") // is out of reach
		r = simtest.NewReader(t, right, nowhere, casty.IdleTimeout(timeout))
		simtest.Takes(t, timeout, timeout+2*beat, func() { r.Ends(casty.ErrIdle) })
	})
}

// A producer waits for its first consumer, or for the next, and a loop for an element. A simulation ends after an hour.
func TestProducerAndLoopWaitWithoutALimit(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		a, b, c := casty.NewSystem(w.Config), casty.NewSystem(w.Config), casty.NewSystem(w.Config)
		defer func() { simtest.NoError(t, errors.Join(a.Close(), b.Close(), c.Close())) }()
		unread, unreadProducer := simtest.NewSink[int](t, a, 0)
		deserted, gone := simtest.NewStream(t, b, b, 0)
		gone.Gets(simtest.Put(t, deserted, 0)...)
		casty.Stop(b, gone.Consumer)
		<-gone.Consumer.Watch(t.Context(), b) // until it has stopped, it could still acknowledge the end
		results := []<-chan error{simtest.PutAll(t, unread, 1), simtest.PutAll(t, deserted, 0)}
		quiet, r := simtest.NewStream(t, c, c, 0)
		time.AfterFunc(59*time.Minute, func() { quiet.Put(t.Context(), 0) })
		r.Gets(0)
		simtest.NewReader(t, a, unreadProducer).Gets(0)
		simtest.NewReader(t, b, gone.Producer).Ends(nil)
		simtest.NoError(t, errors.Join(<-results[0], <-results[1]))
	})
}

func TestCompleteWaitsTwoHeartbeatsForItsProducerToStop(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		system := casty.NewSystem(w.Config)
		defer system.Close()
		producer := simtest.Spawn(t, system, "producer", func(self *casty.Actor[casty.StreamProducerMsg[int]]) {
			casty.StreamProducer[int](0)(self)
			<-self.Done()
		})
		sink := must(casty.GetSink(t.Context(), system, producer))
		simtest.NewReader(t, system, producer)
		simtest.Takes(t, 2*beat, 2*beat, func() { simtest.NoError(t, sink.Complete(t.Context())) })
	})
}

// The producer does not answer, so the consumer does not stop. Only KeepOpen waits when ctx is cancelled.
func TestLoopWaitsTwoHeartbeatsForItsConsumerToStop(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		left, right := w.TwoNodes(t)
		silent := simtest.Spawn(t, left, "silent", simtest.Idle[casty.StreamProducerMsg[int]])
		wantWait := func(ctx context.Context, wait time.Duration, options ...casty.StreamOption) {
			t.Helper()
			source := simtest.NewSource(t, right, rand.Text(), silent, options...)
			simtest.Takes(t, wait, wait, func() { firstResult(ctx, source) })
		}
		wantWait(t.Context(), beat+2*beat, casty.IdleTimeout(beat))
		cancelled := simtest.Within(t, 0)
		wantWait(cancelled, 0)
		wantWait(cancelled, 0, casty.AckLate())
		wantWait(cancelled, 2*beat, casty.KeepOpen())
		wantWait(cancelled, 2*beat, casty.KeepOpen(), casty.AckLate()) // the second does not undo the first
		source := simtest.NewSource(t, right, "batches", silent)
		simtest.Takes(t, 0, 0, func() { source.Batches(cancelled)(func([]int, error) bool { return true }) })
	})
}

// ---- Sizes

// playProducer spawns a consumer, accepts it, and sends it one batch. It returns the consumer, and a function that
// returns its latest demand.
func playProducer(t *testing.T, from, to *casty.System, batch int, options ...casty.StreamOption) (simtest.Reader[int], func() uint64) {
	producer, reports := simtest.Recorder[casty.StreamProducerMsg[int]](t, from, rand.Text())
	r := simtest.NewReader(t, to, producer, options...)
	r.Consumer.Tell(from, casty.Subscribed[int]{})
	r.Consumer.Tell(from, casty.StreamElement[int]{Elements: simtest.UpTo(batch)})
	var latest casty.StreamDemand[int]
	return r, func() uint64 {
		synctest.Wait()
		for len(reports) > 0 {
			latest, _ = (<-reports).(casty.StreamDemand[int])
		}
		return latest.Demand
	}
}

// The loop consumes nothing, so the demand is the window.
func TestSizeOfTheWindow(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		wantWindow := func(want uint64, from *casty.System, batch int, options ...casty.StreamOption) {
			t.Helper()
			_, demand := playProducer(t, from, right, batch, options...)
			time.Sleep(time.Second) // until the next report
			simtest.WantEqual(t, demand(), want)
		}
		wantWindow(256, left, 15)
		wantWindow(4096, left, 16)
		wantWindow(256, right, 16) // from the same process
		wantWindow(256, left, 16, casty.Window(256))
		wantWindow(1, left, 0, casty.Window(0))
		wantWindow(65536, left, 16, casty.Window(65536))
		wantWindow(65536, left, 0, casty.Window(65537))
	})
}

// No time passes, so no report is due to a heartbeat.
func TestConsumerDemandsMoreAfterHalfAWindow(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		system := w.Node(t, "a")
		for window, options := range map[int][]casty.StreamOption{256: nil, 10: {casty.Window(10)}, 1000: {casty.Window(1000)}} {
			r, demand := playProducer(t, system, system, window, options...)
			r.Gets(simtest.UpTo(window / 2)...) // the loop is still busy with the last of these
			simtest.WantEqual(t, int(demand()), window)
			r.Gets(window / 2)
			simtest.WantEqual(t, int(demand()), window+window/2)
		}
	})
}

func TestGrownWindowKeepsThePaceOfTheInitialOne(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		r, demand := playProducer(t, left, right, 256)
		r.Gets(simtest.UpTo(129)...) // the loop is still busy with the last of these
		simtest.WantEqual(t, demand(), 4096+128)
	})
}

func TestFailKeeps1024Characters(t *testing.T) {
	simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, r := simtest.NewStream(t, left, right, 0)
		kept := strings.Repeat("é", 1024)
		simtest.NoError(t, sink.Fail(t.Context(), errors.New(kept+"x")))
		_, err := r.Rest()
		simtest.WantEqual(t, fmt.Sprint(errors.Unwrap(err)), kept)
	})
}

func TestLimitsOfTheSettings(t *testing.T) {
	for _, c := range []struct {
		field       string
		limit, past casty.Config
	}{
		{"Heartbeat", casty.Config{Heartbeat: time.Millisecond}, casty.Config{Heartbeat: time.Millisecond - 1}},
		{"Heartbeat", casty.Config{Heartbeat: time.Hour}, casty.Config{Heartbeat: time.Hour + 1}},
		{"Mailbox", casty.Config{Mailbox: 1048576}, casty.Config{Mailbox: 1048577}},
		{"MaxMessage", casty.Config{MaxMessage: 1024 * mib}, casty.Config{MaxMessage: 1024*mib + 1}},
	} {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
			w.Config = c.limit
			w.Node(t, "left") // ends the test if StartNode fails
			c.past.Listener = w.Listen("right")
			_, err := casty.StartNode(c.past)
			simtest.WantError(t, err, nil, c.field)
			_, err = casty.Connect(t.Context(), c.past)
			simtest.WantError(t, err, nil, c.field)
		})
	}
}

func TestSizeOfAMailbox(t *testing.T) {
	for setting, want := range map[int]int{0: 512, 1: 1, 1048576: 1048576, 1048577: 1048576} {
		system, size := casty.NewSystem(casty.Config{Mailbox: setting}), 0
		simtest.Spawn(t, system, "actor", func(self *casty.Actor[byte]) { size = cap(self.Mailbox()) })
		system.Close()
		simtest.WantEqual(t, size, want)
	}
}

func TestLargestMessage(t *testing.T) {
	for setting, limit := range map[int]int{0: mib, 8*kib - 1: 8 * kib, 8*kib + 1: 8*kib + 1, 2 * mib: 2 * mib} {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
			w.Config.MaxMessage = setting
			echo := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[[]byte])
			var conn net.Conn
			w.Config.Dial = func(ctx context.Context, address string) (_ net.Conn, err error) {
				conn, err = w.Dialer("right")(ctx, address)
				return conn, err
			}
			right := w.Client(t, "right", "left:1")
			ask := func(bytes int) error {
				_, err := simtest.Ask(t.Context(), right, echo, make([]byte, bytes))
				return err
			}
			synctest.Wait()
			ask(limit) // after a refusal, a message describes its types again, so the next three have the same overhead
			_, text, _ := strings.Cut(fmt.Sprint(ask(limit)), "message of ")
			var size int
			must(fmt.Sscan(text, &size))
			overhead := size - limit
			simtest.WantError(t, ask(limit-overhead+1), casty.ErrUnsendable)
			simtest.NoError(t, ask(limit-overhead))

			conn.Write(binary.BigEndian.AppendUint32(nil, uint32(limit+1))) // the node does not accept more, either
			synctest.Wait()
			simtest.WantEqual(t, len(w.Routes()), 0, "directions of connections")
		})
	}
}
