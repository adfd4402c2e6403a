//go:build unix

// These tests interrupt or suspend a process. On Windows, os.Process.Signal can only kill one.

package main

import (
	"fmt"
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
	nodes, seed := startNodes(t, "-interval 10ms -readings 1000000")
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

// TestBreakIt does what the package comment suggests.
func TestBreakIt(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	nodes, seed := startNodes(t, "-interval 100ms -readings 1000000")
	client := start(t, "client -seeds %s", seed)
	client.stdout.await(t, "reading  pressure    3")
	nodes[2].signal(syscall.SIGSTOP)
	client.stdout.await(t, "client   has had no reading from pressure for 3s")
	nodes[2].signal(syscall.SIGCONT)
	received := numbers(client.stdout.String(), "reading", sensors[2])
	client.stdout.await(t, fmt.Sprintf("reading  pressure %4d", len(received)+1))

	second := start(t, "client -seeds %s", seed)
	second.exits(1)
	second.stdout.await(t, "pressure ended: already subscribed")

	humidity := nodes[1].address()
	nodes[1].signal(syscall.SIGKILL)
	<-nodes[1].exited
	start(t, "node -address %s -sensor humidity -seeds %s", humidity, seed)
	client.stdout.await(t, "client   humidity ended: cannot resume")
	client.signal(syscall.SIGINT)
	client.exits(130)
	client.stdout.await(t, "client   is leaving the rest to the next client")
	again := start(t, "client -seeds %s", seed)
	again.stdout.await(t, "reading  humidity    1")
}
