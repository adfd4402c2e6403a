package main

// This file tests the parts of step 6 in simulated time.

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// talkTo lets n talk over a new connection. It reads n's half of the handshake, and returns the other end.
func talkTo(t *testing.T, n *node) net.Conn {
	ours, theirs := net.Pipe()
	n.running.Go(func() { n.talk(theirs) })
	var host string
	if _, err := fmt.Fscanln(ours, &host); err != nil || host != n.host {
		t.Fatalf("the handshake says %q, with the error %v", host, err)
	}
	return ours
}

// TCP can hand over the peer's half of the handshake and its first message in one piece.
func TestHandshakeLeavesTheFirstMessage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newClient("here")
		defer n.close()
		var got any
		receiver := n.spawn("receiver", func(self *actor) {
			for got = range self.messages {
			}
		})
		data := bytes.NewBufferString("peer\n")
		if err := gob.NewEncoder(data).Encode(envelope{receiver, StreamCompleted{7}}); err != nil {
			t.Fatal(err)
		}
		talkTo(t, n).Write(data.Bytes())
		synctest.Wait()
		if got != (StreamCompleted{7}) {
			t.Errorf("got %v, want the message that follows the handshake", got)
		}
	})
}

func TestWriterEndsWithItsConnection(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newClient("here")
		defer n.close()
		conn := talkTo(t, n)
		fmt.Fprintln(conn, "peer")
		conn.Close()
		synctest.Wait()
		n.tell(ref{"peer", "consumer"}, StreamCompleted{})
		synctest.Wait()
		if outbox, _ := n.outboxes.Load("peer"); len(outbox.(chan envelope)) != 1 {
			t.Error("the message does not wait for the next connection")
		}
	})
}

func TestSilentPeerDoesNotHoldUpClose(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newClient("here")
		defer talkTo(t, n).Close()
		closed := make(chan struct{})
		go func() {
			n.close()
			close(closed)
		}()
		select {
		case <-closed:
		case <-time.After(heartbeat):
			t.Error("close waits for the peer's half of the handshake")
		}
	})
}

func TestOfferIsRepeatedWhileTheMonitorIsListed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		client, d, monitor := newClient("client"), new(directory), ref{"right", "monitor"}
		var told []ref
		client.tell = func(to ref, _ any) { told = append(told, to) }
		client.running.Go(func() { keepOffering(client, d, ref{"client", "producer"}) })
		time.Sleep(5*heartbeat + heartbeat/2)
		d.Store("right", map[string]ref{"monitor": monitor})
		time.Sleep(2 * heartbeat)
		client.close()
		if !slices.Equal(told, []ref{monitor, monitor}) {
			t.Errorf("the offers go to %v, want two to the monitor", told)
		}
	})
}
