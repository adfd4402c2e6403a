package simtest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"casty"
)

// Programs that were written for earlier versions must still compile and work. Each of these tests uses a part of the
// API as it was first released.
func TestProgramWithActorsServicesAndStreams(t *testing.T) {
	type job struct {
		ID      int
		ReplyTo casty.ActorRef[string]
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	quiet, listener := slog.New(slog.DiscardHandler), must(net.Listen("tcp", "127.0.0.1:0"))
	var node *casty.System = must(casty.StartNode(casty.Config{Name: "earlier", Address: listener.Addr().String(), Listener: listener,
		Seeds: nil, TLS: nil, Logger: quiet, Heartbeat: time.Second, Mailbox: 512, MaxMessage: 1 << 20}))
	defer node.Close()
	client := must(casty.Connect(ctx, casty.Config{Name: "earlier", Seeds: []string{node.Address()}, Logger: quiet,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}}))
	defer client.Close()

	var behavior casty.Behavior[job] = func(self *casty.Actor[job]) {
		var host casty.Host = self
		var place casty.Place = host
		var _ casty.ActorRef[job] = self.Ref()
		var _ context.Context = self.Context()
		var _ iter.Seq[job] = self.Messages()
		for {
			select {
			case j := <-self.Mailbox():
				j.ReplyTo.Tell(place, fmt.Sprint("job ", j.ID))
			case <-self.Done():
				return
			}
		}
	}
	var key casty.ServiceKey[job] = casty.NewServiceKey[job]("jobs")
	worker := must(casty.Spawn(node, "worker", casty.Discoverable(key, behavior)))
	check(casty.Register(node, key, worker))
	check(casty.WaitForMembers(ctx, client, 1))
	wantEqual(t, casty.Members(client), []string{node.Address()})
	var instance casty.ServiceInstance[job]
	for listing := range casty.Listings(ctx, client, key) {
		if len(listing.Instances) > 0 && listing.Key == key {
			instance = listing.Instances[0]
			break
		}
	}
	wantEqual(t, instance, casty.ServiceInstance[job]{Ref: worker, Node: node.Address()})
	wantEqual(t, casty.Lookup(client, key), casty.Listing[job]{Key: key, Instances: []casty.ServiceInstance[job]{instance}})
	wantEqual(t, must(casty.Ask(ctx, client, instance.Ref, func(replyTo casty.ActorRef[string]) job { return job{7, replyTo} })), "job 7")

	var address casty.Address = must(casty.ParseAddress(worker.Address().URI()))
	wantEqual(t, address, casty.Address{System: "earlier", Host: node.Address(), Name: "worker", Incarnation: address.Incarnation})
	wantEqual(t, address.String(), worker.String())
	var decoded casty.ActorRef[job]
	check(decoded.GobDecode(must(worker.GobEncode())))
	wantEqual(t, decoded, worker)
	casty.Deregister(node, key, worker)
	gone := worker.Watch(ctx, client)
	casty.Stop(node, worker)
	wantEqual(t, errors.Is(<-gone, casty.ErrStopped), true)

	var producer casty.ActorRef[casty.StreamProducerMsg[int]] = must(casty.Spawn(node, "producer", casty.StreamProducer[int](8)))
	options := []casty.StreamOption{casty.Window(16), casty.IdleTimeout(time.Minute), casty.PeerTimeout(time.Minute)}
	var consumer casty.ActorRef[casty.StreamConsumerMsg[int]] = must(casty.Spawn(client, "consumer", casty.StreamConsumer(producer, options...)))
	var sink *casty.SinkRef[int] = must(casty.GetSink(ctx, node, producer))
	var source *casty.SourceRef[int] = must(casty.GetSource(ctx, client, consumer))
	failed := make(chan error, 1)
	go func() {
		for n := range 100 {
			sink.Put(ctx, n)
		}
		failed <- sink.Fail(ctx, errors.New("out of numbers"))
	}()
	sum := 0
	for n, err := range source.All(ctx) {
		if sum += n; err != nil && !strings.Contains(err.Error(), "out of numbers") {
			t.Error(err)
		}
	}
	wantEqual(t, sum, 4950)
	check(<-failed)
	wantEqual(t, errors.Is(sink.Put(ctx, 1), casty.ErrCompleted), true)
	wantEqual(t, node.DeadLetters(), 0)

	var _ = []error{casty.ErrStopped, casty.ErrUnreachable, casty.ErrMailboxFull, casty.ErrWrongType, casty.ErrUnsendable, casty.ErrClosed,
		casty.ErrNotLocal, casty.ErrCompleted, casty.ErrCancelled, casty.ErrAlreadySubscribed, casty.ErrCannotResume, casty.ErrIdle}
	// The log shows these messages to programs that read it.
	var _ = []casty.StreamProducerMsg[int]{casty.Subscribe[int]{Consumer: consumer, From: 0},
		casty.StreamDemand[int]{Consumer: consumer, Received: 1, Demand: 2}, casty.StreamFinished[int]{Consumer: consumer},
		casty.StreamCancel[int]{Consumer: consumer}, casty.Unsubscribe[int]{Consumer: consumer, Received: 1}}
	var _ = []casty.StreamConsumerMsg[int]{casty.Subscribed[int]{Seq: 0}, casty.StreamElement[int]{Seq: 0, Elements: []int{1}},
		casty.StreamCompleted[int]{Seq: 1}, casty.StreamFailed[int]{Seq: 1, Reason: ""}, casty.StreamClosed[int]{}, casty.StreamRefused[int]{Reason: ""}}
}

func TestProgramWithAckLateAndRefsAsText(t *testing.T) {
	ctx, system := t.Context(), casty.NewSystem(casty.Config{})
	defer system.Close()
	producer := must(casty.Spawn(system, "producer", casty.StreamProducer[int](8)))
	var decoded casty.ActorRef[casty.StreamProducerMsg[int]]
	check(decoded.UnmarshalText(must(producer.MarshalText())))
	wantEqual(t, decoded, producer)
	consumer := must(casty.Spawn(system, "consumer", casty.StreamConsumer(decoded, casty.AckLate())))
	sink, source := must(casty.GetSink(ctx, system, producer)), must(casty.GetSource(ctx, system, consumer))
	wantEqual(t, sink.String()+", "+source.String(), fmt.Sprintf("sink of %v, source of %v", producer, producer))
	check(sink.Put(ctx, 1))
	for range source.All(ctx) {
		break // cancels the stream, also with AckLate
	}
	wantEqual(t, errors.Is(sink.Complete(ctx), casty.ErrCancelled), true)
	var _ casty.StreamProducerMsg[int] = casty.StreamCancel[int]{Consumer: consumer, Reason: ""}
	var _ casty.StreamConsumerMsg[int] = casty.Subscribed[int]{Seq: 0, Fields: []string{}}
}

func TestProgramWithKeepOpenAndBatches(t *testing.T) {
	ctx, system := t.Context(), casty.NewSystem(casty.Config{})
	defer system.Close()
	producer := must(casty.Spawn(system, "producer", casty.StreamProducer[int](8)))
	sink := must(casty.GetSink(ctx, system, producer))
	for n := range 3 {
		check(sink.Put(ctx, n))
	}
	newSource := func() *casty.SourceRef[int] {
		var keepOpen casty.StreamOption = casty.KeepOpen()
		consumer := must(casty.Spawn(system, "consumer", casty.StreamConsumer(producer, keepOpen)))
		return must(casty.GetSource(ctx, system, consumer))
	}
	for n := range newSource().All(ctx) {
		if n == 1 {
			break // leaves this element, the stream and the name to the next consumer
		}
	}
	completed := make(chan error, 1)
	go func() { completed <- sink.Complete(ctx) }()
	var batches iter.Seq2[[]int, error] = newSource().Batches(ctx)
	var rest []int
	for batch, err := range batches {
		check(err)
		rest = append(rest, batch...)
	}
	wantEqual(t, rest, []int{1, 2})
	check(<-completed)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T { check(err); return value }

func wantEqual[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}
