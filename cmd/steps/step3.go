package main

// Step 3: positions and heartbeats.
//
// In step 2, letters were missing, and nobody noticed. So now each letter has a position: a is 0, b is 1, and so on. A
// consumer that sees a gap subscribes again, from the first position that it lacks.
//
// The stream also got stuck. Each lost message took one of the window's four places with it, and a request cannot be
// repeated to be safe: "1 more", said twice, is 2 more. But "everything before position 5" means the same however often
// it arrives. So now both ends repeat how far they are, at a regular interval called the heartbeat.

import "time"

const heartbeat = 20 * time.Millisecond

type (
	// Subscribe means "send me the stream from position From on".
	Subscribe struct {
		Consumer ref
		From     int
	}
	// StreamDemand means "I have everything before position Received; send everything before position Demand".
	StreamDemand struct{ Received, Demand int }
	// StreamElement means "these letters begin at position Seq". It may have no letters, and then only says how far
	// the stream is. The producer sends such an empty one to answer the first Subscribe, and at every heartbeat.
	StreamElement struct {
		Seq      int
		Elements []rune
	}
	// StreamCompleted means "the stream ends before position Seq".
	StreamCompleted struct{ Seq int }
)

// produce is the behavior of the producer. It waits in one select for all that can happen, so it can always answer.
func produce(self *actor, sink <-chan rune) {
	var (
		consumer ref
		demand   int    // everything before this position may be sent
		acked    int    // the consumer has acknowledged everything before this position
		pending  []rune // the letters from there on: they have been sent, but may be lost
		ended    bool   // the sink is closed
	)
	tick := time.Tick(heartbeat)
	for {
		sent := acked + len(pending)
		var sinkIfDemanded <-chan rune // select ignores a nil channel
		if sent < demand && !ended {
			sinkIfDemanded = sink
		}
		select {
		case letter, open := <-sinkIfDemanded:
			if open {
				pending = append(pending, letter)
				self.tell(consumer, StreamElement{sent, []rune{letter}})
			} else {
				ended = true
				self.tell(consumer, StreamCompleted{sent})
			}
		case msg := <-self.mailbox:
			switch m := msg.(type) {
			case Subscribe:
				consumer = m.Consumer
				from := max(m.From, acked) // a late message may ask for letters that are forgotten
				self.tell(consumer, StreamElement{from, pending[from-acked:]})
			case StreamDemand:
				demand = max(demand, m.Demand)
				if m.Received > acked {
					pending, acked = pending[m.Received-acked:], m.Received
				}
			}
		case <-tick: // say how far the stream is, without letters; if the latest ones were lost, that shows the gap
			if ended {
				self.tell(consumer, StreamCompleted{sent})
			} else if consumer != (ref{}) {
				self.tell(consumer, StreamElement{Seq: sent})
			}
		case <-self.ctx.Done():
			return
		}
	}
}

// consume is the behavior of the consumer. It tells the producer how far it is, at the start and after every event.
func consume(self *actor, producer ref, source chan<- rune) {
	var (
		mustSubscribe = true // until the producer answers, and again after a gap
		received      int    // everything before this position has arrived
		ready         []rune // the letters that have arrived, and wait to be taken from the source
		ended         bool   // the end has arrived, and everything before it
	)
	tick := time.Tick(heartbeat)
	for !ended || len(ready) > 0 {
		if mustSubscribe {
			self.tell(producer, Subscribe{Consumer: self.ref, From: received})
		} else {
			self.tell(producer, StreamDemand{Received: received, Demand: received + window - len(ready)}) // ready takes up room
		}
		var sourceIfReady chan<- rune
		var next rune
		if len(ready) > 0 {
			sourceIfReady, next = source, ready[0]
		}
		select {
		case sourceIfReady <- next:
			ready = ready[1:]
		case msg := <-self.mailbox:
			switch m := msg.(type) {
			case StreamElement:
				mustSubscribe = m.Seq > received // a gap: the letters in between are lost
				for i, letter := range m.Elements {
					if m.Seq+i == received { // take only the letter that comes next
						ready = append(ready, letter)
						received++
					}
				}
			case StreamCompleted:
				mustSubscribe = m.Seq > received
				ended = m.Seq == received
			}
		case <-tick:
		case <-self.ctx.Done():
			return
		}
	}
	close(source) // and just leave; in the package, and in exercise 6, the two ends agree on the end
}

// losingFirstEnd wraps tell, so that it loses the first StreamCompleted. Only a heartbeat can repair that loss.
func losingFirstEnd(tell func(ref, any)) func(ref, any) {
	lost := false
	return func(to ref, msg any) {
		if _, isEnd := msg.(StreamCompleted); isEnd && !lost {
			lost = true
			traceLoss(to, msg)
			return
		}
		tell(to, msg)
	}
}

func step3() (string, bool) {
	left, right := newSystem("left"), newSystem("right")
	defer left.close()
	defer right.close()
	left.tell = losingFirstEnd(lossy(0.2, 4, right.deliver))
	right.tell = lossy(0.2, 6, left.deliver)
	got := streamFrom(spawnProducer(left), right) // both are in main.go; they spawn consume and produce
	return got, got == alphabet
}

// In the package: [producer.run], [producer.send], [producer.serve], [producer.acknowledge], [producer.heartbeat],
// [consumer.run], [consumer.report], [consumer.receiveBatch], [consumer.resubscribe] and [consumer.receiveEnd].
