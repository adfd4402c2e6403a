package simtest_test

// Corner cases of actors: names, addresses and settings.

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"casty"
	"casty/cmd/simtest"
)

func TestSpawnRejectsABadName(t *testing.T) {
	system := casty.NewSystem(casty.Config{})
	defer system.Close()
	simtest.Spawn(t, system, "taken", simtest.Idle[int])
	for _, c := range []struct{ name, actor string }{
		{"empty", ""},
		{"with a slash", "a/b"},
		{"with a hash", "a#b"},
		{"with an at sign", "a@b"},
		{"too long", strings.Repeat("x", 256)},
		{"in use", "taken"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := casty.Spawn(system, c.actor, simtest.Idle[int])
			simtest.WantError(t, err, nil, strconv.Quote(c.actor))
		})
	}
}

func TestParseAddress(t *testing.T) {
	system := casty.NewSystem(casty.Config{})
	defer system.Close()
	for _, c := range []struct {
		name, uri string
		valid     bool
	}{
		{"a node", "casty://a@b:1/c", true},
		{"IPv6 and an incarnation", "casty://a@[::1]:65535/c#d", true},
		{"a client", "casty://a@id/c", true},
		{"a real actor", simtest.Spawn(t, system, "idle", simtest.Idle[int]).Address().URI(), true},
		{"empty", "", false},
		{"another scheme", "http://a@b:1/c", false},
		{"no slash", "casty://a@b:1", false},
		{"no at sign", "casty://a/b", false},
		{"no system", "casty://@b:1/c", false},
		{"no host", "casty://a@/c", false},
		{"no name", "casty://a@b:1/", false},
		{"two names", "casty://a@b:1/c/d", false},
		{"two incarnations", "casty://a@b:1/c#d#e", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			address, err := casty.ParseAddress(c.uri)
			if !c.valid {
				simtest.WantError(t, err, nil, strconv.Quote(c.uri))
				return
			}
			simtest.NoError(t, err)
			simtest.WantEqual(t, address.URI(), c.uri)
		})
	}
}

func TestStopOfARemoteRefSparesItsLocalNamesake(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		local := simtest.Spawn(t, left, "echo", simtest.Echo[int])
		casty.Stop(left, simtest.ParseRef[simtest.Question[int]](t, "casty://casty@right:1/echo"))
		simtest.WantEcho(t, left, local, 1)
	})
}

// The ref has the host and the name of a running actor, but the name of another system.
func TestRefOfAnotherSystemReachesNobody(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		_, numbers := simtest.Recorder[int](t, left, "numbers")
		foreign := simtest.ParseRef[int](t, "casty://other@left:1/numbers")
		foreign.Tell(right, 1)
		gone := foreign.Watch(t.Context(), right)
		synctest.Wait()
		simtest.WantEqual(t, len(numbers), 0, "messages")
		simtest.WantEqual(t, len(gone), 1, "errors from Watch")
		simtest.WantError(t, <-gone, casty.ErrUnreachable)
	})
}

// A MaxMessage below the minimum is raised, so it matches a peer that has the minimum.
func TestSmallMaxMessageIsRaised(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Config.MaxMessage = 8 * kib
		echo := simtest.Spawn(t, w.Node(t, "left"), "echo", simtest.Echo[string])
		w.Config.MaxMessage = 100
		simtest.WantEcho(t, w.Client(t, "right", "left:1"), echo, strings.Repeat("x", 7*kib))
	})
}

// NewSystem and Window cannot return an error, so they replace a value that makes no sense.
func TestBadSettingsAreReplaced(t *testing.T) {
	simtest.InBubble(t, func(t *testing.T) {
		system := casty.NewSystem(casty.Config{Name: "a/b", Heartbeat: -1, Mailbox: -1, MaxMessage: -1})
		defer system.Close()
		simtest.WantStream(t, system, system, 100, casty.Window(-1))
		simtest.WantStream(t, system, system, 100, casty.Window(0))
	})
}

func TestAddressWithoutAPortGetsThatOfTheListener(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Config.Address = "public:"
		simtest.WantEqual(t, w.Node(t, "left").Address(), "public:1")
	})
}

func TestStartNodeFailsIfItsPortIsTaken(t *testing.T) {
	taken := must(net.Listen("tcp", "127.0.0.1:0"))
	defer taken.Close()
	_, err := casty.StartNode(casty.Config{Address: taken.Addr().String()})
	simtest.WantError(t, err, nil, "listen tcp "+taken.Addr().String())
}
