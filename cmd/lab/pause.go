package main

// The stream runs in real time, so a pause cannot stop its clock. Instead, it holds goroutines at a gate: an actor that
// is about to send a message, and the two loops that put and consume, before each element. A message that has been sent
// travels on. A step releases the goroutine that has been held longest, so the steps go round.
//
// Two more rules make single steps look like the stream at full speed:
//
//   - A heartbeat is not held if a step has just released a goroutine. An actor's next heartbeat becomes due while the
//     actor is held, so it would otherwise send one heartbeat after another, and seldom get to its mailbox.
//   - A consumer that is half as fast as the producer uses only every second turn, and hands the others on, until
//     Put waits or the stream is ended. Otherwise both loops would go at one speed, without back pressure.

import (
	"context"
	"time"
)

// pause begins or ends a pause. The caller holds r.mu.
func (r *run) pause() {
	if r.Paused = !r.Paused; r.Paused {
		r.gate = make(chan struct{})
	} else {
		close(r.gate)
	}
}

// step begins a pause if there is none, and releases one goroutine. The caller holds r.mu.
func (r *run) step() {
	if !r.Paused {
		r.pause()
	}
	r.release()
}

// release lets the goroutine that has been held longest go on. It returns false if none is held. The caller holds r.mu,
// and the run is paused.
func (r *run) release() bool {
	select {
	case r.gate <- struct{}{}:
		r.lastStep = time.Now()
		return true
	default:
		return false
	}
}

// hold returns at once, unless the run is paused. Then it calls held, and waits to be released.
func (r *run) hold(ctx context.Context, held func()) {
	var gate chan struct{}
	r.change(func() {
		if gate = r.gate; r.Paused {
			held()
		}
	})
	select {
	case <-gate:
	case <-ctx.Done():
	}
}

// holdMessage holds an actor that is about to send a message, and lists the message as held.
func (r *run) holdMessage(ctx context.Context, e event, isHeartbeat bool) {
	var justStepped bool
	r.change(func() { justStepped = time.Since(r.lastStep) < 100*time.Millisecond })
	if isHeartbeat && justStepped {
		return
	}
	e.What = "held"
	r.hold(ctx, func() { r.note(e) })
}

// holdLoop holds a loop that puts or consumes at this speed, until it gets a turn that it does not hand on.
func (r *run) holdLoop(ctx context.Context, perSecond *int) {
	for turn := 1; ; turn++ {
		r.hold(ctx, func() {})
		var handedOn bool
		r.change(func() {
			tooSoon := *perSecond*turn < r.Produce // never for the producer's own loop
			if r.Paused && tooSoon && !r.Blocked && !r.Ending && ctx.Err() == nil {
				handedOn = r.release()
			}
		})
		if !handedOn {
			return
		}
	}
}
