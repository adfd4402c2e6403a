package simtest_test

// The traps that the docs warn of. Where the docs give advice, the test also shows that it works.

import (
	"bufio"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

// Put keeps the caller's slice, also for a consumer in another process, and neither end gets an error.
func TestReusedBuffer(t *testing.T) {
	for _, c := range []struct {
		name    string
		prepare func([]byte) []byte
		want    string
	}{
		{"as it is", func(buffer []byte) []byte { return buffer }, "ccc"},
		{"cloned", slices.Clone[[]byte], "abc"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
				sink, producer := simtest.NewSink[[]byte](t, left, 3)
				buffer := make([]byte, 1)
				for _, letter := range []byte("abc") {
					buffer[0] = letter
					simtest.Put(t, sink, c.prepare(buffer))
				}
				source := simtest.NewSource(t, right, "consumer", producer)
				simtest.NoError(t, sink.Complete(t.Context()))
				got := ""
				for chunk, err := range source.All(t.Context()) {
					simtest.NoError(t, err)
					got += string(chunk)
				}
				simtest.WantEqual(t, got, c.want)
			})
		})
	}
}

// During an outage, Put goes on until the window and the buffer are full.
func TestPutDuringAnOutage(t *testing.T) {
	simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, _ := simtest.NewStream(t, left, right, 4, casty.Window(10))
		time.Sleep(time.Second) // until the demand has arrived
		w.CutAll(20 * time.Second)
		ctx, accepted := simtest.Within(t, 10*time.Second), 0
		for sink.Put(ctx, accepted) == nil {
			accepted++
		}
		simtest.WantEqual(t, accepted, 10+4, "elements have been put")
	})
}

// The whole stream has arrived when an outage begins that outlasts the PeerTimeout. Only KeepOpen makes that an error.
func TestLongOutageAfterTheEndHasArrived(t *testing.T) {
	for _, c := range []struct {
		name   string
		option casty.StreamOption
		gets   []int
		want   error
	}{
		{"AckLate", casty.AckLate(), []int{0, 1, 2}, nil},
		{"KeepOpen", casty.KeepOpen(), nil, casty.ErrUnreachable},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
				sink, r := simtest.NewStream(t, left, right, 3, c.option)
				simtest.PutAll(t, sink, 3)
				time.Sleep(time.Second) // until the end has arrived
				w.CutAll(time.Minute)
				<-r.Consumer.Watch(t.Context(), right)
				r.Gets(c.gets...)
				r.Ends(c.want)
			})
		})
	}
}

// A receiver that exits or stops its consumer during a short outage at the end leaves Complete waiting, unless it first
// waits for the consumer.
func TestOutageWhenTheLoopEnds(t *testing.T) {
	for _, c := range []struct {
		name           string
		watches, exits bool
	}{
		{"exits at once", false, true},
		{"stops its consumer at once", false, false},
		{"watches its consumer and exits", true, true},
		{"watches its consumer and stops it", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
				sink, r := simtest.NewStream(t, left, right, 1, casty.AckLate())
				completed := simtest.PutAll(t, sink, 1)
				time.Sleep(time.Second) // until the end has arrived
				w.CutAll(10 * time.Second)
				r.Gets(0)
				r.Ends(nil)
				if c.watches {
					<-r.Consumer.Watch(context.Background(), right)
				}
				if c.exits {
					w.Close(t, right)
				} else {
					casty.Stop(right, r.Consumer)
				}
				time.Sleep(time.Minute)
				simtest.WantEqual(t, len(completed) > 0, c.watches, "for whether Complete has returned")
				if c.watches {
					simtest.NoError(t, <-completed)
				}
			})
		})
	}
}

// The same advice holds for a loop that ends early: its consumer goes on trying to tell the producer.
func TestOutageWhenTheLoopBreaks(t *testing.T) {
	simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[int](t, left, 2)
		simtest.Put(t, sink, 0, 1)
		consumer := simtest.Spawn(t, right, "consumer", casty.StreamConsumer(producer, casty.KeepOpen()))
		source := must(casty.GetSource(t.Context(), right, consumer))
		synctest.Wait() // until both have arrived
		w.CutAll(10 * time.Second)
		for n := range source.All(t.Context()) {
			if n == 1 {
				break
			}
		}
		<-consumer.Watch(context.Background(), right)
		w.Close(t, right)
		simtest.NewReader(t, left, producer).Gets(1)
	})
}

// Even with KeepOpen, a receiver that dies loses what its iterations have left in a buffer, and Complete returns nil.
// One that flushes in each iteration loses nothing, not even the letter that it has yet to flush when it dies.
func TestWorkLeftInABuffer(t *testing.T) {
	for _, c := range []struct {
		name    string
		flushes bool
		want    string
	}{
		{"never flushes", false, "cd"},
		{"flushes in each iteration", true, "abcd"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
				sink, producer := simtest.NewSink[byte](t, left, 4)
				simtest.Put(t, sink, []byte("abcd")...)
				source := simtest.NewSource(t, right, "consumer", producer, casty.KeepOpen())
				var file strings.Builder
				buffer := bufio.NewWriter(&file)
				for letter, err := range source.All(t.Context()) {
					simtest.NoError(t, err)
					simtest.NoError(t, buffer.WriteByte(letter))
					if letter == 'c' {
						time.Sleep(2 * time.Second) // until a and b are acknowledged
						w.Disconnect("right")       // to the sender, this is a death
						break
					}
					if c.flushes {
						simtest.NoError(t, buffer.Flush())
					}
				}
				completed := make(chan error, 1)
				go func() { completed <- sink.Complete(t.Context()) }()
				rest, err := simtest.Consume(t, left, producer, casty.KeepOpen())
				simtest.NoError(t, err)
				simtest.NoError(t, <-completed)
				simtest.WantEqual(t, file.String()+string(rest), c.want)
			})
		})
	}
}

// An actor can handle a message after its Ask has timed out.
func TestAskIsHandledAfterItsDeadline(t *testing.T) {
	simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		handled := make(chan int, 1)
		slow := simtest.Spawn(t, right, "slow", func(self *casty.Actor[simtest.Question[int]]) {
			time.Sleep(2 * time.Second)
			for question := range self.Messages() {
				handled <- question.Value
			}
		})
		_, err := simtest.Ask(simtest.Within(t, time.Second), left, slow, 7)
		simtest.WantError(t, err, context.DeadlineExceeded)
		simtest.Takes(t, time.Second, time.Second, func() { simtest.WantEqual(t, <-handled, 7) })
	})
}

// A client has a seed in each of two clusters. If they have the same name, they merge, and stay so when it has left.
func TestClientMergesClustersOfOneName(t *testing.T) {
	for name, want := range map[string][]string{"live": {"a:1", "b:1"}, "staging": {"a:1"}} {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
			w.Config.Name = name
			w.Node(t, "b")
			w.Config.Name = "live"
			a, client := w.Node(t, "a"), w.Client(t, "client", "a:1", "b:1")
			time.Sleep(3 * time.Second)
			w.Close(t, client)
			time.Sleep(5 * time.Minute)
			simtest.WantEqual(t, casty.Members(a), want, "when the name of b is ", name)
		})
	}
}

// A router forwards a client's questions to a node that has just joined. The first reply is lost, and Ask is not told.
func TestNewNodeCannotReplyToAClientAtOnce(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		old, client := w.Node(t, "old"), w.Client(t, "client", "old:1")
		time.Sleep(1100 * time.Millisecond) // just after a heartbeat
		worker := simtest.Spawn(t, w.Node(t, "new", "old:1"), "worker", simtest.Echo[int])
		router := simtest.Spawn(t, old, "router", func(self *casty.Actor[simtest.Question[int]]) {
			for question := range self.Messages() {
				worker.Tell(self, question)
			}
		})
		_, err := simtest.Ask(simtest.Within(t, time.Second), client, router, 1)
		simtest.WantError(t, err, context.DeadlineExceeded)
		simtest.WantEcho(t, client, router, 2) // a heartbeat has passed
	})
}

// An instance in another process stays listed for a while after it has stopped, or after its process has died.
func TestListedInstanceMayBeGone(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		key := casty.NewServiceKey[simtest.Question[int]]("echo")
		askFirstListed := func() error {
			_, err := simtest.Ask(t.Context(), left, casty.Lookup(left, key).Instances[0].Ref, 1)
			return err
		}
		first := simtest.Spawn(t, right, "first", casty.Discoverable(key, simtest.Echo[int]))
		simtest.Spawn(t, right, "second", casty.Discoverable(key, simtest.Echo[int]))
		time.Sleep(1500 * time.Millisecond)
		casty.Stop(right, first)
		synctest.Wait()
		simtest.WantError(t, askFirstListed(), casty.ErrStopped)
		time.Sleep(time.Second)
		w.Disconnect("right")
		simtest.WantError(t, askFirstListed(), casty.ErrUnreachable)
	})
}

// A client streams twice under one key, and still lists the first producer, which has completed.
func TestNextListingHasTheNextProducer(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node, client := w.Node(t, "node"), w.Client(t, "client", "node:1")
		key, stale := casty.NewServiceKey[casty.StreamProducerMsg[int]]("numbers"), 0
		for range 2 {
			sink, producer := simtest.NewSink[int](t, node, 1)
			simtest.NoError(t, casty.Register(node, key, producer))
			completed := simtest.PutAll(t, sink, 3)
			var got []int
			var err error
			for listing := range casty.Listings(simtest.Within(t, time.Minute), client, key) {
				if len(listing.Instances) == 0 {
					continue
				}
				if got, err = simtest.Consume(t, client, listing.Instances[0].Ref); !errors.Is(err, casty.ErrCannotResume) {
					break
				}
				stale++
			}
			simtest.NoError(t, err)
			simtest.WantEqual(t, got, simtest.UpTo(3))
			simtest.NoError(t, <-completed)
		}
		simtest.WantEqual(t, stale, 1, "listings that are out of date")
	})
}

// A producer is unlisted during an outage, and again when its stream has been acknowledged. A slow loop that keeps
// reading gets every element.
func TestLoopGoesOnWhenItsProducerIsUnlisted(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		key := casty.NewServiceKey[casty.StreamProducerMsg[int]]("numbers")
		sink, r := simtest.NewStream(t, left, right, 4)
		readSlowly := func(element int, wantListed bool) {
			time.Sleep(10 * time.Second)
			simtest.WantEqual(t, len(casty.Lookup(right, key).Instances) > 0, wantListed, "is listed before element ", element)
			r.Gets(element)
		}
		simtest.NoError(t, casty.Register(left, key, r.Producer))
		simtest.Put(t, sink, 0, 1)
		readSlowly(0, true)

		w.CutAll(15 * time.Second)
		readSlowly(1, false)
		simtest.Put(t, sink, 2, 3)
		readSlowly(2, true) // the outage is over

		simtest.NoError(t, sink.Complete(t.Context()))
		readSlowly(3, false)
		r.Ends(nil)
	})
}

// A connWithoutDeadlines is like a connection through SSH.
type connWithoutDeadlines struct{ net.Conn }

func (connWithoutDeadlines) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (connWithoutDeadlines) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

func TestConnectionNeedsDeadlines(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Node(t, "node")
		w.Config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := w.Dialer("client")(ctx, address)
			return connWithoutDeadlines{conn}, err
		}
		client, err := casty.Connect(t.Context(), w.ConfigFor("client", []string{"node:1"}))
		if err == nil {
			client.Close()
		}
		simtest.WantError(t, err, context.DeadlineExceeded)
	})
}

// A closing node accepts connections until its last actor has stopped, but it no longer answers a new client.
func TestClosingNodeAcceptsConnections(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node := w.Node(t, "node")
		simtest.Spawn(t, node, "slow", func(*casty.Actor[int]) { time.Sleep(time.Minute) })
		var closing sync.WaitGroup
		closing.Go(func() { node.Close() })
		defer closing.Wait() // the cleanup's Close would wait for a mutex, which stops simulated time
		synctest.Wait()
		client, err := casty.Connect(t.Context(), w.ConfigFor("client", []string{"node:1"}))
		if err == nil {
			client.Close()
		}
		simtest.WantError(t, err, context.DeadlineExceeded)
		conn, err := w.Dialer("probe")(t.Context(), "node:1")
		simtest.NoError(t, err)
		conn.Close()
		time.Sleep(time.Minute)
		_, err = w.Dialer("probe")(t.Context(), "node:1")
		simtest.WantError(t, err, syscall.ECONNREFUSED)
	})
}

// An actor is restarted before the next check. Without an incarnation, only a Watch in its own process notices, and so
// an Ask that the old actor has taken along waits for its deadline.
func TestWatchWithoutAnIncarnation(t *testing.T) {
	simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		old, questions := simtest.Recorder[simtest.Question[int]](t, right, "db")
		byName := simtest.ParseRef[simtest.Question[int]](t, old.String())
		local, remote := byName.Watch(t.Context(), right), byName.Watch(t.Context(), left)
		go func() {
			<-questions
			restart(t, right, old, simtest.Echo[int])
		}()
		_, err := simtest.Ask(simtest.Within(t, time.Minute), left, byName, 1)
		simtest.WantError(t, err, context.DeadlineExceeded)
		wantAnswer(t, local, casty.ErrStopped)
		simtest.WantEqual(t, len(remote), 0, "errors from the remote Watch")
		casty.Stop(right, byName) // this time, no actor takes the name
		wantAnswer(t, remote, casty.ErrStopped)
	})
}

// A consumer whose source is never looped over takes a window of elements with it, unless it has AckLate.
func TestSourceWithoutALoop(t *testing.T) {
	for _, c := range []struct {
		name    string
		options []casty.StreamOption
		lost    int
	}{
		{"by default", []casty.StreamOption{casty.Window(10)}, 10},
		{"AckLate", []casty.StreamOption{casty.Window(10), casty.AckLate()}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
				sink, idle := simtest.NewStream(t, left, right, 4, c.options...)
				completed := simtest.PutAll(t, sink, 30)
				time.Sleep(time.Second) // until the window is full
				casty.Stop(right, idle.Consumer)
				synctest.Wait() // until the producer knows
				got, err := simtest.Consume(t, right, idle.Producer)
				simtest.NoError(t, err)
				simtest.WantEqual(t, got, simtest.UpTo(30)[c.lost:])
				simtest.NoError(t, <-completed)
			})
		})
	}
}

// An element that cannot be decoded ends the stream at both ends, even with KeepOpen.
func TestUndecodableElementWithKeepOpen(t *testing.T) {
	simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[simtest.Fault](t, left, 2)
		simtest.Put(t, sink, "good", "decode")
		r := simtest.NewReader(t, right, producer, casty.KeepOpen())
		synctest.Wait() // until both have arrived
		r.Gets("good")
		r.Ends(casty.ErrUnsendable)
		simtest.WantError(t, sink.Complete(simtest.Within(t, time.Minute)), casty.ErrUnsendable)
	})
}

// A mapper tells a reducer its counts, and then tells a coordinator that it is done. The coordinator's message reaches
// the reducer first, although it was sent later. The mapper's own messages stay in order.
func TestAnotherSenderOvertakes(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		mapper := w.Node(t, "mapper")
		counts, got := simtest.Recorder[string](t, w.Node(t, "reducer", "mapper:1"), "counts")
		relay := simtest.Spawn(t, w.Node(t, "coordinator", "mapper:1"), "relay", func(self *casty.Actor[string]) {
			for msg := range self.Messages() {
				counts.Tell(self, msg)
			}
		})
		time.Sleep(3 * time.Second) // until all are connected

		slow := simnet.Route{From: "mapper", To: "reducer"}
		w.Stall(slow)
		counts.Tell(mapper, "one")
		counts.Tell(mapper, "two")
		relay.Tell(mapper, "done")
		synctest.Wait() // until the coordinator has passed it on
		w.Resume(slow)
		simtest.WantEqual(t, []string{<-got, <-got, <-got}, []string{"done", "one", "two"})
	})
}

// Two workers wait for three nodes. If the quick one leaves as soon as its own call has returned, the slow one waits in
// vain. If it stays, both calls return.
func TestWaitForMembersIsNoBarrier(t *testing.T) {
	for _, leaves := range []bool{true, false} {
		simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
			w.Node(t, "seed")
			quick, slow := w.Node(t, "quick", "seed:1"), w.Node(t, "slow", "seed:1")
			simtest.NoError(t, casty.WaitForMembers(t.Context(), quick, 3))
			if leaves {
				w.Close(t, quick)
			}
			time.Sleep(100 * time.Millisecond) // a real process can be that late
			err := casty.WaitForMembers(simtest.Within(t, time.Minute), slow, 3)
			if leaves {
				simtest.WantError(t, err, context.DeadlineExceeded, "only 2 known")
			} else {
				simtest.NoError(t, err)
			}
		})
	}
}
