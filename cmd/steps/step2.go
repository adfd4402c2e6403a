package main

// Step 2: demand.
//
// In step 1, the mailbox overflowed. Only the consumer knows how much it can take, so now it says so. It demands a few
// letters, and then one more for each that is used. The producer sends nothing else. This is called back pressure.
//
// The rest of the program sees two channels: a sink to fill, and a source to read.
//
//	putAlphabet → sink → producer ══ messages ══ consumer → source → readSlowly

import (
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

const (
	window   = 4                     // how many letters the consumer has room for
	moment   = 10 * time.Millisecond // how long it takes to use a letter
	patience = 200                   // a step gives up when it has waited for this many moments
	stuck    = " ... stuck"
)

// A request demands Count more letters.
type request struct {
	Consumer ref
	Count    int
}

// completed is the answer to a request when there are no more letters.
type completed struct{}

// messages is an iterator. It yields an actor's messages as they arrive, until its system is closed.
func (a *actor) messages(yield func(any) bool) {
	for {
		select {
		case msg := <-a.mailbox:
			if !yield(msg) {
				return
			}
		case <-a.ctx.Done():
			return
		}
	}
}

// produceByCount is the behavior of the producer. While it waits for the sink, it cannot answer messages. The actors
// of the package never block like this.
func produceByCount(self *actor, sink <-chan rune) {
	for msg := range self.messages {
		r := msg.(request)
		for range r.Count {
			if letter, open := <-sink; open {
				self.tell(r.Consumer, letter)
			} else {
				self.tell(r.Consumer, completed{})
			}
		}
	}
}

// consumeByCount is the behavior of the consumer. It blocks too, until the letter is taken from the source.
func consumeByCount(self *actor, producer ref, source chan<- rune) {
	self.tell(producer, request{self.ref, window})
	for msg := range self.messages {
		switch msg := msg.(type) {
		case rune:
			select {
			case source <- msg:
				self.tell(producer, request{self.ref, 1})
			case <-self.ctx.Done():
				return
			}
		case completed:
			close(source)
			return
		}
	}
}

// putAlphabet starts a goroutine that fills a sink with the letters, and returns the producer's end of that sink.
func putAlphabet(s *system) <-chan rune {
	sink := make(chan rune)
	s.running.Go(func() {
		defer close(sink)
		for _, letter := range alphabet {
			select {
			case sink <- letter: // waits until the consumer demands it
			case <-s.ctx.Done():
				return
			}
		}
	})
	return sink
}

// readSlowly returns the letters from a source. It gives up if none has come for a long time. It measures that time in
// short waits, so that a pause, in a debugger or in the output of -trace, counts as only one of them.
func readSlowly(source <-chan rune) (got string) {
	for waits := 0; waits < patience; waits++ {
		select {
		case letter, open := <-source:
			if !open {
				return got
			}
			got += string(letter)
			waits = 0
			time.Sleep(moment)
		case <-time.After(moment):
			waitForTrace()
		}
	}
	return got + stuck
}

// lossy wraps a function that sends messages, so that it loses a share of them, as a network can. The losses are
// random, but the same in every run with the same randomSeed.
func lossy(share float64, randomSeed uint64, tell func(ref, any)) func(ref, any) {
	var mu sync.Mutex // guards random, as several actors may send at once
	random := rand.New(rand.NewPCG(randomSeed, 0))
	return func(to ref, msg any) {
		mu.Lock()
		defer mu.Unlock()
		if random.Float64() >= share {
			tell(to, msg)
		} else {
			traceLoss(to, msg)
		}
	}
}

// streamByCount runs the stream between two systems, and returns what arrives.
func streamByCount(loss float64) string {
	trace.Printf("A run with a loss of %.0f%%:", 100*loss)
	left, right := newSystem("left"), newSystem("right")
	defer left.close()
	defer right.close()
	left.tell = lossy(loss, 4, right.deliver) // 4 and 6 are random seeds
	right.tell = lossy(loss, 6, left.deliver)
	sink, source := putAlphabet(left), make(chan rune)
	producer := left.spawn("producer", func(self *actor) { produceByCount(self, sink) })
	right.spawn("consumer", func(self *actor) { consumeByCount(self, producer, source) })
	return readSlowly(source)
}

func step2() (string, bool) {
	first, second := streamByCount(0), streamByCount(0.2)
	letters, isStuck := strings.CutSuffix(second, stuck)
	hasGap := !strings.HasPrefix(alphabet, letters)
	return "first " + first + ", then " + second, first == alphabet && hasGap && isStuck
}

// In the package: [SinkRef.Put], [producer.bufferIfDemanded], [SourceRef.All] and [Actor.Messages].
