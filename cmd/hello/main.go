// Hello streams greetings from one process to another.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	"casty"
)

// Both processes find the stream by this key.
var greetings = casty.NewServiceKey[casty.StreamProducerMsg[string]]("greetings")

func produce(ctx context.Context, address string) {
	node := must(casty.StartNode(casty.Config{Address: address}))
	producer := must(casty.Spawn(node, "greeter", casty.Discoverable(greetings, casty.StreamProducer[string](2))))
	sink := must(casty.GetSink(ctx, node, producer))
	fmt.Println("waiting at", node.Address(), "for a consumer")
	for n := range 5 {
		check(sink.Put(ctx, fmt.Sprint("hello ", n))) // waits while the buffer, of 2, is full
		fmt.Println("put hello", n)
	}
	check(sink.Complete(ctx)) // waits until the consumer has everything
	check(node.Close())
}

func consume(ctx context.Context, address string) {
	fmt.Println("waiting for the producer at", address)
	client := must(casty.Connect(ctx, casty.Config{Seeds: []string{address}}))
	for listing := range casty.Listings(ctx, client, greetings) { // now, and after each change
		if len(listing.Instances) > 0 {
			// If this process is killed, greetings that have arrived but are not yet printed can be lost. If you give
			// StreamConsumer the option casty.AckLate(), the next consumer gets them, but some greetings may repeat.
			consumer := must(casty.Spawn(client, "reader", casty.StreamConsumer(listing.Instances[0].Ref)))
			for greeting, err := range must(casty.GetSource(ctx, client, consumer)).All(ctx) {
				check(err)
				fmt.Println("got", greeting)
			}
			check(client.Close()) // also ends the loop over the listings
		}
	}
}

func main() {
	flag.Usage = func() {
		fmt.Fprintln(flag.CommandLine.Output(), "usage: hello produce|consume [-address host:port]")
		flag.PrintDefaults()
	}
	address := flag.String("address", "127.0.0.1:25530", "`host:port` of the producer")
	flag.Parse()
	role := flag.Arg(0)
	flag.CommandLine.Parse(flag.Args()[min(1, flag.NArg()):]) // flags may follow the role
	run := map[string]func(context.Context, string){"produce": produce, "consume": consume}[role]
	if run == nil || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	// The ten minutes limit the whole run, even if the stream is healthy. For a longer stream, remove the timeout.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	run(ctx, *address)
	check(ctx.Err()) // if the time has run out
}

func must[T any](value T, err error) T { check(err); return value }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
