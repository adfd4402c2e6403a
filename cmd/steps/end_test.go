package main

// This file checks an attempt at exercise 6 of README.md. It does not give the answer away.

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

const (
	shortBreak = 3    // heartbeats; both ends must still stop
	stopWithin = 500  // heartbeats
	longBreak  = 1000 // heartbeats; longer than stopWithin, so an end that stops by a timeout alone stops too early
)

// TestAgreeOnTheEnd runs the stream without a loss. Then it runs it again for each message that was sent, and loses
// that message: first by itself, and then with all others that are sent during a break of the connection.
func TestAgreeOnTheEnd(t *testing.T) {
	skipUnlessNamed(t)
	check := func(l loss) *trial {
		r := runTrial(t, l)
		if r.problem != "" {
			fmt.Fprintf(t.Output(), "When %v,\n%s.\n\n", l, r.problem)
			fmt.Fprintf(t.Output(), "The last events, with repeats counted where they first happened:\n%s", r.lastEvents())
			t.FailNow()
		}
		return r
	}
	sent := check(loss{}).sent
	for _, heartbeats := range []int{0, shortBreak, longBreak} {
		for _, m := range sent {
			check(loss{m, heartbeats})
		}
	}
}

// A message identifies something that was sent, in a way that stays the same from one run to the next.
type message struct {
	from, text string
	repeats    int // how often the same has been sent before
}

// A loss is a message that gets lost, together with all others that are sent within some heartbeats.
type loss struct {
	message
	heartbeats int
}

func (l loss) String() string {
	what := fmt.Sprintf("the %s's %s", l.from, l.text)
	if l.repeats > 0 {
		what = fmt.Sprintf("repeat %d of %s", l.repeats, what)
	}
	switch {
	case l == loss{}:
		return "nothing is lost"
	case l.heartbeats == 0:
		return what + " is lost"
	default:
		return fmt.Sprintf("the connection breaks for %d heartbeats, beginning with %s", l.heartbeats, what)
	}
}

// A trial is one run of the stream.
type trial struct {
	loss    loss
	problem string // what went wrong, if anything

	mu          sync.Mutex // guards the fields below
	brokenUntil time.Time
	sent        []message
	timesSent   map[message]int // the keys have no repeats
	events      []string        // each only once, in the order in which they first happened
	timesSeen   map[string]int  // by event
}

func runTrial(t *testing.T, l loss) (r *trial) {
	r = &trial{loss: l, timesSent: map[message]int{}, timesSeen: map[string]int{}}
	// An attempt may be waiting somewhere without looking at ctx. Then synctest panics, as a goroutine is left behind,
	// but the trial's own account of the problem is more helpful.
	defer func() {
		if p := recover(); p != nil && r.problem == "" {
			r.problem = "a goroutine is left behind, which does not stop when self.ctx is cancelled"
		}
	}()
	simulate(t, func(*testing.T) {
		left, right := newSystem("producer"), newSystem("consumer")
		left.tell, right.tell = r.connect(left, right), r.connect(right, left)
		r.problem = r.stream(left, right)
		left.stop()
		right.stop()
		time.Sleep(stopWithin * heartbeat) // lets the goroutines return; close would wait forever for one that does not
	})
	return r
}

// stream runs both ends, and returns what is wrong with the result.
func (r *trial) stream(left, right *system) (problem string) {
	sink, source := putAlphabet(left), make(chan rune)
	producer, producerStopped := r.spawn(left, func(self *actor) { produce(self, sink) })
	_, consumerStopped := r.spawn(right, func(self *actor) { consume(self, producer, source) })

	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(r.loss.heartbeats+stopWithin)*heartbeat)
	defer cancel()
	got, closed := readUntil(ctx, source)
	switch {
	case got != alphabet:
		return fmt.Sprintf("the source yields %q instead of the alphabet", got)
	case !closed:
		return "every letter arrives, but the source is not closed"
	case r.loss.heartbeats == longBreak: // no protocol can promise more; the exercise's answer says why
		return ""
	}
	const willNotStop = "every letter arrives, but %s will not stop within %d heartbeats"
	producerRuns, consumerRuns := !isClosedInTime(ctx, producerStopped), !isClosedInTime(ctx, consumerStopped)
	switch {
	case producerRuns && consumerRuns:
		return fmt.Sprintf(willNotStop, "the producer and the consumer", stopWithin)
	case producerRuns:
		return fmt.Sprintf(willNotStop, "the producer", stopWithin)
	case consumerRuns:
		return fmt.Sprintf(willNotStop, "the consumer", stopWithin) +
			".\nThe producer has stopped, so no answer will ever come. But the consumer has everything, and may not need one"
	}
	return ""
}

// spawn starts the only actor of a system. The channel is closed when the actor has stopped by itself.
func (r *trial) spawn(s *system, behavior func(*actor)) (ref, <-chan struct{}) {
	stopped := make(chan struct{})
	return s.spawn(s.host, func(self *actor) {
		behavior(self)
		r.mu.Lock()
		defer r.mu.Unlock()
		if s.ctx.Err() == nil {
			r.record(s.host + " stops")
			close(stopped)
		}
	}), stopped
}

func readUntil(ctx context.Context, source <-chan rune) (got string, closed bool) {
	for {
		select {
		case letter, open := <-source:
			if !open {
				return got, true
			}
			got += string(letter)
			time.Sleep(moment)
		case <-ctx.Done():
			return got, false
		}
	}
}

func isClosedInTime(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
	case <-ctx.Done():
	}
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// connect returns a tell function that delivers messages in order, unless they are to be lost. Each takes a little
// time, or two ends that keep answering each other would bring simulated time to a halt.
func (r *trial) connect(from, to *system) func(ref, any) {
	outbox := make(chan envelope, 64)
	go func() {
		for {
			select {
			case e := <-outbox:
				time.Sleep(heartbeat / 100)
				to.deliver(e.To, e.Msg)
			case <-from.ctx.Done():
				return
			}
		}
	}()
	return func(receiver ref, msg any) {
		if r.carry(from.host, msg) {
			select {
			case outbox <- envelope{receiver, msg}:
			default:
			}
		}
	}
}

// carry records that a message is sent, and returns false if the network loses it.
func (r *trial) carry(from string, msg any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	first := message{from: from, text: describe(msg)}
	m := message{from, first.text, r.timesSent[first]}
	r.timesSent[first]++
	r.sent = append(r.sent, m)
	if m == r.loss.message {
		r.brokenUntil = time.Now().Add(time.Duration(r.loss.heartbeats) * heartbeat)
	}
	if m == r.loss.message || time.Now().Before(r.brokenUntil) {
		r.record(from + " sends " + m.text + ", which is lost")
		return false
	}
	r.record(from + " sends " + m.text)
	return true
}

// record adds an event to those that a failure shows. The caller holds mu.
func (r *trial) record(event string) {
	if r.timesSeen[event] == 0 {
		r.events = append(r.events, event)
	}
	r.timesSeen[event]++
}

func (r *trial) lastEvents() (text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, event := range r.events[max(0, len(r.events)-12):] {
		if n := r.timesSeen[event]; n > 1 {
			event += fmt.Sprintf(" (%d times in all)", n)
		}
		text += "  " + event + "\n"
	}
	return text
}
