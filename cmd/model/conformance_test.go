package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simtest"
)

// These tests run the real producer and the real consumer beside those of the model. Both are told the same, at
// random, and have to say the same. The test plays the other end of the stream.
//
// A StreamElement with several elements counts as one for each, and a StreamFailed as a StreamCompleted. The
// element at position p is p+100.

const heartbeat = time.Second

type (
	toProducer = casty.StreamProducerMsg[int]
	toConsumer = casty.StreamConsumerMsg[int]
)

// A walk is a random sequence of events.
type walk struct {
	*testing.T
	*rand.Rand
	system *casty.System
}

func everyWalk(t *testing.T, do func(w *walk)) {
	walks := uint64(500)
	if testing.Short() {
		walks = 100
	}
	for seed := range walks {
		simtest.InBubble(t, func(t *testing.T) {
			w := &walk{T: t, Rand: rand.New(rand.NewPCG(seed, 0))}
			end, window, ackLate, bug = w.upTo(5), 1+w.upTo(4), w.IntN(2) == 0, ""
			keepOpen = ackLate && w.IntN(2) == 0
			w.system = casty.NewSystem(casty.Config{Heartbeat: heartbeat, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
			defer w.system.Close()
			w.Logf("seed %d: %d elements, window %d, AckLate %v, KeepOpen %v", seed, end, window, ackLate, keepOpen)
			do(w)
		})
		if t.Failed() {
			return
		}
	}
}

func (w *walk) upTo(last position) position { return position(w.IntN(int(last) + 1)) }

// A fake is an actor that the test plays.
type fake[M any] struct {
	ref   casty.ActorRef[M]
	heard chan M
	gone  bool
}

func play[M any](w *walk, name string) *fake[M] {
	f := &fake[M]{heard: make(chan M, 100)}
	f.ref, _ = casty.Spawn(w.system, name, func(self *casty.Actor[M]) {
		for m := range self.Messages() {
			f.heard <- m
		}
	})
	return f
}

func (f *fake[M]) stop(w *walk) {
	w.Logf("%s stops", f.ref.Address().Name)
	casty.Stop(w.system, f.ref)
	f.gone = true
}

// ---- The real producer

type producerWalk struct {
	*walk
	model     producer
	beats     int // since the consumer has said anything
	want      [2][]message
	ref       casty.ActorRef[toProducer]
	sink      *casty.SinkRef[int]
	closed    chan error // what Complete or Fail returns
	consumers [2]*fake[toConsumer]
}

func TestProducerFollowsTheRules(t *testing.T) {
	everyWalk(t, func(base *walk) {
		w := &producerWalk{walk: base, model: producer{consumer: nobody, waiting: nobody}, closed: make(chan error, 1)}
		w.ref, _ = casty.Spawn(w.system, "producer", casty.StreamProducer[int](int(end)))
		w.sink, _ = casty.GetSink(w.Context(), w.system, w.ref)
		w.consumers = [2]*fake[toConsumer]{play[toConsumer](base, "A"), play[toConsumer](base, "B")}
		for range 60 {
			w.step()
			w.compare()
			if w.model.stopped != open {
				w.checkEnd()
				return
			}
		}
	})
}

func (w *producerWalk) step() {
	x := name(w.IntN(2))
	switch n := w.IntN(40); {
	case n < 8 && !w.model.completed:
		w.put()
	case n < 14:
		w.Logf("a heartbeat passes")
		time.Sleep(heartbeat)
		w.beats++
		w.model.silent = w.beats >= 4
		w.model.heartbeat()
	case w.consumers[x].gone:
	case n == 14:
		w.consumers[x].stop(w.walk)
	case n == 15:
		w.tell(x, say(StreamCancel), casty.StreamCancel[int]{Consumer: w.consumers[x].ref})
	case n == 16:
		received := w.upTo(w.model.sent)
		w.tell(x, say(Unsubscribe, received), casty.Unsubscribe[int]{Consumer: w.consumers[x].ref, Received: uint64(received)})
	case n == 17 && w.model.endSent:
		w.tell(x, say(StreamFinished), casty.StreamFinished[int]{Consumer: w.consumers[x].ref})
	case n < 24:
		from := w.upTo(w.model.sent) * w.upTo(1)
		w.tell(x, say(Subscribe, from), casty.Subscribe[int]{Consumer: w.consumers[x].ref, From: uint64(from)})
	default:
		received, demand := w.upTo(w.model.sent), w.upTo(end)
		w.tell(x, say(StreamDemand, received, demand),
			casty.StreamDemand[int]{Consumer: w.consumers[x].ref, Received: uint64(received), Demand: uint64(demand)})
	}
}

// put puts the next element, or ends the stream.
func (w *producerWalk) put() {
	if w.model.put < end {
		w.Logf("the program puts %d", w.model.put)
		w.sink.Put(w.Context(), int(w.model.put)+100)
		w.model.put++
	} else {
		w.Logf("the program ends the stream")
		w.model.completed = true
		if w.IntN(4) == 0 {
			go func() { w.closed <- w.sink.Fail(context.Background(), errors.New("a cause")) }()
		} else {
			go func() { w.closed <- w.sink.Complete(context.Background()) }()
		}
	}
	w.model.take()
}

func (w *producerWalk) tell(x name, m message, real toProducer) {
	w.Logf("%v says %v", x, m)
	w.ref.Tell(w.system, real)
	w.model.receive(x, m)
	if x == w.model.consumer {
		w.beats = 0
	}
}

// compare lets both producers send what they can, and compares what they have said.
func (w *producerWalk) compare() {
	synctest.Wait()
	p := &w.model
	for x, m := range p.replies {
		if m != nothing && w.consumers[x].gone {
			p.noteFailure(name(x)) // the message comes back
		} else if m != nothing {
			w.want[x] = append(w.want[x], m)
		}
		p.replies[x] = nothing
	}
	for p.stopped == open && p.consumer != nobody {
		m := p.next()
		if m == nothing {
			break
		}
		w.want[p.consumer] = append(w.want[p.consumer], m)
		if w.consumers[p.consumer].gone {
			p.noteFailure(p.consumer)
		}
	}
	for x, c := range w.consumers {
		var said []message
		for len(c.heard) > 0 {
			said = append(said, w.parse(<-c.heard)...)
		}
		if !c.gone && !slices.Equal(said, w.want[x]) {
			w.Fatalf("the producer says %v to %v, but the model says %v", said, name(x), w.want[x])
		}
		w.want[x] = nil
	}
}

// parse returns what the model has for a message from the real producer.
func (w *producerWalk) parse(m toConsumer) (parsed []message) {
	switch m := m.(type) {
	case casty.Subscribed[int]:
		return []message{say(Subscribed, position(m.Seq))}
	case casty.StreamCompleted[int]:
		return []message{say(StreamCompleted, position(m.Seq))}
	case casty.StreamFailed[int]:
		return []message{say(StreamCompleted, position(m.Seq))}
	case casty.StreamElement[int]:
		for i, element := range m.Elements {
			if element != int(m.Seq)+i+100 {
				w.Fatalf("%v", m)
			}
			parsed = append(parsed, say(StreamElement, position(m.Seq)+position(i), 1))
		}
		if len(parsed) == 0 {
			return []message{say(StreamElement, position(m.Seq), 0)}
		}
		return parsed
	}
	if _, ok := m.(casty.StreamClosed[int]); ok {
		return []message{say(StreamClosed)}
	}
	return []message{say(StreamRefused)}
}

// checkEnd checks that the program learns how the stream has ended.
func (w *producerWalk) checkEnd() {
	err := errors.New("nothing")
	if !w.model.completed {
		err = w.sink.Put(w.Context(), 0)
	} else if len(w.closed) > 0 {
		err = <-w.closed
	}
	if want := map[outcome]error{completed: nil, cancelled: casty.ErrCancelled}[w.model.stopped]; !errors.Is(err, want) {
		w.Fatalf("the sink says %v, want %v", err, want)
	}
}

// ---- The real consumer

type consumerWalk struct {
	*walk
	model    consumer
	ref      casty.ActorRef[toConsumer]
	producer *fake[toProducer]

	handed  []int         // to the loop
	proceed chan struct{} // lets the loop finish with an element
	ended   chan error    // why the loop has ended
	leave   context.CancelFunc
}

func TestConsumerFollowsTheRules(t *testing.T) {
	everyWalk(t, func(base *walk) {
		w := &consumerWalk{walk: base, producer: play[toProducer](base, "producer"), proceed: make(chan struct{}), ended: make(chan error, 1)}
		options := []casty.StreamOption{casty.Window(int(window)), casty.PeerTimeout(time.Hour)}
		if keepOpen {
			options = append(options, casty.KeepOpen())
		} else if ackLate {
			options = append(options, casty.AckLate())
		}
		w.ref, _ = casty.Spawn(w.system, "consumer", casty.StreamConsumer(w.producer.ref, options...))
		source, _ := casty.GetSource(w.Context(), w.system, w.ref)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		w.leave = cancel
		go w.loop(ctx, source)
		w.model.phase = running
		w.model.report()
		w.compare()
		for range 60 {
			w.step()
			w.compare()
			if w.model.phase != running {
				w.checkEnd()
				return
			}
		}
	})
}

func (w *consumerWalk) loop(ctx context.Context, source *casty.SourceRef[int]) {
	var last error
	for element, err := range source.All(ctx) {
		if last = err; err != nil {
			break
		}
		w.handed = append(w.handed, element-100)
		select {
		case <-w.proceed:
			continue
		case <-ctx.Done():
		}
		break
	}
	w.ended <- last
}

func (w *consumerWalk) step() {
	c := &w.model
	switch n := w.IntN(40); {
	case n < 6:
		w.Logf("a heartbeat passes")
		time.Sleep(heartbeat)
		c.heartbeat()
	case n < 18 && !c.left && c.consumed < c.received:
		w.Logf("the loop finishes with one")
		w.proceed <- struct{}{}
		c.consume()
	case n == 18 && !c.left && !c.hasConsumedAll():
		w.Logf("the loop ends early")
		w.leave()
		c.leave()
	case n == 19 && !w.producer.gone:
		w.producer.stop(w.walk)
	case n == 20:
		w.tell(casty.StreamRefused[int]{Reason: casty.ErrAlreadySubscribed.Error()}, say(StreamRefused))
	case n == 21 && c.ended:
		w.tell(casty.StreamClosed[int]{}, say(StreamClosed))
	case n < 25:
		seq := w.upTo(max(c.received, w.upTo(end)))
		w.tell(casty.Subscribed[int]{Seq: uint64(seq)}, say(Subscribed, seq))
	case n < 28:
		w.tell(casty.StreamCompleted[int]{Seq: uint64(end)}, say(StreamCompleted, end))
	default:
		seq := w.upTo(min(c.received+1, end))
		run := casty.StreamElement[int]{Seq: uint64(seq)}
		same := []message{say(StreamElement, seq, 0)}
		for p := seq; p < min(c.demand(), end) && w.IntN(4) > 0; p++ {
			run.Elements = append(run.Elements, int(p)+100)
			same = append(same, say(StreamElement, p, 1))
		}
		w.tell(run, same...)
	}
}

// tell sends a message to the real consumer, and what is the same to the model's.
func (w *consumerWalk) tell(real toConsumer, same ...message) {
	w.Logf("the producer says %v", same)
	w.ref.Tell(w.system, real)
	for _, m := range same {
		w.model.receive(m)
	}
}

// compare compares what both consumers have said. Of several reports in a row, only the last one counts.
func (w *consumerWalk) compare() {
	synctest.Wait()
	want, said := w.model.said, message(nothing)
	if w.model.said = nothing; want != nothing && w.producer.gone {
		w.model.handleFailure() // the message comes back
		want = nothing
	}
	for len(w.producer.heard) > 0 {
		switch m := (<-w.producer.heard).(type) {
		case casty.Subscribe[int]:
			said = say(Subscribe, position(m.From))
		case casty.StreamDemand[int]:
			said = say(StreamDemand, position(m.Received), position(min(m.Demand, uint64(max(end, 1)))))
		case casty.StreamFinished[int]:
			said = say(StreamFinished)
		case casty.StreamCancel[int]:
			said = say(StreamCancel)
		case casty.Unsubscribe[int]:
			said = say(Unsubscribe, position(m.Received))
		}
	}
	if said != want {
		w.Fatalf("the consumer says %v, but the model says %v", said, want)
	}
}

// checkEnd checks that the loop is handed everything that has arrived, and learns how the stream has ended.
func (w *consumerWalk) checkEnd() {
	close(w.proceed)
	synctest.Wait()
	if len(w.ended) == 0 {
		w.Fatalf("the loop goes on")
	}
	err, c := <-w.ended, &w.model
	for i, p := range w.handed {
		if p != w.handed[0]+i {
			w.Fatalf("the loop is handed %v", w.handed)
		}
	}
	if c.left {
		return
	}
	replaced := errors.Is(err, casty.ErrCannotResume) && !errors.Is(err, casty.ErrStopped)
	if keepOpen && (replaced || errors.Is(err, casty.ErrAlreadySubscribed)) { // the rest belongs to another consumer
		if last := len(w.handed) - 1; last >= 0 && w.handed[last] > int(c.consumed) {
			w.Fatalf("the loop is handed %v, but was refused at %d", w.handed, c.consumed)
		}
		return
	}
	if (err == nil) != c.ended {
		w.Fatalf("the loop ends with %v", err)
	}
	if last := len(w.handed) - 1; last >= 0 && w.handed[last] != int(c.received)-1 {
		w.Fatalf("the loop is handed %v, but everything before %d has arrived", w.handed, c.received)
	}
}
