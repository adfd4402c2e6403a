package main

// Step 1: actors, and a producer that pushes.
//
// A producer makes letters quickly, and a consumer uses them slowly. They may run on different machines, so they
// cannot share a channel. Instead, each is an actor: a goroutine that others reach by sending messages to its mailbox.
// The simplest producer pushes: it sends each letter as soon as it has it.

import (
	"context"
	"sync"
)

const (
	alphabet    = "abcdefghijklmnopqrstuvwxyz"
	mailboxSize = 8
)

// A ref is the address of an actor: the host that it runs on, and its name there.
type ref struct{ Host, Name string }

type actor struct {
	*system
	ref     ref
	mailbox chan any
}

// A system is a set of actors, usually all those of a process.
type system struct {
	host    string
	tell    func(to ref, msg any) // sends a message, and never waits
	actors  sync.Map              // by name
	ctx     context.Context       // is cancelled when the actors should stop
	stop    context.CancelFunc
	running sync.WaitGroup
}

func newSystem(host string) *system {
	s := &system{host: host}
	s.tell = s.deliver // there is no network yet
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// spawn starts an actor, which runs until its behavior returns.
func (s *system) spawn(name string, behavior func(self *actor)) ref {
	self := &actor{s, ref{s.host, name}, make(chan any, mailboxSize)}
	s.actors.Store(name, self)
	s.running.Go(func() {
		behavior(self)
		traceStop(self) // with -trace, prints that the actor has stopped, unless its system is closing
	})
	return self.ref
}

// deliver puts a message into a mailbox. A message to a full mailbox is lost. If the
// sender waited instead, two actors could wait for each other forever. And a mailbox without a limit would fill memory.
func (s *system) deliver(to ref, msg any) {
	if receiver, ok := s.actors.Load(to.Name); ok {
		traceArrival(to, msg) // prints it, if you run the step with -trace
		select {
		case receiver.(*actor).mailbox <- msg:
		default:
			traceOverflow(msg)
		}
	}
}

// close asks the actors to stop, and waits for them.
func (s *system) close() {
	s.stop()
	s.running.Wait()
}

func step1() (got string, asExpected bool) {
	s := newSystem("here")
	defer s.close()
	pushed := make(chan struct{})
	consumer := s.spawn("consumer", func(self *actor) {
		<-pushed // this consumer is so slow that the producer has finished before it begins
		for len(self.mailbox) > 0 {
			msg := <-self.mailbox
			got += string(msg.(rune))
		}
	})
	s.spawn("producer", func(self *actor) {
		for _, letter := range alphabet {
			self.tell(consumer, letter)
		}
		close(pushed)
	})
	s.running.Wait() // both actors stop by themselves, and the trace shows that only before close
	return got, len(got) < len(alphabet)
}

// In the package: [Spawn], [ActorRef.Tell] and [ActorRef.tryTell].
