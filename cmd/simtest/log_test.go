package simtest_test

// What the log must say, and what it must not mention.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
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

func TestLogSaysWhatIsWrong(t *testing.T) {
	for _, c := range []struct {
		name, want string
		cause      func(t *testing.T, w *simtest.World)
	}{
		{"a shared address", "another process has the address same:1", func(t *testing.T, w *simtest.World) {
			w.Node(t, "left")
			w.Config.Address = "same:1"
			w.Node(t, "one", "left:1")
			w.Node(t, "two", "left:1")
		}},
		{"an absent seed", `seed=nowhere:1 reason="unreachable: connection refused`, func(t *testing.T, w *simtest.World) {
			w.Node(t, "left", " nowhere:1")
		}},
		{"a closed listener", "cannot accept connections", func(t *testing.T, w *simtest.World) {
			cfg := w.ConfigFor("left", nil)
			cfg.Listener = w.Listen("left")
			node := must(casty.StartNode(cfg))
			t.Cleanup(func() { node.Close() })
			cfg.Listener.Close()
		}},
		{"a stubborn actor", "actor=casty://casty@left:1/stubborn", func(t *testing.T, w *simtest.World) {
			left := w.Node(t, "left")
			simtest.Spawn(t, left, "stubborn", func(*casty.Actor[int]) { time.Sleep(10 * time.Second) })
			simtest.Takes(t, 10*time.Second, 10*time.Second, func() { left.Close() }) // waits for it all the same
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				c.cause(t, w)
				time.Sleep(20 * time.Second)
				synctest.Wait()
				w.WantLogged(t, c.want)
			})
		})
	}
}

// A text handler prints only the fields of a message, and StreamClosed has none.
func TestDebugLogNamesEachMessage(t *testing.T) {
	closed := regexp.MustCompile(`msg="casty: (\w+)" .* type=casty.StreamClosed\[int\] message={}`)
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		var level slog.LevelVar
		w.Config.Logger = slog.New(slog.NewTextHandler(w.Log, &slog.HandlerOptions{Level: &level}))
		left, right := w.TwoNodes(t)
		level.Set(slog.LevelDebug) // while the systems run
		for _, to := range []*casty.System{left, right} {
			synctest.Wait()
			w.Log.Reset()
			simtest.WantStream(t, left, to, 1)
			synctest.Wait()
			var got []string
			for _, match := range closed.FindAllStringSubmatch(w.Log.String(), -1) {
				got = append(got, match[1])
			}
			simtest.WantEqual(t, got, []string{"told", "delivered"}, "to ", to.Address())
		}
	})
}

// A message that has arrived is a dead letter of its receiver. An Ask that cannot send its message only returns the error.
func TestWhoCountsADeadLetter(t *testing.T) {
	simtest.AcrossTheNetwork(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		echo := simtest.Spawn(t, right, "echo", simtest.Echo[any])
		gone := simtest.ParseRef[simtest.Question[any]](t, echo.String()+"-gone")
		gone.Tell(left, simtest.Question[any]{})
		echo.Tell(left, simtest.Question[any]{Value: simtest.Fault("decode")})
		simtest.ParseRef[casty.Address](t, echo.String()).Tell(left, casty.Address{}) // the package's type, but not a stream's
		echo.Tell(left, simtest.Question[any]{Value: simtest.Fault("encode")})
		_, err := simtest.Ask[any](t.Context(), left, echo, simtest.Fault("encode"))
		simtest.WantError(t, err, casty.ErrUnsendable)
		_, err = simtest.Ask[any](t.Context(), right, gone, 1)
		simtest.WantError(t, err, casty.ErrStopped)
		synctest.Wait()
		simtest.WantEqual(t, []uint64{left.DeadLetters(), right.DeadLetters()}, []uint64{1, 3}, "dead letters")
	})
}

// A health check connects, and hangs up or says nothing. That is not logged, but a stranger who speaks is.
func TestHealthCheckIsNotLogged(t *testing.T) {
	for _, name := range []string{"without TLS", "with TLS"} {
		t.Run(name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				if name == "with TLS" {
					w.UseTLS()
				}
				w.Config.Logger = slog.New(slog.NewTextHandler(w.Log, nil))
				w.Node(t, "left")
				dialAsStranger(t, w, "left:1").Close()
				dialAsStranger(t, w, "left:1")
				synctest.Wait()
				w.Cut(simnet.Route{})          // resets that connection
				dialAsStranger(t, w, "left:1") // this one times out
				time.Sleep(5 * time.Second)
				synctest.Wait()
				simtest.WantEqual(t, w.Log.String(), "")
				browser := dialAsStranger(t, w, "left:1")
				browser.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
				synctest.Wait()
				simtest.WantEqual(t, strings.Count(w.Log.String(), "refused a connection"), 1)
			})
		})
	}
}

// A node that closes, and a client that dies, are no reason for a warning.
func TestLeavingIsNotLogged(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		client := w.Client(t, "client", "left:1")
		w.Close(t, right)
		time.Sleep(20 * time.Second)
		w.Disconnect("client")
		w.Close(t, client)
		time.Sleep(200 * time.Second)
		synctest.Wait()
		simtest.WantEqual(t, w.Log.String(), "")
	})
}

// A seed is away for a moment now and then. That is no reason for a warning, also if it calls itself by another name.
func TestSeedIsAwayBriefly(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Node(t, "left")
		w.Client(t, "client", "alias-of-left:1")
		for range 8 {
			w.Block(simnet.Route{}, syscall.ECONNREFUSED)
			w.Cut(simnet.Route{})
			time.Sleep(1500 * time.Millisecond)
			w.Unblock(simnet.Route{})
			time.Sleep(5 * time.Second)
		}
		simtest.WantEqual(t, w.Log.String(), "")
	})
}

// The network drops large packets, so each connection to the node times out at the element. The client warns within 25
// heartbeats and then about once in 100, also if the node has two names. The stream goes on when the network is mended.
func TestStallIsLogged(t *testing.T) {
	const stall = 250 * time.Second
	warning := regexp.MustCompile(`time=(\S+) level=WARN msg=".* keep timing out" peer=left:1 reason=".*timeout"`)
	for _, seed := range []string{"left:1", "alias-of-left:1"} {
		t.Run(seed, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				start := time.Now()
				sink, producer := simtest.NewSink[string](t, w.Node(t, "left"), 1)
				w.Config.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
					conn, err := w.Dialer("client")(ctx, "left:1")
					return narrowConn{conn, start.Add(stall)}, err
				}
				reader := simtest.NewReader(t, w.Client(t, "client", seed), producer, casty.PeerTimeout(2*stall))
				large := simtest.Put(t, sink, strings.Repeat("x", 4000))
				go sink.Complete(t.Context())
				simtest.Takes(t, stall, stall+5*time.Second, func() { reader.Gets(large...) })
				reader.Ends(nil)

				synctest.Wait()
				warnings := warning.FindAllStringSubmatch(w.Log.String(), -1)
				simtest.WantEqual(t, len(warnings), 3, w.Log)
				simtest.WantEqual(t, strings.Count(w.Log.String(), "\n"), 3, w.Log) // and nothing else
				if first := must(time.Parse(time.RFC3339, warnings[0][1])).Sub(start); first > 25*time.Second {
					t.Errorf("the first warning comes after %v", first)
				}
			})
		})
	}
}

// A narrowConn receives nothing more after a large packet, like TCP on a path whose MTU is too small.
type narrowConn struct {
	net.Conn
	mended time.Time // from then on, large packets get through
}

func (c narrowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 1400 && time.Now().Before(c.mended) {
		_, err := io.Copy(io.Discard, c.Conn) // until the deadline of this Read
		return 0, cmp.Or(err, io.EOF)
	}
	return n, err
}

// A process that has been suspended sees one timeout for each of its peers, as this node does.
func TestOneTimeoutIsNotLogged(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Node(t, "left")
		w.Config.Logger = slog.New(slog.DiscardHandler) // the clients warn that their seed does not answer
		for i := range 10 {
			w.Client(t, fmt.Sprint("client", i), "left:1")
		}
		w.Disconnect("left")
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		simtest.WantEqual(t, w.Log.String(), "")
	})
}

// After two timeouts, a connection that Close gives up is not taken for the third.
func TestCloseIsNotATimeout(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		idle := simtest.Spawn(t, w.Node(t, "left"), "idle", simtest.Idle[[]byte])
		client := w.Client(t, "client", "left:1")
		for range 2 {
			w.Lose(simnet.Route{To: "client"})
			time.Sleep(10 * time.Second)
		}
		w.Set(simnet.Conditions{Rate: 1000, Segment: 100})
		idle.Tell(client, make([]byte, 10_000)) // takes longer to send than Close waits
		w.Close(t, client)
		synctest.Wait()
		w.WantLogged(t, `peer=left:1 reason="system closed"`)
		simtest.WantEqual(t, strings.Count(w.Log.String(), "keep timing out"), 0, w.Log)
	})
}

// Loops that overlap get one warning, unless their elements are acknowledged on arrival anyway.
func TestLoopsShareASource(t *testing.T) {
	all := func(ctx context.Context, source *casty.SourceRef[int]) {
		for range source.All(ctx) {
		}
	}
	batches := func(ctx context.Context, source *casty.SourceRef[int]) {
		for range source.Batches(ctx) {
		}
	}
	for _, c := range []struct {
		name     string
		loop     func(context.Context, *casty.SourceRef[int])
		option   casty.StreamOption
		pause    time.Duration // between the beginnings of the loops; the stream takes a second
		warnings int
	}{
		{"All", all, casty.AckLate(), 0, 1},
		{"Batches", batches, casty.KeepOpen(), 0, 1},
		{"early acknowledgement", all, casty.Window(1), 0, 0},
		{"one after the other", all, casty.AckLate(), time.Minute, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
				system := w.Node(t, "a")
				sink, producer := simtest.NewSink[int](t, system, 0)
				source := simtest.NewSource(t, system, "consumer", producer, c.option)
				var loops sync.WaitGroup
				loops.Go(func() {
					for range 3 {
						loops.Go(func() { c.loop(t.Context(), source) })
						time.Sleep(c.pause)
					}
				})
				time.Sleep(time.Second)
				simtest.NoError(t, <-simtest.PutAll(t, sink, 10))
				loops.Wait()
				simtest.WantEqual(t, strings.Count(w.Log.String(), "several loops share a source"), c.warnings, w.Log)
			})
		})
	}
}

// A handle prints as its name. If fmt read its fields instead, that would be a data race, and could crash the process.
func TestHandlesCanBePrintedWhileInUse(t *testing.T) {
	simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[int](t, left, 1)
		source := simtest.NewSource(t, right, "consumer", producer)
		actors := make(chan *casty.Actor[int])
		simtest.Spawn(t, right, "idle", func(self *casty.Actor[int]) {
			actors <- self
			<-self.Done()
		})
		actor, completed := <-actors, simtest.PutAll(t, sink, 10)
		leftName, rightName := "casty://casty@"+left.Address(), "casty://casty@"+right.Address()
		for _, err := range source.All(t.Context()) {
			simtest.NoError(t, err)
			wantPrinted(t, left, leftName)
			wantPrinted(t, right, rightName)
			wantPrinted(t, actor, rightName+"/idle")
			wantPrinted(t, producer, leftName+"/producer")
			wantPrinted(t, sink, "sink of "+leftName+"/producer")
			wantPrinted(t, source, "source of "+leftName+"/producer")
		}
		simtest.NoError(t, <-completed)
	})
}

// wantPrinted checks how fmt and slog print a handle.
func wantPrinted(t *testing.T, handle any, want string) {
	t.Helper()
	for _, verb := range []string{"%v", "%+v", "%s"} {
		simtest.WantEqual(t, fmt.Sprintf(verb, handle), want, "for ", verb)
	}
	var logged strings.Builder
	slog.New(slog.NewTextHandler(&logged, nil)).Info("", "handle", handle)
	simtest.WantEqual(t, strings.Contains(logged.String(), want), true, "for the log ", &logged)
}
