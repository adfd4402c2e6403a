package simtest

import (
	"math/rand/v2"
	"slices"
	"time"

	"casty/cmd/simnet"
)

// A scenario holds everything that is decided before a run. The network makes more random choices during
// the run, from the same seed.
type scenario struct {
	Seed       uint64
	Producer   string // where it runs: "node" or "client"
	Consumer   string // "node", "client", or "same" for the producer's system
	Elements   int
	Window     int
	Buffer     int
	AckLate    bool
	KeepOpen   bool
	Batches    bool          // the loops use Batches instead of All
	Pause      time.Duration // the longest that a user pauses now and then
	Conditions simnet.Conditions
	Mailbox    int // of each actor; small ones lose messages though the network works
	Faults     int // of the network

	PeerTimeout time.Duration
	Ending      string // one of endings or faults
	At          int    // the element at which a consumer leaves or dies, or which has a fault
	Death       string // how consumers or the producer die: one of deaths
	Deaths      int    // how many consumers die, or leave the stream open, each after as many elements more
	Panics      bool   // with the ending "break", the loop panics instead
	Return      bool   // consumers that were cut off come back and take the place from each other

	BusyStreams int // how many other streams fill the first consumer's connection, which is slow then
	BusyElement int // the size of their elements, in bytes
}

var (
	endings = []string{"complete", "complete", "fail", "break", "ctx", "consumer dies", "consumer dies", "producer dies"}
	faults  = []string{"encode", "panic in encode", "decode", "panic in decode", "too large"}
	deaths  = []string{"stop", "close", "crash", "cut off"}
)

const (
	maxMessage = 128 << 10        // in these scenarios
	patient    = 90 * time.Second // a PeerTimeout that outlasts every fault
)

func newScenario(seed uint64) scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	latency := pick(r, 0, 0, time.Millisecond, 20*time.Millisecond, 300*time.Millisecond)
	s := scenario{
		Seed:     seed,
		Producer: pick(r, "node", "node", "client"),
		Consumer: pick(r, "node", "client", "node", "client", "same"),
		Elements: r.IntN(pick(r, 5, 50, 300)),
		Window:   r.IntN(pick(r, 1, 4, 64)), // 0 is the default
		Buffer:   r.IntN(17),
		AckLate:  r.IntN(2) == 0,
		Pause:    pick(r, 0, 0, 5*time.Millisecond, time.Second),
		Conditions: simnet.Conditions{
			Latency: latency,
			Jitter:  latency,
			Segment: pick(r, 0, 0, 7, 300),
			Buffer:  pick(r, 3000, 64<<10),
			Rate:    pick(r, 0, 0, 10_000),
		},
		Mailbox:     pick(r, 0, 0, 0, 2, 4),
		Faults:      r.IntN(5),
		PeerTimeout: pick(r, patient, patient, patient, 5*time.Second),
		Ending:      pick(r, endings...),
		Death:       pick(r, deaths...),
		Deaths:      pick(r, 1, 1, 2, 2+r.IntN(4)),
		Return:      r.IntN(3) == 0,
	}
	if s.Producer == "client" { // which can reach only nodes
		s.Consumer = "node"
	}
	if latency > 100*time.Millisecond || s.Pause > 100*time.Millisecond {
		s.Elements = min(s.Elements, 30)
	}
	s.At = r.IntN(s.Elements + 1)
	if s.Consumer == "same" {
		s.Death = "stop"
	} else if r.IntN(6) == 0 {
		s.Ending, s.Elements = pick(r, faults...), s.Elements+1
	}
	s.KeepOpen, s.Batches, s.Panics = r.IntN(3) == 0, r.IntN(3) == 0, r.IntN(3) == 0
	if s.Consumer != "same" && s.Mailbox == 0 && r.IntN(4) == 0 {
		s.BusyStreams, s.BusyElement = 2+r.IntN(4), pick(r, 2<<10, 100<<10)
		s.Conditions.Rate, s.Conditions.Segment, s.Conditions.Buffer = pick(r, 50_000, 200_000), 8<<10, 64<<10
	}
	return s
}

func atMost(r *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(d)))
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (s *scenario) faulty() bool { return slices.Contains(faults, s.Ending) }

// staysOpen reports whether a loop that ends early leaves the rest to the next consumer.
func (s *scenario) staysOpen() bool {
	return s.KeepOpen || s.AckLate && s.Panics && s.Ending == "break"
}

// impatient reports whether PeerTimeout is shorter than the network may be down.
func (s *scenario) impatient() bool { return s.PeerTimeout < time.Minute }

type element struct {
	N       int
	Fault   Fault
	Ballast []byte
}

func (s *scenario) element(n int) element {
	switch {
	case n != s.At || !s.faulty():
		return element{N: n}
	case s.Ending == "too large":
		return element{N: n, Ballast: make([]byte, maxMessage)}
	}
	return element{N: n, Fault: Fault(s.Ending)}
}
