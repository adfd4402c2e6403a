package simtest_test

// Corner cases of the handshake, in which two processes settle on one connection. The process whose host sorts first
// is the leader, and the other is the follower.

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

// inBothRoles runs a test twice: with a host that leads in a handshake with "right", and with one that follows.
func inBothRoles(t *testing.T, test func(t *testing.T, w *simtest.World, host string)) {
	t.Run("right follows", func(t *testing.T) {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) { test(t, w, "left") })
	})
	t.Run("right leads", func(t *testing.T) {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) { test(t, w, "top") })
	})
}

// Two processes dial each other at the same moment, or one dials the other by two names. They settle on one connection.
// So messages arrive in order, whatever the name, and no seed is said not to answer.
func TestOneConnection(t *testing.T) {
	simtest.SkipIfShort(t)
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simtest.InBubble(t, func(t *testing.T) { wantOneConnection(t, seed) })
		})
	}
}

func wantOneConnection(t *testing.T, seed uint64) {
	w := simtest.NewWorld(seed)
	w.Set(simnet.Conditions{Latency: 10 * time.Millisecond, Jitter: time.Duration(3*seed) * time.Millisecond})
	start := w.Node
	if seed%2 == 0 {
		start = w.Client
	}
	names := []string{"left:1"}
	if seed%3 == 0 {
		names = []string{"alias-of-left:1", "left:1"}
	}
	left := w.Node(t, "left")
	right := start(t, "right", names...)
	there, atRight := simtest.Recorder[int](t, right, "numbers")
	recorder, atLeft := simtest.Recorder[int](t, left, "numbers")
	back := simtest.ParseRef[int](t, "casty://casty@"+names[0]+"/numbers")
	for range 3 {
		for n := range 100 {
			there.Tell(left, n)
			back.Tell(right, n)
			time.Sleep(time.Millisecond)
		}
		for n := range 100 {
			simtest.WantEqual(t, <-atRight, n, "at the right")
			simtest.WantEqual(t, <-atLeft, n, "at the left")
		}
		w.Cut(simnet.Route{}) // so that both dial again
		time.Sleep(5 * time.Second)
		simtest.WantEqual(t, len(w.Routes()), 2, "directions of connections")
	}
	gone := back.Watch(t.Context(), right)
	casty.Stop(left, recorder)
	simtest.WantError(t, <-gone, casty.ErrStopped)
	simtest.WantEqual(t, w.Log.String(), "")
}

// If only one side notices that a connection is lost, the other one closes it, too, and uses the new one.
func TestOneSideNoticesALoss(t *testing.T) {
	for _, c := range []struct{ name, host string }{
		{"the client leads", "left"}, // a client's id consists of capitals and digits from 2 to 7
		{"the node leads", "0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				ref := simtest.Spawn(t, w.Node(t, c.host), "echo", simtest.Echo[int])
				right := w.Client(t, "right", c.host+":1")
				time.Sleep(5100 * time.Millisecond)
				w.Block(simnet.Route{To: c.host}, syscall.ENETUNREACH) // so that the first attempt to dial again fails
				w.Lose(simnet.Route{From: "right"})
				w.Reset(simnet.Route{To: "right"})
				time.Sleep(50 * time.Millisecond)
				w.Unblock(simnet.Route{To: c.host})
				simtest.Takes(t, 0, 1090*time.Millisecond, func() {
					for {
						if _, err := simtest.Ask(t.Context(), right, ref, 1); err == nil {
							return
						}
						time.Sleep(10 * time.Millisecond)
					}
				})
				synctest.Wait() // until the node has closed the old connection
				simtest.WantEqual(t, len(w.Routes()), 2, "directions of connections")
			})
		})
	}
}

// The same holds if a second connection, here to an alias, ends as a duplicate a moment later.
func TestOneSideNoticesALossDuringAHandshake(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
		ref := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[int])
		right := w.Node(t, "right")
		simtest.WantEcho(t, right, ref, 1)
		w.Lose(simnet.Route{From: "right"})
		w.Stall(simnet.Route{To: "right"})
		w.Reset(simnet.Route{To: "right"}) // right notices this when the route is resumed
		w.After(3, func() { w.Resume(simnet.Route{}) })
		simtest.ParseRef[int](t, "casty://casty@alias-of-left:1/x").Tell(right, 1)
		time.Sleep(500 * time.Millisecond)
		simtest.Takes(t, 0, 100*time.Millisecond, func() { simtest.WantEcho(t, right, ref, 2) })
	})
}

// Handshakes that are lost one after another time out together, so their delays do not add up. Only the side that dials
// is told of each loss.
func TestLostHandshakes(t *testing.T) {
	inBothRoles(t, func(t *testing.T, w *simtest.World, host string) {
		w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
		ref := simtest.Spawn(t, w.Node(t, host), "echo", simtest.Echo[int])
		right := w.Node(t, "right")
		for range 5 {
			w.After(2, func() { w.Lose(simnet.Route{From: "right"}) }) // after the hellos
			simtest.Ask(simtest.Within(t, 100*time.Millisecond), right, ref, 1)
			w.Reset(simnet.Route{To: "right"})
			time.Sleep(100 * time.Millisecond)
		}
		simtest.Takes(t, 0, 3*time.Second, func() { simtest.WantEcho(t, right, ref, 1) })
	})
}

// A handshake is lost silently. The next connection waits for it, and then has enough time for its own. So the message
// that the leader sends over it arrives.
func TestHandshakeAfterALostOne(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 50 * time.Millisecond})
		left, right := w.Node(t, "left"), w.Node(t, "right")
		ref, numbers := simtest.Recorder[int](t, right, "numbers")
		w.After(3, func() { w.Lose(simnet.Route{}) }) // after the hellos and the follower's word
		simtest.Spawn(t, left, "idle", simtest.Idle[int]).Tell(right, 0)
		time.Sleep(120 * time.Millisecond)
		ref.Tell(left, 1)
		time.Sleep(4 * time.Second)
		simtest.WantEqual(t, len(numbers), 1)
	})
}

// The follower learns of the leader's decision in time, also if the first message takes long to arrive in one piece.
func TestLargeFirstMessage(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 800 * time.Millisecond, Rate: 40_000})
		ref, messages := simtest.Recorder[[]byte](t, w.Node(t, "right"), "bytes")
		ref.Tell(w.Node(t, "left"), make([]byte, 100_000))
		time.Sleep(20 * time.Second)
		simtest.WantEqual(t, len(messages), 1)
	})
}

// A slow dial succeeds, although a handshake in the other direction fails meanwhile. Ask waits for it.
func TestSlowDial(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 100 * time.Millisecond})
		right := w.Node(t, "right")
		w.Config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			time.Sleep(2750 * time.Millisecond)
			return w.Dialer("left")(ctx, address)
		}
		left := w.Node(t, "left")
		w.After(2, func() { w.CutAll(time.Second) }) // after the hellos
		simtest.ParseRef[int](t, "casty://casty@left:1/x").Tell(right, 1)
		simtest.WantEcho(t, left, simtest.Spawn(t, right, "echo", simtest.Echo[int]), 1)
	})
}

// A node does not accept connections for a while, as if it were suspended. Then it finds a hello whose sender has given
// up. It does not write its messages to that dead connection.
func TestStaleHello(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
		right := w.Node(t, "right")
		cfg := w.ConfigFor("left", nil)
		cfg.Listener = w.Listen("left")
		simtest.ParseRef[int](t, "casty://casty@left:1/x").Tell(right, 1)
		time.Sleep(4 * time.Second)
		ref := simtest.Spawn(t, right, "echo", simtest.Echo[int])
		cfg.Listener = lateListener{cfg.Listener, time.Now().Add(time.Millisecond)} // after the question is queued
		left := must(casty.StartNode(cfg))
		defer left.Close()
		simtest.WantEcho(t, left, ref, 1)
	})
}

// A lateListener accepts no connection before a time.
type lateListener struct {
	net.Listener
	from time.Time
}

func (l lateListener) Accept() (net.Conn, error) {
	time.Sleep(time.Until(l.from))
	return l.Listener.Accept()
}

// A node dies in a handshake. Its successor gets in at once.
func TestRestartDuringHandshake(t *testing.T) {
	inBothRoles(t, func(t *testing.T, w *simtest.World, host string) {
		w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
		w.Block(simnet.Route{To: "right"}, syscall.ECONNREFUSED)
		ref := simtest.Spawn(t, w.Node(t, host), "echo", simtest.Echo[int])
		right := w.Node(t, "right")
		w.After(2, func() { w.Lose(simnet.Route{From: "right"}) }) // after the hellos
		simtest.Ask(simtest.Within(t, 100*time.Millisecond), right, ref, 1)
		var closing sync.WaitGroup
		defer closing.Wait()
		closing.Go(func() { right.Close() })
		synctest.Wait() // until its address is free
		simtest.Takes(t, 0, 200*time.Millisecond, func() { simtest.WantEcho(t, w.Node(t, "right"), ref, 1) })
	})
}

// The leader's first frame is lost with its connection, and only the follower notices. The next connection replaces the
// link that the leader still has.
func TestDecisionIsLost(t *testing.T) {
	for _, host := range []string{"left", "alias-of-left"} {
		t.Run("dialled as "+host, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
				simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[int])
				w.After(4, func() {
					w.Lose(simnet.Route{From: "right"})
					w.Drop(simnet.Route{To: "right"})
					w.Reset(simnet.Route{To: "right"})
				})
				ref := simtest.ParseRef[simtest.Question[int]](t, "casty://casty@"+host+":1/echo")
				right := w.Node(t, "right")
				simtest.Takes(t, 0, 500*time.Millisecond, func() {
					_, err := simtest.Ask(t.Context(), right, ref, 1)
					simtest.WantError(t, err, casty.ErrUnreachable)
					simtest.WantEcho(t, right, ref, 2)
				})
			})
		})
	}
}

// Both nodes dial, and the decision on the first connection takes longer than a heartbeat. The second connection waits
// for it, and does not replace the first. No message is lost.
func TestDecisionIsSlow(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
		left, right := w.Node(t, "left"), w.Node(t, "right")
		ref, numbers := simtest.Recorder[int](t, right, "numbers")
		ref.Tell(left, 1)
		w.After(3, func() { // after the hellos and the follower's word
			w.Stall(simnet.Route{From: "left"})
			time.AfterFunc(1500*time.Millisecond, func() { w.Resume(simnet.Route{}) })
		})
		time.Sleep(60 * time.Millisecond)
		echo := simtest.Spawn(t, left, "echo", simtest.Echo[int])
		simtest.Takes(t, time.Second, 2*time.Second, func() { simtest.WantEcho(t, right, echo, 1) })
		simtest.WantEqual(t, <-numbers, 1)
	})
}

// A node is dialled by two names, and one side is held up at some point of a handshake. The second connection does
// not replace the first, which would end the Asks.
func TestHandshakeIsHeldUp(t *testing.T) {
	for segments := 1; segments <= 8; segments++ {
		t.Run(fmt.Sprint("after segment ", segments), func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
				mute, _ := simtest.Recorder[simtest.Question[int]](t, w.Node(t, "left"), "mute")
				byAlias := simtest.ParseRef[int](t, "casty://casty@alias-of-left:1/x")
				right := w.Node(t, "right")
				w.After(segments, func() { time.Sleep(500 * time.Millisecond) })
				time.AfterFunc(time.Millisecond, func() { byAlias.Tell(right, 1) })
				_, err := simtest.Ask(simtest.Within(t, time.Second), right, mute, 1)
				simtest.WantError(t, err, context.DeadlineExceeded)
			})
		})
	}
}

// A process is held up at some point of a handshake, until that connection has been cut and another has been opened.
// When it goes on, it does not spoil the new one.
func TestHandshakeEndsLate(t *testing.T) {
	for segments := 1; segments <= 4; segments++ {
		t.Run(fmt.Sprint("after segment ", segments), func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				ref := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[int])
				w.After(segments, func() {
					w.Cut(simnet.Route{})
					time.Sleep(1500 * time.Millisecond)
				})
				client := w.Client(t, "client", "left:1")
				time.Sleep(2 * time.Second)
				_, err := simtest.Ask(simtest.Within(t, time.Second), client, ref, 1)
				simtest.NoError(t, err)
			})
		})
	}
}
