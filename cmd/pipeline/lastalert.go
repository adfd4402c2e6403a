package main

import (
	"context"
	"time"

	"casty"
)

// waitForLastAlert returns when the monitor has nothing more to do, or ctx is cancelled. Alerts come from
// readings, so the monitor is needed for as long as any sensor is listed, however many clients come and
// go. After that, it only finishes the streams that it has begun.
func waitForLastAlert(ctx context.Context, node *casty.System, monitor casty.ActorRef[MonitorMsg]) {
	for sensors := range casty.Listings(ctx, node, SensorKey) {
		if len(sensors.Instances) == 0 {
			break
		}
	}
	pause(ctx, 2*time.Second) // if the ref of the last client was lost, the client repeats it within a second
	casty.Stop(node, monitor)
	<-monitor.Watch(context.Background(), node) // the monitor waits for its loops, which end with ctx
}
