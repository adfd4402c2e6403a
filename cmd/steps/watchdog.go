package main

import (
	"iter"
	"sync/atomic"
)

// A watchdog notices when the stream of step 2 is stuck. You can skip it: the package has nothing like it.
//
// The two actors of that step only react to messages. So when both wait, and both mailboxes are empty, nothing will
// ever happen again. A timeout could only guess that, and would guess wrong on a busy machine.
type watchdog struct {
	busy    atomic.Int32 // the actors that do not wait for a message, plus the messages in their mailboxes
	onStuck func()
}

func newWatchdog(onStuck func()) *watchdog {
	w := &watchdog{onStuck: onStuck}
	w.busy.Store(2) // both actors are about to start
	return w
}

// tellIn returns a tell function that delivers messages in s, and counts them.
func (w *watchdog) tellIn(s *system) func(ref, any) {
	return func(to ref, msg any) {
		w.busy.Add(1)
		if !s.deliver(to, msg) {
			w.busy.Add(-1)
		}
	}
}

// messages yields an actor's messages as they arrive, until its system is stopped.
func (w *watchdog) messages(self *actor) iter.Seq[any] {
	return func(yield func(any) bool) {
		for {
			if w.busy.Add(-1) == 0 {
				w.onStuck()
			}
			select {
			case msg := <-self.mailbox: // one message less, but one more actor at work
				if !yield(msg) {
					return
				}
			case <-self.ctx.Done():
				return
			}
		}
	}
}
