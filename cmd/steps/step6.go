package main

// Step 6: a client, which streams back.
//
// So far, every node had a port. But a laptop behind a firewall can only dial. Such a process is called a client.
// With the connections of step 4, its messages arrive, but nobody can answer them, because that would need a dial.
//
// TCP carries data both ways, though. So now each end of a connection first says who it is, and then sends what it has
// for the other, whichever of them has dialled. The actors stay as they are, and so do the cuts.
//
// The client consumes the letters, and streams the vowels back. Their consumer will need the producer's ref, so the
// client sends that ref to a service on the node right. This service, called the monitor, then spawns the consumer:
//
//	left: producer ══ letters ══ client: consumer → source → keepVowels → sink → producer ══ vowels ══ right: consumer
//
// Here, two nodes that dial each other keep two connections, which can reorder messages, though step 3 copes with that.
// The package keeps one. It also names only nodes as the Members in an announcement, while this step names clients, too.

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

// newClient returns a client. It borrows the type node, but has no port: its host is only a name, so dialling it fails.
func newClient(name string) *node {
	client := &node{system: newSystem(name)}
	client.tell = client.sendTwoWay
	return client
}

// startTwoWayNode is like startNode, but uses sendTwoWay in place of send, and talk in place of read.
func startTwoWayNode() *node {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	n := &node{system: newSystem(listener.Addr().String())}
	n.tell = n.sendTwoWay
	context.AfterFunc(n.ctx, func() { listener.Close() })
	n.running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			n.running.Go(func() { n.talk(conn) })
		}
	})
	return n
}

// sendTwoWay is like send, but for a new outbox it starts keepTalking in place of keepWriting.
func (n *node) sendTwoWay(to ref, msg any) {
	_, existed := n.outboxes.LoadOrStore(to.Host, make(chan envelope, mailboxSize))
	if !existed && to.Host != n.host {
		n.running.Go(func() { n.keepTalking(to.Host) })
	}
	n.send(to, msg) // finds that the outbox exists, and puts the message into it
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
	context.AfterFunc(ctx, func() { conn.Close() }) // interrupts Fscanln if the node closes
	defer hangUp()                                  // stops write, below, or it would take one more message and lose it
	fmt.Fprintln(conn, n.host)                      // the handshake: each end says who it is
	var peer string
	if _, err := fmt.Fscanln(conn, &peer); err == nil { // reads one line, and nothing beyond it
		outbox, _ := n.outboxes.LoadOrStore(peer, make(chan envelope, mailboxSize))
		n.running.Go(func() { write(ctx, conn, outbox.(chan envelope)) })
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

	var letterProducer ref
	if !eventually(func() bool { letterProducer = atClient.lookup("letters"); return letterProducer != ref{} }) {
		// The first run ends here. Check the reason: the client's announcements arrive, but it gets none.
		leftListsClient := eventually(func() bool { _, listed := atLeft.Load(client.host); return listed })
		if leftListsClient && len(maps.Collect(atClient.Range)) == 0 {
			return "nothing, as left lists the client but the client lists nobody"
		}
		return "nothing"
	}
	traceEvent("client finds the letters at %v", letterProducer)
	client.spawn("consumer", func(self *actor) { consume(self, letterProducer, source) })
	vowelProducer := client.spawn("producer", func(self *actor) { produce(self, sink) })
	client.running.Go(func() { keepOffering(client, atClient, vowelProducer) })
	var letters string
	client.running.Go(func() { letters = keepVowels(client.ctx, source, sink) })
	vowels := readSlowly(monitorSource)
	client.close() // waits for keepVowels
	return letters + " at the client and " + vowels + " at the monitor"
}

func step6() (string, bool) {
	trace.Print("== first run: a connection carries one direction, as in step 4")
	client := newClient("client")
	client.tell = client.send
	first := streamThrough(startNode(), client, startNode())
	trace.Print("== the first run ends with ", first)
	trace.Print("== second run: a connection carries both directions")
	second := streamThrough(startTwoWayNode(), newClient("client"), startTwoWayNode())
	trace.Print("== the second run ends with ", second)
	hasAll := second == alphabet+" at the client and aeiou at the monitor"
	return "first " + first + ", then " + second, strings.HasSuffix(first, "the client lists nobody") && hasAll
}

// In the package: [Connect], [transport.dial], [transport.answer], [transport.startLink] and [Members].
