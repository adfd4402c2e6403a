package main

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"casty"
)

// produce offers a sensor's readings as a stream, which a client can find by SensorKey.
func produce(ctx context.Context, node *casty.System, name string, buffer int, readings iter.Seq[SensorReading]) error {
	behavior := casty.Discoverable(SensorKey, casty.StreamProducer[SensorReading](buffer))
	producer, err := casty.Spawn(node, name, behavior)
	if err != nil {
		return err
	}
	sink, err := casty.GetSink(ctx, node, producer)
	if err != nil {
		return err
	}
	for reading := range readings {
		err := sink.Put(ctx, reading) // waits while the buffer is full
		if err != nil {
			return err
		}
	}
	return sink.Complete(ctx) // waits until the client has acknowledged every reading
}

type nodeConfig struct {
	system   casty.Config
	nodes    int // the sensor starts when the cluster has this many nodes
	sensor   string
	buffer   int // how many readings the sink holds before Put has to wait
	readings iter.Seq[SensorReading]
	monitor  func(Alert) // handles the alerts of clients; nil if this node has no monitor
	out      *console
}

// runNode runs a node until a client has received all of its readings. The node with the monitor
// also waits for the alerts.
func runNode(ctx context.Context, cfg nodeConfig) error {
	node, err := casty.StartNode(cfg.system)
	if err != nil {
		return err
	}
	defer node.Close()
	if cfg.monitor == nil {
		return runSensor(ctx, node, cfg)
	}

	m := newMonitor(node, cfg.monitor)
	if _, err := casty.Spawn(node, "monitor", casty.Discoverable(MonitorKey, m.run)); err != nil {
		return err
	}
	err = runSensor(ctx, node, cfg)
	if errors.Is(err, casty.ErrCancelled) {
		m.clients.expectNoMore() // but the client that has cancelled may still be sending alerts
	} else if err != nil {
		return err
	}
	return cmp.Or(err, m.clients.wait(ctx))
}

// runSensor waits for the other nodes, and then produces the readings.
func runSensor(ctx context.Context, node *casty.System, cfg nodeConfig) error {
	cfg.out.say("node", "%s is waiting for a cluster of %s", node.Address(), count(cfg.nodes, "node"))
	if err := casty.WaitForMembers(ctx, node, cfg.nodes); err != nil {
		return err
	}
	cfg.out.say("node", "%s is measuring %s", node.Address(), cfg.sensor)
	return produce(ctx, node, "sensor-"+cfg.sensor, cfg.buffer, cfg.readings)
}
