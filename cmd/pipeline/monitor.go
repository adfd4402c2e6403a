package main

import (
	"context"
	"errors"
	"time"

	"casty"
)

// A monitor receives the alerts of every client that tells it about them.
type monitor struct {
	node    *casty.System
	receive func(Alert)
	done    chan struct{} // yields a value when a client has completed its alerts, and no other is sending any
}

// run is the behavior of the monitor's actor.
func (m *monitor) run(self *casty.Actor[MonitorMsg]) {
	sending, completed := 0, false // how many clients are sending alerts, and whether one has completed them
	ended := make(chan bool)
	for {
		done := m.done
		if sending > 0 || !completed {
			done = nil // select ignores nil channels
		}
		select {
		case msg := <-self.Mailbox():
			consumer, err := casty.Spawn(self, "alerts-"+msg.Alerts.Address().Host,
				casty.StreamConsumer(msg.Alerts, casty.KeepOpen(), casty.PeerTimeout(10*time.Second)))
			if err != nil {
				continue // this client's alerts are being received already, as it sends the message repeatedly
			}
			sending++
			go func() { // the loop over a stream blocks, and this actor has to read its mailbox
				all := m.receiveAll(self.Context(), consumer)
				select {
				case ended <- all:
				case <-self.Done():
				}
			}()
		case all := <-ended:
			sending--
			completed = completed || all
		case done <- struct{}{}:
		case <-self.Done():
			return
		}
	}
}

// receiveAll reports whether the client has completed its alerts, here or at another monitor.
func (m *monitor) receiveAll(ctx context.Context, consumer casty.ActorRef[casty.StreamConsumerMsg[Alert]]) bool {
	source, err := casty.GetSource(ctx, m.node, consumer)
	if err != nil {
		return false
	}
	for alert, err := range source.All(ctx) {
		if err != nil {
			return errors.Is(err, casty.ErrAlreadySubscribed)
		}
		m.receive(alert)
	}
	return true
}
