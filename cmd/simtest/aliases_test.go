package simtest_test

// Corner cases of second names: a node that is dialled by another name than its own, or through a load balancer.

import (
	"context"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

// resolve makes the next system, which runs on a host, look up each address that it dials.
func resolve(w *simtest.World, host string, lookUp func(address string) string) {
	dial := w.Dialer(host)
	w.Config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		return dial(ctx, lookUp(address))
	}
}

// A node is dialled by two names, and the second handshake finds a link. The message for that name arrives.
func TestSecondName(t *testing.T) {
	wantBoth := func(t *testing.T, w *simtest.World) {
		ref, numbers := simtest.Recorder[int](t, w.Node(t, "left"), "numbers")
		right := w.Node(t, "right")
		ref.Tell(right, 1)
		time.Sleep(time.Millisecond)
		simtest.ParseRef[int](t, "casty://casty@alias-of-left:1/numbers").Tell(right, 2)
		time.Sleep(10 * time.Second)
		simtest.WantEqual(t, len(numbers), 2, "messages")
	}
	t.Run("on a slow connection", func(t *testing.T) {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
			w.Set(simnet.Conditions{Latency: 800 * time.Millisecond}) // the second handshake has to wait
			wantBoth(t, w)
		})
	})
	t.Run("with TLS and without a buffer", func(t *testing.T) {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
			w.Set(simnet.Conditions{Buffer: 1, Segment: 1})
			w.UseTLS("left", "alias-of-left", "right")
			w.Config.TLS.SessionTicketsDisabled = true
			wantBoth(t, w)
		})
	})
}

// Several goroutines send to a second name just when its dial succeeds. No message is lost, or overtakes another.
func TestSendWhileAliasIsAdded(t *testing.T) {
	simtest.SkipIfShort(t)
	for range 20 {
		simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
			_, got := simtest.Recorder[[2]int](t, left, "pairs")
			ref := simtest.ParseRef[[2]int](t, "casty://casty@alias-of-left:1/pairs")
			busy := simtest.ParseRef[duringEncode](t, "casty://casty@alias-of-left:1/nobody")
			var senders sync.WaitGroup
			defer senders.Wait()
			var next [4]int // for each sender
			for sender := range next {
				senders.Go(func() {
					for n := range 100 {
						ref.Tell(right, [2]int{sender, n})
						busy.Tell(right, duringEncode{runtime.Gosched}) // makes the others queue for the outbox
					}
				})
			}
			for range 400 {
				pair := <-got
				simtest.WantEqual(t, pair[1], next[pair[0]], "from sender ", pair[0])
				next[pair[0]]++
			}
		})
	}
}

// A node can be reached only by an alias. A dial to its own address is refused during the alias's handshake, which
// does no harm to the messages for the alias.
func TestAliasOutlivesOtherDial(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Set(simnet.Conditions{Latency: 10 * time.Millisecond})
		right := w.Node(t, "right")
		w.Config.Address = "private:1" // where nobody listens
		ref := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[int])
		w.After(2, func() { // after the hellos
			ref.Tell(right, simtest.Question[int]{})
			time.Sleep(50 * time.Millisecond)
		})
		simtest.WantEcho(t, right, simtest.ParseRef[simtest.Question[int]](t, "casty://casty@left:1/echo"), 1)
	})
}

// An Ask whose message has waited for the dial of an alias ends when the connection breaks.
func TestAskByAliasEnds(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		simtest.Recorder[simtest.Question[int]](t, left, "mute")
		time.AfterFunc(500*time.Millisecond, func() { w.Cut(simnet.Route{}) })
		mute := simtest.ParseRef[simtest.Question[int]](t, "casty://casty@alias-of-left:1/mute")
		_, err := simtest.Ask(simtest.Within(t, time.Second), right, mute, 1)
		simtest.WantError(t, err, casty.ErrUnreachable)
	})
}

// A node dies, and its name leads to another for a while. That does not keep it listed. When it is back, it gets its
// name back.
func TestAliasIsOnlyARoute(t *testing.T) {
	for _, c := range []struct {
		name  string
		seeds []string      // of the node that comes back
		takes time.Duration // until it is listed again
	}{
		{"the node dials", []string{"a:1"}, 2 * time.Second},
		{"the node is dialled", nil, 13 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				b := simtest.NodeWithLandmark(t, w, "b")
				simtest.NodeWithLandmark(t, w, "c")
				var stale atomic.Bool
				resolve(w, "a", func(address string) string {
					if stale.Load() {
						return "c:1"
					}
					return address
				})
				a := simtest.NodeWithLandmark(t, w, "a", "b:1")
				w.Config.Dial = nil
				time.Sleep(2 * time.Second)
				stale.Store(true)
				reconnect := w.Disconnect("b")
				w.Close(t, b)
				time.Sleep(2 * time.Minute) // until c has forgotten b
				simtest.WantCluster(t, []string{"a:1", "c:1"}, a)

				stale.Store(false)
				reconnect()
				b = simtest.NodeWithLandmark(t, w, "b", c.seeds...)
				time.Sleep(c.takes)
				simtest.WantCluster(t, []string{"a:1", "b:1", "c:1"}, a, b)
				simtest.WantEcho(t, a, simtest.Spawn(t, b, "echo", simtest.Echo[int]), 1)
			})
		})
	}
}

// The only seed is a load balancer that takes the nodes in turn. Whichever it begins with, they become one cluster.
func TestSeedIsALoadBalancer(t *testing.T) {
	simtest.SkipIfShort(t)
	all := []string{"a:1", "b:1", "c:1", "d:1"}
	for first := range all { // with a, each node reaches itself; with c, they form pairs
		t.Run("begins with "+all[first], func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				var dials atomic.Int64
				var nodes []*casty.System
				for n, host := range []string{"a", "b", "c", "d"} {
					resolve(w, host, func(address string) string {
						if address != "service:1" {
							return address
						}
						// All nodes are up, and dial one after another.
						time.Sleep(time.Duration(1+n) * time.Millisecond)
						earlier := int(dials.Add(1)) - 1
						return all[(first+earlier)%len(all)]
					})
					nodes = append(nodes, simtest.NodeWithLandmark(t, w, host, "service:1"))
				}
				time.Sleep(5 * time.Minute)
				simtest.WantCluster(t, all, nodes...)
			})
		})
	}
}

// A seed's second name is dialled again and again, and leads to other nodes, or fails. Its messages keep their route.
func TestAliasStaysWhereItIs(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		simtest.Spawn(t, left, "echo", simtest.Echo[int])
		var dials atomic.Int64
		resolve(w, "client", func(address string) string {
			if address == "balancer:1" {
				return []string{"nowhere:1", "left:1", "right:1"}[dials.Add(1)%3]
			}
			return address
		})
		client := w.Client(t, "client", "balancer:1")
		echo := simtest.ParseRef[simtest.Question[int]](t, "casty://casty@balancer:1/echo")
		for n := 0; dials.Load() < 5; n++ {
			simtest.Takes(t, 0, 0, func() { simtest.WantEcho(t, client, echo, n) })
			time.Sleep(100 * time.Millisecond)
		}
	})
}
