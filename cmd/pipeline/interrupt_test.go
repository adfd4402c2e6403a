package main

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"casty"
)

// These tests run the client in the test's own process, to interrupt it at an exact reading.

// startSensor starts a node whose sensor has 60 readings of temp.
func startSensor(t *testing.T) *casty.System {
	node, err := casty.StartNode(casty.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	go produce(t.Context(), node, "sensor-temp", 16, sensors[0].measure(t.Context(), 60, 0, 0))
	return node
}

// interruptAt returns a client's settings, and a context that ends while the client shows a certain reading.
func interruptAt(t *testing.T, seed string, seq int) (context.Context, clientConfig) {
	ctx, interrupt := context.WithCancel(t.Context())
	t.Cleanup(interrupt)
	return ctx, clientConfig{
		system: casty.Config{Seeds: []string{seed}}, sensors: 1, window: 256,
		start: time.Minute, lost: time.Minute, grace: time.Minute, out: &console{w: io.Discard},
		show: func(reading SensorReading) {
			if reading.Seq == seq {
				interrupt()
			}
		},
	}
}

// An interrupted client delivers the alerts for what it has shown, and the monitor goes on expecting another.
func TestInterruptedClientDeliversAlerts(t *testing.T) {
	t.Parallel()
	node := startSensor(t)
	var alerts []int
	m := newMonitor(node, func(alert Alert) { alerts = append(alerts, alert.Reading.Seq) })
	if _, err := casty.Spawn(node, "monitor", casty.Discoverable(MonitorKey, m.run)); err != nil {
		t.Fatal(err)
	}

	ctx, cfg := interruptAt(t, node.Address(), 3)
	show, other := cfg.show, cfg
	cfg.show = func(reading SensorReading) {
		if reading.Seq == 1 { // a client that is refused must not end the monitor's work either
			if streams, err := runClient(t.Context(), other); err != nil || !errors.Is(streams[0].err, casty.ErrAlreadySubscribed) {
				t.Errorf("the second client was not refused: %v", err)
			}
		}
		show(reading)
	}
	if _, err := runClient(ctx, cfg); err != nil {
		t.Fatal(err)
	}
	if !expectsMore(&m.clients) {
		t.Error("the monitor expects no further client")
	}
	if want := []int{2, 3}; !slices.Equal(alerts, want) {
		t.Errorf("alerts %v, want %v", alerts, want)
	}

	if _, err := runClient(interruptAt(t, node.Address(), 0)); err != nil {
		t.Fatal(err)
	}
	if expectsMore(&m.clients) {
		t.Error("the monitor still expects a client")
	}
	if want := anomalies(t, 60); !slices.Equal(alerts, want) {
		t.Errorf("alerts %v, want %v", alerts, want)
	}
}

// expectsMore waits until no client is sending, and reports whether the monitor expects another.
func expectsMore(c *clients) bool {
	for {
		c.mu.Lock()
		sending, noMore := c.sending, c.noMore
		c.mu.Unlock()
		if sending == 0 {
			return !noMore
		}
		<-c.changed
	}
}

// Without a monitor, an interrupted client gives up and says so, even if it is waiting in Put.
func TestInterruptedClientWithoutMonitor(t *testing.T) {
	t.Parallel()
	ctx, cfg := interruptAt(t, startSensor(t).Address(), anomalies(t, 60)[16]) // the sink holds 16 alerts
	out := newOutput()
	cfg.grace, cfg.lost, cfg.out = 10*time.Millisecond, time.Hour, &console{w: out}
	_, err := runClient(ctx, cfg)
	if err == nil || !strings.Contains(out.String(), "some alerts may be lost") {
		t.Errorf("error %v, and output:\n%s", err, out)
	}
}

// A node whose stream is cancelled stays until its monitor has the client's alerts.
func TestCancellingClientDeliversAlerts(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var alerts []int
	exited := make(chan error, 1)
	go func() {
		exited <- runNode(t.Context(), nodeConfig{
			system: casty.Config{Listener: listener}, nodes: 1, sensor: "temp", out: &console{w: io.Discard},
			readings: sensors[0].measure(t.Context(), 1000, 0, 0),
			monitor: func(alert Alert) {
				time.Sleep(10 * time.Millisecond) // a monitor that is behind
				alerts = append(alerts, alert.Reading.Seq)
			},
		})
	}()
	ctx, cfg := interruptAt(t, listener.Addr().String(), 90)
	cfg.cancel = true
	if _, err := runClient(ctx, cfg); err != nil {
		t.Error(err)
	}
	if err := <-exited; !errors.Is(err, casty.ErrCancelled) {
		t.Errorf("the node returns %v", err)
	}
	if want := anomalies(t, 90); !slices.Equal(alerts, want) {
		t.Errorf("alerts %v, want %v", alerts, want)
	}
}
