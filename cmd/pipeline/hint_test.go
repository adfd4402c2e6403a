package main

import (
	"strings"
	"testing"
	"time"

	"casty/cmd/simtest"
)

func TestClientThatLacksASensorGivesAHint(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	node := start(t, "node -address 127.0.0.1:0 -nodes 1")
	client := start(t, "client -producers 2 -seeds %s", node.address())
	client.stdout.await(t, "client   waits: check the nodes; if a sensor has finished, lower -producers")
}

// The cluster has two sensors, which take 20 seconds. A client that wants three gives up after a minute.
func TestWhenTheHintIsGiven(t *testing.T) {
	for _, test := range []struct {
		name    string
		sensors int
		want    []time.Duration
	}{
		{"once, if a sensor is missing", 3, []time.Duration{3 * time.Second}},
		{"never, if the client is receiving", 2, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			simtest.InBubble(t, func(t *testing.T) {
				client, started := startCluster(t, 20, 20).client("client", test.sensors), time.Now()
				client.hint = "a hint"
				var times []time.Duration
				client.out.w = watcher(func(text string) {
					if strings.Contains(text, client.hint) {
						times = append(times, time.Since(started))
					}
				})
				_, err := client.run(t.Context())
				simtest.WantEqual(t, err == nil, test.sensors == 2, "for whether the client succeeds: ", err)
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
