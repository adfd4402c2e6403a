package simtest

import (
	"crypto/rand"
	"iter"
	"testing"

	"casty"
)

type (
	ProducerRef[E any] = casty.ActorRef[casty.StreamProducerMsg[E]]
	ConsumerRef[E any] = casty.ActorRef[casty.StreamConsumerMsg[E]]
)

// NewSink spawns a producer with the name "producer".
func NewSink[E any](t testing.TB, in *casty.System, buffer int) (*casty.SinkRef[E], ProducerRef[E]) {
	t.Helper()
	producer := Spawn(t, in, "producer", casty.StreamProducer[E](buffer))
	sink, err := casty.GetSink(t.Context(), in, producer)
	NoError(t, err)
	return sink, producer
}

// Put puts elements, and returns them.
func Put[E any](t testing.TB, sink *casty.SinkRef[E], elements ...E) []E {
	t.Helper()
	for _, element := range elements {
		NoError(t, sink.Put(t.Context(), element))
	}
	return elements
}

// PutAll puts 0 to n-1 into a sink in the background, and completes it. The result is the error of the
// first Put that failed, or of Complete.
func PutAll(t testing.TB, sink *casty.SinkRef[int], n int) (result <-chan error) {
	ctx, done := t.Context(), make(chan error, 1)
	go func() {
		for i := range n {
			if err := sink.Put(ctx, i); err != nil {
				done <- err
				return
			}
		}
		done <- sink.Complete(ctx)
	}()
	return done
}

// NewSource spawns a consumer, and returns its source.
func NewSource[E any](t testing.TB, in *casty.System, name string, producer ProducerRef[E], options ...casty.StreamOption) *casty.SourceRef[E] {
	t.Helper()
	source, err := casty.GetSource(t.Context(), in, Spawn(t, in, name, casty.StreamConsumer(producer, options...)))
	NoError(t, err)
	return source
}

// A Reader is a consumer and the loop over its source, which the test runs step by step.
type Reader[E comparable] struct {
	t        testing.TB
	Producer ProducerRef[E]
	Consumer ConsumerRef[E]
	next     func() (E, error, bool)
}

// NewReader spawns a consumer, which subscribes at once.
func NewReader[E comparable](t testing.TB, in *casty.System, producer ProducerRef[E], options ...casty.StreamOption) Reader[E] {
	t.Helper()
	consumer := Spawn(t, in, "reader-"+rand.Text(), casty.StreamConsumer(producer, options...))
	source, err := casty.GetSource(t.Context(), in, consumer)
	NoError(t, err)
	next, stop := iter.Pull2(source.All(t.Context()))
	t.Cleanup(stop)
	return Reader[E]{t, producer, consumer, next}
}

// NewStream returns both ends of a stream.
func NewStream(t testing.TB, from, to *casty.System, buffer int, options ...casty.StreamOption) (*casty.SinkRef[int], Reader[int]) {
	t.Helper()
	sink, producer := NewSink[int](t, from, buffer)
	return sink, NewReader(t, to, producer, options...)
}

// Gets checks the next elements.
func (r Reader[E]) Gets(want ...E) {
	r.t.Helper()
	for _, element := range want {
		if got, err, _ := r.next(); got != element || err != nil {
			r.t.Fatalf("got %v and %v, want %v", got, err, element)
		}
	}
}

// Ends checks that the loop ends now, with a zero element and an error unless want is nil.
func (r Reader[E]) Ends(want error, texts ...string) {
	r.t.Helper()
	got, err, more := r.next()
	if want != nil {
		WantError(r.t, err, want, texts...)
		var zero E
		if got != zero {
			r.t.Errorf("got %v with the error, want a zero element", got)
		}
		got, err, more = r.next()
	}
	if more {
		r.t.Errorf("got %v and %v, want the end", got, err)
	}
}

// Rest reads the stream to its end.
func (r Reader[E]) Rest() (got []E, last error) {
	for {
		element, err, more := r.next()
		if !more {
			return got, last
		}
		last = err
		if err == nil {
			got = append(got, element)
		}
	}
}

// Consume reads a stream to its end, with a new consumer.
func Consume[E comparable](t testing.TB, in *casty.System, producer ProducerRef[E], options ...casty.StreamOption) ([]E, error) {
	t.Helper()
	return NewReader(t, in, producer, options...).Rest()
}

// WantStream sends n elements through a new stream, and checks that all arrive and that both ends know it.
func WantStream(t testing.TB, from, to *casty.System, n int, options ...casty.StreamOption) {
	t.Helper()
	sink, producer := NewSink[int](t, from, 16)
	completed := PutAll(t, sink, n)
	got, err := Consume(t, to, producer, options...)
	NoError(t, err)
	WantEqual(t, got, UpTo(n))
	NoError(t, <-completed)
	WantError(t, <-producer.Watch(t.Context(), from), casty.ErrStopped)
}

// UpTo returns the numbers from 0 to n-1.
func UpTo(n int) (all []int) {
	for i := range n {
		all = append(all, i)
	}
	return all
}
