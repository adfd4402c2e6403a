package simtest_test

// What a stream costs: its reports, the size of its batches, and its window.

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"casty"
	"casty/cmd/simtest"
)

// An idle stream costs one message in each direction per heartbeat, and so does discovery. At debug level, the log shows
// each twice: when it is sent, and when it is delivered.
func TestIdleStreamSendsOneReportPerHeartbeat(t *testing.T) {
	withOtherHeartbeats(t, func(t *testing.T, w *simtest.World, beat time.Duration) {
		logged := make(chan string, 1000)
		w.Config.Logger = slog.New(simtest.Tap(func(what string, from, to casty.Address, message any) {
			logged <- fmt.Sprint(what, " from ", from.Host, " to ", to.Host)
		}))
		left, right := w.TwoNodes(t)
		simtest.NewStream(t, left, right, 0)
		time.Sleep(5*beat + beat/2) // between two heartbeats
		for len(logged) > 0 {
			<-logged
		}
		time.Sleep(50 * beat)
		count := map[string]int{}
		for len(logged) > 0 {
			count[<-logged]++
		}
		simtest.WantEqual(t, count, map[string]int{
			"casty: told from left:1 to right:1": 100, "casty: delivered from left:1 to right:1": 100,
			"casty: told from right:1 to left:1": 100, "casty: delivered from right:1 to left:1": 100,
		})
	})
}

// A loop over Batches demands more after each batch, so the stream never waits for a heartbeat.
func TestBatchesNeedsNoHeartbeat(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		system := w.Node(t, "a")
		sink, producer := simtest.NewSink[int](t, system, 0)
		completed := simtest.PutAll(t, sink, 20)
		simtest.Takes(t, 0, 0, func() {
			for _, err := range simtest.NewSource(t, system, "consumer", producer, casty.Window(4)).Batches(t.Context()) {
				simtest.NoError(t, err)
			}
			simtest.NoError(t, <-completed)
		})
	})
}

// Small elements travel in long batches. Large ones must travel alone, and then the batches grow again.
func TestBatchesFitIntoMessages(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		messages := 0
		w.Config.MaxMessage = 10_000
		w.Config.Logger = slog.New(simtest.Tap(func(what string, _, _ casty.Address, message any) {
			if e, ok := message.(casty.StreamElement[string]); ok && what == "casty: delivered" && len(e.Elements) > 0 {
				messages++
			}
		}))
		left, right := w.TwoNodes(t)
		elements := slices.Concat(texts(1000, 100), texts(100, 9500), texts(1900, 100))
		sink, producer := simtest.NewSink[string](t, left, len(elements))
		simtest.Put(t, sink, elements...)
		go sink.Complete(t.Context())
		got, err := simtest.Consume(t, right, producer)
		simtest.NoError(t, err)
		simtest.WantEqual(t, len(got), len(elements))
		if messages < 100 || messages > 250 {
			t.Errorf("%d elements, 100 of them large, came in %d messages", len(elements), messages)
		}
	})
}

// texts returns n strings of a length.
func texts(n, length int) []string {
	return slices.Repeat([]string{strings.Repeat("x", length)}, n)
}

// Batches shrink when elements get larger. A log handler may keep them: they do not change afterwards.
func TestBatchesShrink(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		var batches [][]string
		w.Config.Logger = slog.New(simtest.Tap(func(what string, _, _ casty.Address, message any) {
			if e, ok := message.(casty.StreamElement[string]); ok && what == "casty: told" && len(e.Elements) > 0 {
				batches = append(batches, e.Elements)
			}
		}))
		left, right := w.TwoNodes(t)
		sink, producer := simtest.NewSink[string](t, left, 100)
		elements := slices.Concat(texts(7, 0), texts(57, 40_000))
		simtest.Put(t, sink, elements...)
		simtest.NewReader(t, right, producer, casty.Window(64)).Gets(elements...)
		synctest.Wait()
		simtest.WantEqual(t, slices.Equal(slices.Concat(batches...), elements), true, "the logged elements are those put")
		simtest.WantEqual(t, len(batches) >= 40, true, "most large elements travel alone")
	})
}

// A block is encoded as that many bytes.
type block int

const smallBlock, largeBlock block = 1, 32 * kib

var largeBlocksEncoded atomic.Int64

func (b block) GobEncode() ([]byte, error) {
	if b == largeBlock {
		largeBlocksEncoded.Add(1)
	}
	return make([]byte, b), nil
}

func (b *block) GobDecode(data []byte) error {
	*b = block(len(data))
	return nil
}

// A batch that turns out to be too large has been encoded in vain, while the connection's heartbeats had to wait.
// The worst case is a batch that begins with the first large element. Batches double from 1, so one begins at 1023
// if their maximum is any power of two.
func TestFewLargeElementsAreEncodedInVain(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		largeBlocksEncoded.Store(0)
		small, large := slices.Repeat([]block{smallBlock}, 1023), slices.Repeat([]block{largeBlock}, 1024)
		elements := slices.Concat(small, large)
		sink, producer := simtest.NewSink[block](t, left, len(elements))
		simtest.Put(t, sink, elements...)
		simtest.NewReader(t, right, producer, casty.Window(len(elements))).Gets(elements...)
		if inVain := int(largeBlocksEncoded.Load()) - len(large); inVain <= 0 || inVain > 2*128 {
			t.Errorf("%d large elements were encoded in vain, want some, but at most two batches of 128", inVain)
		}
	})
}

// takeBatches plays a consumer by hand, so that it sees each message. It subscribes, takes everything before a position,
// and leaves. It returns the lengths of the batches.
func takeBatches(t *testing.T, in *casty.System, producer simtest.ProducerRef[int], until uint64) (lengths []int) {
	me, messages := simtest.Recorder[casty.StreamConsumerMsg[int]](t, in, "consumer")
	producer.Tell(in, casty.Subscribe[int]{Consumer: me})
	producer.Tell(in, casty.StreamDemand[int]{Consumer: me, Demand: until})
	for received := uint64(0); received < until; {
		if m, ok := (<-messages).(casty.StreamElement[int]); ok && len(m.Elements) > 0 {
			lengths, received = append(lengths, len(m.Elements)), m.Seq+uint64(len(m.Elements))
		}
	}
	producer.Tell(in, casty.Unsubscribe[int]{Consumer: me, Received: until})
	return lengths
}

// Short batches would give a slow loop over Batches fewer elements at once.
func TestLocalBatchesMayBeLong(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		node := w.Node(t, "node")
		sink, producer := simtest.NewSink[int](t, node, 4096)
		simtest.Put(t, sink, simtest.UpTo(4096)...)
		simtest.WantEqual(t, slices.Max(takeBatches(t, node, producer, 4096)), 1024)
	})
}

// A remote successor neither inherits long batches, which could be encoded in vain, nor starts again from one element.
func TestRemoteSuccessorGetsBatchesOf128(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[int](t, left, 4096)
		simtest.Put(t, sink, simtest.UpTo(4096)...)
		takeBatches(t, left, producer, 2048)
		simtest.WantEqual(t, takeBatches(t, right, producer, 2048+512), []int{128, 128, 128, 128})
	})
}

// The default window does not grow for large elements, even if they follow a trickle.
func TestWindowOfLargeElements(t *testing.T) {
	simtest.Everywhere(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		large := strings.Repeat("x", 20_000)
		sink, producer := simtest.NewSink[string](t, left, 100)
		r := simtest.NewReader(t, right, producer)
		for range 10 {
			simtest.Put(t, sink, large)
			r.Gets(large)
		}
		ctx := simtest.Within(t, 5*time.Second)
		for n := 0; sink.Put(ctx, large) == nil; n++ {
			simtest.WantEqual(t, n < 100+256, true, "the buffer and the window limit Put")
		}
	})
}

// A consumer with a window of 1 takes over a backlog. Each of its acknowledgements takes as long as without a backlog:
// compare the two results.
func BenchmarkAcknowledge(b *testing.B) {
	for _, backlog := range []int{1, 65536} {
		b.Run(fmt.Sprint("backlog=", backlog), func(b *testing.B) {
			system := casty.NewSystem(casty.Config{})
			defer system.Close()
			sink, producer := simtest.NewSink[[16]int](b, system, 0)
			first := simtest.NewReader(b, system, producer, casty.AckLate(), casty.Window(backlog))
			simtest.Put(b, sink, make([][16]int, backlog)...)
			casty.Stop(system, first.Consumer)
			<-first.Consumer.Watch(b.Context(), system)
			go func() {
				for sink.Put(b.Context(), [16]int{}) == nil {
				}
			}()
			second := simtest.NewReader(b, system, producer, casty.Window(1))
			for b.Loop() {
				second.Gets([16]int{})
			}
		})
	}
}

// A batch is too large, so the producer halves it. The consumer is not told, though its name is like that of an Ask.
func TestConsumerMayBeNamedLikeAnAsk(t *testing.T) {
	simtest.BetweenNodes(t, func(t *testing.T, w *simtest.World, left, right *casty.System) {
		sink, producer := simtest.NewSink[[]byte](t, left, 200)
		simtest.Put(t, sink, make([][]byte, 100)...)
		for range 100 {
			simtest.Put(t, sink, make([]byte, 100<<10))
		}
		go sink.Complete(t.Context())
		got := 0
		for _, err := range simtest.NewSource(t, right, "ask-prices", producer).All(t.Context()) {
			simtest.NoError(t, err)
			got++
		}
		simtest.WantEqual(t, got, 200)
	})
}
