//go:build unix

// These tests interrupt or suspend a process. On Windows, os.Process.Signal can only kill one.

package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestInterruptedClientIsReplaced(t *testing.T) { testClientIsReplaced(t, syscall.SIGINT) }

// TestInterrupt checks that an interrupted client does not show the readings that it has already received,
// and that the nodes in its process stay until it has delivered its alerts.
func TestInterrupt(t *testing.T) {
	t.Parallel()
	p := start(t, "-interval 0 -readings 200 -slow 1s")
	p.stdout.await(t, "reading  temp        1")
	p.signal(syscall.SIGINT)
	if out := p.exits(130); strings.Contains(out, "alerts may be lost") {
		t.Error("the monitor was gone before the client")
	}
	p.stdout.await(t, "cut short")
}

func TestCancel(t *testing.T) {
	t.Parallel()
	nodes, seed := startNodes(t, ".", "-interval 10ms -readings 1000000")
	client := start(t, "client -cancel -seeds %s", seed)
	for _, sensor := range sensors {
		client.stdout.await(t, fmt.Sprintf("reading  %-8s    3", sensor))
	}
	client.signal(syscall.SIGINT)
	client.exits(130)
	for _, node := range nodes {
		node.exits(1)
		node.stderr.await(t, "cancelled by the consumer")
	}
}

// TestBreakIt does what the package comment suggests, with free ports and faster readings.
func TestBreakIt(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	run := func(part, more string) *process {
		args, _ := documented(t, part)
		return start(t, "%s %s", args, more) // the last value of a flag counts
	}
	temp := run("temp.log", "-interval 100ms -address 127.0.0.1:0")
	seeds := "-seeds " + temp.address()
	humidity := run("humidity.log", "-interval 100ms -address 127.0.0.1:0 "+seeds)
	pressure := run("pressure.log", "-interval 100ms -address 127.0.0.1:0 "+seeds)
	shown := func(client *process, sensor Sensor) []int { return numbers(client.stdout.String(), "reading", sensor) }
	awaitReading := func(client *process, sensor Sensor, n int) {
		client.stdout.await(t, fmt.Sprintf("reading  %-8s %4d", sensor, n))
	}

	first := run("/tmp/pipeline client", seeds)
	awaitReading(first, sensors[2], 3)
	pressure.signal(syscall.SIGSTOP)
	first.stdout.await(t, "client   has had no reading from pressure for 3s")
	awaitReading(first, sensors[0], len(shown(first, sensors[0]))+1)
	pressure.signal(syscall.SIGCONT)
	awaitReading(first, sensors[2], len(shown(first, sensors[2]))+1)

	first.signal(syscall.SIGINT)
	first.exits(130)
	for _, anomaly := range regexp.MustCompile(`reading  (.*!.*)`).FindAllStringSubmatch(first.stdout.String(), -1) {
		temp.stdout.await(t, "alert    "+anomaly[1])
	}
	client := run("/tmp/pipeline client", seeds)
	for _, sensor := range sensors {
		before := shown(first, sensor)
		awaitReading(client, sensor, len(before)+1)
		if all := append(before, shown(client, sensor)...); !consecutive(all) {
			t.Errorf("%v: the two clients have shown %v", sensor, all)
		}
	}

	second := run("/tmp/pipeline client", seeds)
	second.exits(1)
	for _, sensor := range sensors {
		second.stdout.await(t, sensor.Name+" ended: already subscribed")
	}

	humidity.signal(syscall.SIGKILL)
	<-humidity.exited
	run("humidity.log", "-interval 100ms -address "+humidity.address()+" "+seeds)
	client.stdout.await(t, "client   humidity ended: cannot resume")
	awaitReading(client, sensors[0], slices.Max(shown(client, sensors[0]))+1)
	client.signal(syscall.SIGINT)
	client.exits(130)
	client.stdout.await(t, "client   is leaving the rest to the next client")
	killed := run("/tmp/pipeline client", seeds)
	awaitReading(killed, sensors[1], 1)
	killed.stdout.await(t, "reading  temp")

	awaitNewAlert := func(predecessor *process) { // for a reading of temp that only a later client can have shown
		last := slices.Max(shown(predecessor, sensors[0]))
		upcoming := anomalies(t, last+20)[len(anomalies(t, last)):]
		temp.stdout.await(t, fmt.Sprintf("alert    %-8s %4d", sensors[0], upcoming[0]))
	}
	awaitNewAlert(client)
	killed.signal(syscall.SIGKILL)
	temp.stdout.await(t, "monitor  has given up on a silent client")
	run("/tmp/pipeline client", seeds)
	awaitNewAlert(killed)
	if n := strings.Count(temp.stdout.String(), "\nmonitor "); n != 1 {
		t.Errorf("the monitor has reported %d clients, but only one was killed", n)
	}
}
