package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"casty"
)

type clientConfig struct {
	system  casty.Config
	sensors int                 // how many to receive from
	start   time.Duration       // how long to wait for them
	lost    time.Duration       // how long to wait for a sensor or monitor that does not answer
	grace   time.Duration       // how long the alerts may still take once the client is interrupted
	window  int                 // how many readings of each sensor can wait for the client
	slow    time.Duration       // how long to pause after each reading
	cancel  bool                // an interruption cancels the streams, instead of leaving them to the next client
	show    func(SensorReading) // prints a reading
	out     *console
}

// runClient receives the readings of all sensors, and sends the monitor an alert for each anomaly.
// Cancelling ctx interrupts it. It returns a summary of each stream, which includes that stream's
// error. The other error is about the client itself and its alerts.
func runClient(ctx context.Context, cfg clientConfig) ([]*summary, error) {
	cfg.out.say("client", "is looking for %s", count(cfg.sensors, "sensor"))
	start, cancel := context.WithTimeout(ctx, cfg.start)
	defer cancel()
	client, sensors, err := discover(start, cfg.system, cfg.sensors)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	// The next client will not get the readings that this one has shown, so their alerts must outlast ctx.
	alertsCtx, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	stop := context.AfterFunc(ctx, func() {
		cfg.out.say("client", "is stopping, and will take up to %v to deliver its alerts", cfg.grace)
		pause(alertsCtx, cfg.grace)
		giveUp()
	})
	defer stop()
	alerts, err := offerAlerts(alertsCtx, client)
	if err != nil {
		return nil, err
	}
	alert := func(reading SensorReading) {
		// Put waits while the monitor is behind, and then so do the loop over the readings and, in the
		// end, the sensor. The slowest part sets the pace.
		alerts.Put(alertsCtx, Alert{reading}) // if this fails, so does endAlerts
	}
	streams := receiveAll(ctx, client, sensors, alert, cfg)
	return streams, endAlerts(alertsCtx, alerts, streams, cfg)
}

// receiveAll receives from all sensors at once, until each stream has ended.
func receiveAll(ctx context.Context, client *casty.System, sensors []SensorService, alert func(SensorReading), cfg clientConfig) []*summary {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for monitors := range casty.Listings(watching, client, MonitorKey) {
			if len(monitors.Instances) == 0 {
				cfg.out.say("client", "cannot find a monitor: start one node with -alert-monitor")
			}
		}
	}()
	var streams []*summary
	var receiving sync.WaitGroup
	for i, sensor := range sensors {
		s := &summary{sensor: sensor.Ref}
		streams = append(streams, s)
		receiving.Go(func() { receive(ctx, client, fmt.Sprint("reader-", i+1), s, alert, cfg) })
	}
	receiving.Wait()
	return streams
}

// receive shows the readings of one sensor, and records in s what has arrived and how the stream ended.
func receive(ctx context.Context, client *casty.System, name string, s *summary, alert func(SensorReading), cfg clientConfig) {
	cfg.out.say("client", "is receiving from %v", s.sensor)
	silence := time.AfterFunc(silent, func() {
		cfg.out.say("client", "has had no reading from %s for %v", s.kind(), silent)
	})
	defer silence.Stop()
	handle := func(reading SensorReading) {
		silence.Stop()
		cfg.show(reading)
		s.add(reading)
		if reading.isAnomaly() {
			alert(reading)
		}
		pause(ctx, cfg.slow)
		silence.Reset(silent)
	}
	leaving := casty.KeepOpen() // however this client ends, the next one gets everything that this one has not shown
	if cfg.cancel {
		leaving = casty.AckLate() // the same if this client dies, but an interruption cancels the stream
	}
	s.err = consume(ctx, client, name, s.sensor, handle, casty.Window(cfg.window), casty.PeerTimeout(cfg.lost), leaving)
	if s.err != nil && ctx.Err() == nil {
		cfg.out.say("client", "%s ended: %v", s.kind(), errors.Unwrap(s.err))
	}
	s.leftOpen = errors.Is(s.err, casty.ErrAlreadySubscribed) || (s.err != nil && ctx.Err() != nil && !cfg.cancel)
}

// endAlerts ends the stream of alerts, and waits until the monitor has them all. Complete tells the
// monitor that the work is over, so a client that leaves readings to another calls Fail instead, which
// delivers the alerts just the same.
func endAlerts(ctx context.Context, alerts *casty.SinkRef[Alert], streams []*summary, cfg clientConfig) (err error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.lost)
	defer cancel()
	if slices.ContainsFunc(streams, func(s *summary) bool { return s.leftOpen }) {
		err = alerts.Fail(ctx, errors.New("another client gets the rest of the readings"))
	} else {
		err = alerts.Complete(ctx)
	}
	if err != nil {
		cfg.out.say("client", "has given up waiting for a monitor, so some alerts may be lost")
	}
	return err
}
