package main

// Step 6: a client, which streams back.
//
// So far, every process had a port. But a laptop behind a firewall can only dial. Such a process is called a client.
// With the connections of step 4, its messages arrive, but nobody can answer them, because that would need a dial.
//
// TCP carries data both ways, though. So now each end of a connection first says who it is, and then sends what it has
// for the other, whichever of them has dialled. The actors stay as they are, and so do the cuts. The client consumes
// the letters, and streams the vowels back to a second node, where an actor called the monitor spawns their consumer:
//
//	left: producer ══ letters ══ client: consumer → source → keepVowels → sink → producer ══ vowels ══ right: consumer
//
// Here, two nodes that dial each other have two connections, so one message can overtake another. The package keeps
// only one. And its clients are not members of the cluster, so no announcement lists them among its Members.

import (
	"context"
	"encoding/gob"
	"fmt"
	"log"
	"maps"
	"net"
	"strings"
	"time"
)

// newTwoWay returns a node without a port, which is a client. A client's host is only a name, so dialling it fails.
func newTwoWay(host string) *node {
	n := &node{system: newSystem(host)}
	n.tell = func(to ref, msg any) {
		if to.Host != n.host {
			n.outboxFor(to.Host) // if send had to create the outbox, it would start the keepWriting of step 4
		}
		n.send(to, msg)
	}
	return n
}

// startTwoWay returns the same with a port. It is like startNode, but calls talk in place of read.
func startTwoWay() *node {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	n := newTwoWay(listener.Addr().String())
	context.AfterFunc(n.ctx, func() { listener.Close() })
	n.running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			n.running.Go(func() { n.talk(conn) })
		}
	})
	return n
}

// outboxFor returns the outbox for a host. Messages wait there for a connection, which either end may dial.
func (n *node) outboxFor(host string) chan envelope {
	entry, existed := n.outboxes.LoadOrStore(host, make(chan envelope, mailboxSize))
	if !existed {
		n.running.Go(func() { n.keepTalking(host) })
	}
	return entry.(chan envelope)
}

// keepTalking dials again even if it has nothing to send, because a client receives nothing until it has dialled.
func (n *node) keepTalking(host string) {
	for n.ctx.Err() == nil {
		if conn, err := new(net.Dialer).DialContext(n.ctx, "tcp", host); err == nil {
			traceEvent("%s dials %s", n.host, host)
			n.talk(conn)
		}
		time.Sleep(moment)
	}
}

// talk uses a connection in both directions, until it breaks. Both ends call it.
func (n *node) talk(conn net.Conn) {
	ctx, hangUp := context.WithCancel(n.ctx)
	defer hangUp()                                  // ends write, which would otherwise take one more message, and lose it
	context.AfterFunc(ctx, func() { conn.Close() }) // interrupts Fscanln when the node closes
	fmt.Fprintln(conn, n.host)                      // the handshake: each end says who it is
	var peer string
	if _, err := fmt.Fscanln(conn, &peer); err == nil {
		n.running.Go(func() { write(ctx, conn, n.outboxFor(peer)) })
		n.read(conn)
	}
}

// An offer means "consume the stream of this producer".
type offer struct{ Producer ref }

func init() { gob.Register(offer{}) }

// keepOffering sends the monitor an offer at every heartbeat, because an offer can be lost like any other message.
// Only refs and messages travel. The producer's sink and the consumer's source are channels, and stay in their process.
func keepOffering(client *node, d *directory, producer ref) {
	for ; client.ctx.Err() == nil; time.Sleep(heartbeat) {
		if monitor := d.lookup("monitor"); monitor != (ref{}) {
			client.tell(monitor, offer{producer})
		}
	}
}

// acceptOffer is the behavior of the monitor. It spawns a consumer for the first offer, and ignores the repeats.
func acceptOffer(self *actor, source chan<- rune) {
	var producer ref
	for msg := range self.messages {
		if producer == (ref{}) {
			producer = msg.(offer).Producer
			traceEvent("the monitor is offered %v, and spawns a consumer", producer)
			self.spawn("consumer", func(self *actor) { consume(self, producer, source) })
		}
	}
}

// keepVowels reads a source, and puts the vowels into a sink. It returns all the letters that it has read.
func keepVowels(ctx context.Context, source <-chan rune, sink chan<- rune) (got string) {
	for {
		select {
		case letter, open := <-source:
			if !open {
				close(sink)
				return got
			}
			got += string(letter)
			if strings.ContainsRune("aeiou", letter) {
				select {
				case sink <- letter: // waits until the monitor's consumer demands it
				case <-ctx.Done():
					return got
				}
			}
		case <-ctx.Done():
			return got
		}
	}
}

// streamThrough runs both streams, with left as the seed, and says what has arrived where.
func streamThrough(left, client, right *node) string {
	defer left.close()
	defer client.close()
	defer right.close()
	traceNames(map[string]*node{"left": left, "client": client, "right": right})
	source, sink, monitorSource := make(chan rune), make(chan rune), make(chan rune)
	monitor := right.spawn("monitor", func(self *actor) { acceptOffer(self, monitorSource) })
	spawnReceptionist(right.system, left.host, map[string]ref{"monitor": monitor})
	atLeft := spawnReceptionist(left.system, left.host, map[string]ref{"letters": spawnProducer(left.system)})
	atClient := spawnReceptionist(client.system, left.host, nil)

	var letters ref
	if !eventually(func() bool { letters = atClient.lookup("letters"); return letters != ref{} }) {
		isHeard := eventually(func() bool { _, listed := atLeft.Load(client.host); return listed })
		if isHeard && len(maps.Collect(atClient.Range)) == 0 {
			return "nothing, as left lists the client but the client lists nobody"
		}
		return "nothing"
	}
	traceEvent("client finds the letters at %v", letters)
	client.spawn("consumer", func(self *actor) { consume(self, letters, source) })
	producer := client.spawn("producer", func(self *actor) { produce(self, sink) })
	client.running.Go(func() { keepOffering(client, atClient, producer) })
	var got string
	client.running.Go(func() { got = keepVowels(client.ctx, source, sink) })
	vowels := readSlowly(monitorSource)
	client.close() // waits for keepVowels
	return got + " at the client and " + vowels + " at the monitor"
}

func step6() (string, bool) {
	trace.Print("== first run: a connection carries one direction, as in step 4")
	client := &node{system: newSystem("client")}
	client.tell = client.send
	first := streamThrough(startNode(), client, startNode())
	trace.Print("== the first run ends with ", first)
	trace.Print("== second run: a connection carries both directions")
	second := streamThrough(startTwoWay(), newTwoWay("client"), startTwoWay())
	trace.Print("== the second run ends with ", second)
	hasAll := second == alphabet+" at the client and aeiou at the monitor"
	return "first " + first + ", then " + second, strings.HasSuffix(first, "the client lists nobody") && hasAll
}

// In the package: [Connect], [transport.dial], [transport.answer], [transport.startLink] and [Members].
