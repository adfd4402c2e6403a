package simtest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"casty"
	"casty/cmd/simnet"
)

// RunScenario runs a stream under the random faults that a seed determines, and checks the promises in promises.go.
func RunScenario(t *testing.T, seed uint64) {
	s := newScenario(seed)
	t.Logf("%+v", s)
	InBubble(t, func(t *testing.T) {
		r := run{T: t, scenario: s, World: NewWorld(seed), finished: make(chan bool)}
		r.run()
	})
}

// A run is one run of a scenario.
type run struct {
	*testing.T
	scenario
	*World
	at       *casty.System // where the producer runs
	producer ProducerRef[element]
	sink     *casty.SinkRef[element]
	put      int       // how many elements the sink has accepted
	putErr   error     // the last error of the sink
	finished chan bool // is closed when the producer has stopped

	stopBusy context.CancelFunc // ends the busy streams

	consumers []*casty.System // where they run, one after another
	readings  []*reading
	reading   sync.WaitGroup

	mu       sync.Mutex               // guards the maps, which record what the two ends send each other
	demanded map[casty.Address]uint64 // the highest Demand of each consumer
	told     map[casty.Address]uint64 // the position after everything that a consumer has been sent
	ended    map[casty.Address]uint64 // how many elements a consumer has been told that there are
}

// A reading is what one consumer's loop has seen.
type reading struct {
	values   []int
	finished int // how many of the values belong to iterations that have run to their end
	broke    bool
	err      error // of the last iteration
}

// errCause looks like one of the package's errors, but must not become it.
var errCause = errors.New(casty.ErrAlreadySubscribed.Error() + ": the sensor is broken")

func (r *run) run() {
	r.Set(r.Conditions)
	r.demanded, r.told, r.ended = map[casty.Address]uint64{}, map[casty.Address]uint64{}, map[casty.Address]uint64{}
	r.Config.Logger, r.Config.Mailbox, r.Config.MaxMessage = slog.New(Tap(r.record)), r.Mailbox, maxMessage
	first := r.start()
	there, back := Spawn(r.T, first, "there", Echo[int]), Spawn(r.T, r.at, "back", Echo[int])
	var busy context.Context
	busy, r.stopBusy = context.WithCancel(r.Context())
	over := make(chan bool)
	go func() {
		var users sync.WaitGroup
		users.Go(r.produce)
		users.Go(func() { <-r.producer.Watch(context.Background(), r.at); close(r.finished) })
		users.Go(func() { r.consume(first) })
		users.Go(func() { r.ask(r.at, there) })
		users.Go(func() { r.ask(first, back) })
		users.Go(func() { r.fillConnection(busy, first) })
		users.Wait()
		r.reading.Wait()
		close(over)
	}()
	r.breakNetwork()
	r.ends(over)
	for _, check := range []func(){r.inOrder, r.nothingLost, r.nothingTwice, r.cleanEnd, r.sameEnd, r.servedWell, r.listed} {
		check()
	}
	if r.Failed() {
		for turn, seen := range r.readings {
			r.Logf("consumer %d: %v, broke: %v, error: %v", turn, seen.values, seen.broke, seen.err)
		}
		r.Logf("%d elements were put; the sink says %v", r.put, r.putErr)
	}
}

// start starts the producer, and the system of the first consumer.
func (r *run) start() (first *casty.System) {
	if r.Producer == "client" { // which needs a node to connect to
		first = r.system("node", 1)
		r.at = r.system("client", 0)
	} else {
		r.at = r.system("node", 0)
		first = r.system(r.Consumer, 1)
	}
	r.sink, r.producer = NewSink[element](r.T, r.at, r.Buffer)
	return first
}

// system starts a system, or returns the producer's. All nodes are seeds.
func (r *run) system(kind string, n int) *casty.System {
	var seeds []string
	for node := range r.Deaths + 2 {
		seeds = append(seeds, fmt.Sprintf("node%d:1", node))
	}
	switch kind {
	case "same":
		return r.at
	case "client":
		return r.Client(r.T, fmt.Sprint("client", n), seeds...)
	}
	return NodeWithLandmark(r.T, r.World, fmt.Sprint("node", n), seeds...)
}

// breakNetwork breaks the network in one way after another, each time after a number of segments, or
// after a while if few are sent.
func (r *run) breakNetwork() {
	random := rand.New(rand.NewPCG(r.Seed, 1))
	for range r.Faults {
		segments, quiet := 1+random.IntN(pick(random, 4, 20, 100)), atMost(random, 20*time.Second)
		lasts := atMost(random, pick(random, 100*time.Millisecond, 4*time.Second, 12*time.Second))
		broken := make(chan func(), 1)
		strike := sync.OnceFunc(func() { broken <- r.strike(random) })
		r.After(segments, strike)
		time.AfterFunc(quiet, strike)
		repair := <-broken
		time.Sleep(lasts)
		repair()
	}
}

// strike breaks the connections between two hosts, or makes the network slow. It returns a function that
// repairs what can be repaired.
func (r *run) strike(random *rand.Rand) (repair func()) {
	there := pick(random, append(r.Routes(), simnet.Route{})...)
	back := there.Back()
	block := func(err error) { r.Block(there, err); r.Block(back, err) }
	slow := r.Conditions
	slow.Latency = atMost(random, 3*time.Second)
	pick(random,
		func() { r.Cut(there) },
		func() { block(syscall.ECONNREFUSED); r.Cut(there) },
		func() { block(simnet.ErrNoAnswer); r.Cut(there) },
		func() { block(simnet.ErrNoAnswer); r.Stall(there); r.Stall(back) }, // data on its way arrives in the end
		func() { r.Lose(there); r.Lose(back) },                              // neither end is told
		func() { r.Lose(there) },
		func() { r.Stall(there) },
		func() { r.Stall(there); r.Reset(back) }, // only one end is told, and the other may get old data later
		func() { r.Set(slow) },
	)()
	return func() {
		block(nil)
		r.Resume(there)
		r.Resume(back)
		r.Set(r.Conditions)
	}
}

// kill ends a system. If it crashes, nobody is told.
func (r *run) kill(system *casty.System, death string) {
	r.stopBusy()
	if death == "crash" {
		r.Disconnect(r.Systems()[system])
	}
	r.Close(r.T, system)
}

// produce is the producer's user.
func (r *run) produce() {
	random := rand.New(rand.NewPCG(r.Seed, 2))
	elements := r.Elements
	if r.Ending == "producer dies" {
		elements = r.At
	}
	for ; r.put < elements; r.put++ {
		r.pause(random)
		if r.putErr = r.sink.Put(r.Context(), r.element(r.put)); r.putErr != nil {
			return
		}
	}
	switch {
	case r.Ending == "fail":
		r.putErr = r.sink.Fail(r.Context(), errCause)
		return
	case r.Ending != "producer dies":
	case r.Death == "close" || r.Death == "crash":
		r.kill(r.at, r.Death)
	default:
		casty.Stop(r.at, r.producer)
	}
	r.putErr = r.sink.Complete(r.Context())
}

// consume starts consumers, one after another, until the producer has stopped.
func (r *run) consume(system *casty.System) {
	for turn := 0; ; turn++ {
		next := make(chan time.Duration, 2) // gets the time until the next consumer starts
		seen := &reading{}
		r.consumers, r.readings = append(r.consumers, system), append(r.readings, seen)
		r.reading.Go(func() {
			r.read(system, turn, seen, next)
			next <- 3 * time.Second
		})
		pause := <-next
		select {
		case <-r.finished:
			return
		case <-time.After(pause):
		}
		switch {
		case pause > 0 || r.Death == "stop": // the system lives
		case r.Return && r.Death == "cut off" && turn > 0:
			system = r.consumers[turn-1]
		default:
			system = r.system(r.Consumer, turn+2)
		}
	}
}

// read is one consumer and its loop.
func (r *run) read(system *casty.System, turn int, seen *reading, next chan<- time.Duration) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	consumer, err := casty.Spawn(system, fmt.Sprint("reader", turn), casty.StreamConsumer(r.producer, r.options()...))
	var source *casty.SourceRef[element]
	if err == nil {
		source, err = casty.GetSource(ctx, system, consumer)
	}
	if seen.err = err; err != nil {
		return
	}
	defer func() {
		if p := recover(); p != nil && p != errLoop {
			panic(p)
		}
	}()
	random, stays := rand.New(rand.NewPCG(r.Seed, uint64(10+turn))), true
	for batch, err := range r.loop(ctx, source) {
		if err != nil {
			seen.err = err
			return
		}
		r.fitsWindow(batch)
		for _, e := range batch {
			seen.values = append(seen.values, e.N)
			r.pause(random)
			if !stays || e.N+1 < r.At*(turn+1) || r.staysOpen() && turn >= r.Deaths {
				continue
			}
			stays = false
			switch {
			case r.Ending == "break":
				if seen.broke = true; r.Panics {
					panic(errLoop)
				}
				return
			case r.Ending == "ctx":
				cancel()
			case r.Ending == "consumer dies" && turn < r.Deaths:
				r.die(system, consumer, random, next)
			}
		}
		seen.finished = len(seen.values)
	}
}

var errLoop = errors.New("the loop panics")

func (r *run) options() []casty.StreamOption {
	options := []casty.StreamOption{casty.PeerTimeout(r.PeerTimeout)}
	if r.Window > 0 {
		options = append(options, casty.Window(r.Window))
	}
	if r.AckLate {
		options = append(options, casty.AckLate())
	}
	if r.KeepOpen {
		options = append(options, casty.KeepOpen())
	}
	return options
}

// loop returns the source's Batches, or its All with each element as a batch.
func (r *run) loop(ctx context.Context, source *casty.SourceRef[element]) iter.Seq2[[]element, error] {
	if r.Batches {
		return source.Batches(ctx)
	}
	return func(yield func([]element, error) bool) {
		source.All(ctx)(func(e element, err error) bool { return yield([]element{e}, err) })
	}
}

// die ends a consumer, or cuts it off for a while, and lets the next one start.
func (r *run) die(system *casty.System, consumer ConsumerRef[element], random *rand.Rand, next chan<- time.Duration) {
	if r.Death == "stop" { // wait, as it may still report, which would keep its successor out
		casty.Stop(system, consumer)
		<-consumer.Watch(r.Context(), system)
	}
	next <- 0
	switch r.Death {
	case "cut off":
		reconnect := r.Disconnect(r.Systems()[system])
		time.Sleep(atMost(random, 10*time.Second))
		reconnect()
	case "close", "crash":
		r.kill(system, r.Death)
	}
}

// ask asks again and again. An Ask that does not end keeps the run from ending.
func (r *run) ask(from *casty.System, ref casty.ActorRef[Question[int]]) {
	for {
		Ask(r.Context(), from, ref, 1)
		select {
		case <-r.finished:
			return
		case <-time.After(time.Second / 2):
		}
	}
}

func (r *run) pause(random *rand.Rand) {
	if r.Pause > 0 && random.IntN(8) == 0 {
		time.Sleep(atMost(random, r.Pause))
	}
}
