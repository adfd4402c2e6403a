package main

import (
	"context"
	"iter"
	"sync"
	"time"
)

// measure returns the readings of a sensor. The loop over them calls Put, so measure can report when
// and for how long Put waits.
func (p *program) measure(ctx context.Context, sensor Sensor) iter.Seq[SensorReading] {
	return func(yield func(SensorReading) bool) {
		var waited time.Duration
		for reading := range sensor.measure(ctx, p.readings, p.interval, p.random) {
			start := time.Now()
			if !p.watchPut(sensor, func() bool { return yield(reading) }) {
				return
			}
			waited += time.Since(start)
			p.pushed.Add(1)
		}
		if waited = waited.Round(time.Millisecond); waited > 0 {
			p.out.say("node", "%v has put %s; Put waited for %v in all", sensor, count(p.readings, "reading"), waited)
		} else {
			p.out.say("node", "%v has put %s without waiting", sensor, count(p.readings, "reading"))
		}
	}
}

// watchPut calls put. If that takes long, it says so, and counts the sensor as waiting until put returns.
func (p *program) watchPut(sensor Sensor, put func() bool) bool {
	reported := make(chan struct{})
	timer := time.AfterFunc(p.longPut, func() {
		p.out.say("node", "%v: Put is waiting for a client to ask for more (back pressure)", sensor)
		p.waiting.Add(1)
		close(reported)
	})
	ok := put()
	if !timer.Stop() {
		<-reported
		p.waiting.Add(-1)
	}
	return ok
}

// showBackPressure sets up the run without flags. As soon as the client has five readings from one
// sensor, it stops taking any until every sensor is waiting in Put. That is bound to happen, because each
// has more readings left than its buffer and the client's window can hold.
func (p *program) showBackPressure(ctx context.Context, client *clientConfig) {
	p.buffer, client.window, p.longPut = 2, 2, 200*time.Millisecond
	beBusy := sync.OnceFunc(func() {
		p.out.say("client", "is busy for a moment, and stops asking for readings")
		for int(p.waiting.Load()) < len(sensors) && ctx.Err() == nil {
			pause(ctx, 10*time.Millisecond)
		}
		pause(ctx, 700*time.Millisecond) // long enough to be seen
		p.out.say("client", "is ready again, so the sensors can go on")
	})
	var busy sync.Mutex // holds up the loops over the other sensors, too
	client.show = func(reading SensorReading) {
		busy.Lock()
		defer busy.Unlock()
		p.showReading(reading)
		if reading.Seq == 5 {
			beBusy()
		}
	}
}
