package main

import (
	"strings"
	"testing"
	"time"

	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

func TestClientThatLacksASensorGivesAHint(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	node := start(t, "node -address 127.0.0.1:0 -nodes 1")
	client := start(t, "client -producers 2 -seeds %s", node.address())
	client.stdout.await(t, "client   waits: check the nodes; if a sensor has finished, lower -producers")
}

// The cluster has two sensors, which take 20 seconds. If the network stalls, a client that has given up is still
// closing its system when the hint is due.
func TestWhenTheHintIsGiven(t *testing.T) {
	for _, test := range []struct {
		name             string
		sensors          int
		patience         time.Duration
		stall, interrupt time.Duration // when these happen, if at all
		want             []time.Duration
	}{
		{name: "once, if a sensor is missing", sensors: 3, patience: time.Minute, want: []time.Duration{3 * time.Second}},
		{name: "never, if the client is receiving", sensors: 2, patience: time.Minute},
		{name: "never after an interruption", sensors: 3, patience: time.Minute, stall: time.Second, interrupt: 2 * time.Second},
		{name: "never after its patience has ended", sensors: 3, patience: 2 * time.Second, stall: time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			simtest.InBubble(t, func(t *testing.T) {
				cluster, ctx, started := startCluster(t, 20, 20), t.Context(), time.Now()
				if test.stall > 0 {
					time.AfterFunc(test.stall, func() { cluster.network.Stall(simnet.Route{To: "client"}) })
				}
				if test.interrupt > 0 {
					ctx = simtest.Within(t, test.interrupt)
				}
				client := cluster.client("client", test.sensors)
				client.start, client.hint = test.patience, "a hint"
				var times []time.Duration
				client.out.w = watcher(func(text string) {
					if strings.Contains(text, client.hint) {
						times = append(times, time.Since(started))
					}
				})
				_, err := client.run(ctx)
				simtest.WantEqual(t, err == nil, test.sensors == 2, "for whether the client succeeds: ", err)
				simtest.WantEqual(t, time.Since(started) > silent, true, "for whether it still runs when the hint is due")
				simtest.WantEqual(t, times, test.want)
			})
		})
	}
}

// The run in one process has no -producers flag. Here it is changed to wait for a sensor that does not exist.
func TestOneProcessGivesNoHint(t *testing.T) {
	t.Parallel()
	out, _ := runChanged(t, "commands.go", "len(sensors), start: time.Minute", "100, start: silent + time.Second")
	_, after, isLooking := strings.Cut(out, "is looking for 100 sensors")
	if !isLooking || !strings.Contains(after, "deadline exceeded") || strings.Contains(after, "\nclient ") {
		t.Errorf("want a client that looks for its sensors, and says nothing more until it gives up; got:\n%s", out)
	}
}
