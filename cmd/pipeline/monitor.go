package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"casty"
)

// A monitor is an actor that consumes the alerts of every client that sends it a ref.
type monitor struct {
	node    *casty.System
	handle  func(Alert)
	clients clients
}

// run is the monitor's behavior. A loop over a stream blocks, so each one gets its own goroutine.
func (m *monitor) run(self *casty.Actor[MonitorMsg]) {
	for msg := range self.Messages() {
		m.clients.start(func() error { return m.consume(self.Context(), msg.Alerts) })
	}
}

// consume receives a client's alerts, over the connection that the client has opened. Clients send
// their refs repeatedly, but each gets only one consumer, because Spawn refuses a name that is in use.
func (m *monitor) consume(ctx context.Context, alerts AlertsRef) error {
	behavior := casty.StreamConsumer(alerts, casty.KeepOpen(), casty.PeerTimeout(10*time.Second))
	consumer, err := casty.Spawn(m.node, "alerts-"+alerts.Address().Host, behavior)
	if err != nil {
		return err
	}
	source, err := casty.GetSource(ctx, m.node, consumer)
	if err != nil {
		return err
	}
	for alert, err := range source.All(ctx) {
		if err != nil {
			return err
		}
		m.handle(alert)
	}
	return nil
}

// ---- The rest of this file only decides when the monitor's node may exit.

func newMonitor(node *casty.System, handle func(Alert)) *monitor {
	return &monitor{node: node, handle: handle, clients: clients{changed: make(chan struct{}, 1)}}
}

// clients counts the clients that are sending alerts to a monitor.
type clients struct {
	changed chan struct{} // wakes wait

	mu      sync.Mutex // guards the fields below
	sending int
	noMore  bool // no further client is expected
}

// start calls consume in a new goroutine, and counts its client until it returns. A client that completes
// its alerts is the last one, whereas a client that fails or dies leaves work for another.
func (c *clients) start(consume func() error) {
	c.update(func() { c.sending++ })
	go func() {
		err := consume()
		if err == nil || errors.Is(err, casty.ErrAlreadySubscribed) { // then another monitor has the alerts
			c.expectNoMore()
		}
		c.update(func() { c.sending-- })
	}()
}

func (c *clients) expectNoMore() { c.update(func() { c.noMore = true }) }

func (c *clients) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// wait waits until no client is sending, and no further one is expected.
func (c *clients) wait(ctx context.Context) error {
	for !c.allDone() {
		select {
		case <-c.changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (c *clients) allDone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sending == 0 && c.noMore
}
