package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

func readme(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The Go code in the README is part of this program.
func TestREADMECode(t *testing.T) {
	program, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(readme(t), "```go\n")
	code, _, _ = strings.Cut(code, "```")
	if code == "" || !strings.Contains(string(program), code) {
		t.Errorf("this is not in main.go:\n%s", code)
	}
}

// The pipeline prints the lines that the README shows. Only ports, and what differs between sensors,
// can be others.
func TestREADMEPipeline(t *testing.T) {
	_, shown, _ := strings.Cut(readme(t), "\n$ go run ./cmd/pipeline\n")
	shown, _, _ = strings.Cut(shown, "```")
	output, err := exec.Command("go", "run", "../pipeline").CombinedOutput()
	if err != nil || shown == "" {
		t.Fatalf("%v: %s", err, output)
	}
	changing := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	printed := strings.Split(changing.ReplaceAllString(string(output), "HOST"), "\n")
	for line := range strings.Lines(changing.ReplaceAllString(shown, "HOST")) {
		if line = strings.TrimSpace(line); line != "..." && !slices.Contains(printed, line) {
			t.Errorf("the pipeline does not print %q", line)
		}
	}
}

// The README's picture shows the messages that the two ends of a stream send, in this order.
func TestREADMEPicture(t *testing.T) {
	_, picture, _ := strings.Cut(readme(t), "\n## How demand works\n")
	picture, _, _ = strings.Cut(picture, "\n## ")
	shown := regexp.MustCompile(`\w+\{.*?\}`).FindAllString(picture, -1)
	var sent []string
	simtest.InBubble(t, func(t *testing.T) { sent = lossyStream(t) })
	sent = sent[:min(len(sent), len(shown))] // the picture ends when everything has arrived
	if len(shown) == 0 || !slices.Equal(sent, shown) {
		t.Errorf("the README shows\n%s\nbut the stream sends\n%s", strings.Join(shown, "\n"), strings.Join(sent, "\n"))
	}
}

// lossyStream runs a stream of three elements, whose connection breaks when the third is on its way. It
// returns the messages of the stream.
func lossyStream(t *testing.T) []string {
	ctx, network, log := t.Context(), simnet.New(1), &messages{Handler: slog.DiscardHandler}
	network.Set(simnet.Conditions{Latency: time.Millisecond}) // so that the order of messages is always the same
	start := func(host string, seeds ...string) *casty.System {
		return must(casty.StartNode(casty.Config{
			Listener: network.Listen(host), Dial: network.Dialer(host), Seeds: seeds, Logger: slog.New(log)}))
	}
	left, right := start("left"), start("right", "left:1")
	defer left.Close()
	defer right.Close()
	producer := must(casty.Spawn(left, "producer", casty.StreamProducer[string](2)))
	sink := must(casty.GetSink(ctx, left, producer))
	check(sink.Put(ctx, "a"))
	check(sink.Put(ctx, "b"))
	time.Sleep(300 * time.Millisecond) // so that the two ends have their heartbeats at different times
	consumer := must(casty.Spawn(right, "consumer", casty.StreamConsumer(producer, casty.Window(2))))
	source := must(casty.GetSource(ctx, right, consumer))
	time.Sleep(100 * time.Millisecond)
	check(sink.Put(ctx, "c"))
	go sink.Complete(ctx)
	toRight := simnet.Route{From: "left", To: "right"}
	for element, err := range source.All(ctx) {
		check(err)
		if element == "b" { // now the consumer demands c
			network.Stall(toRight)
		}
		time.Sleep(100 * time.Millisecond) // the loop takes this long for each element
		if element == "b" {
			network.Cut(toRight)
		}
	}
	return log.texts
}

// messages is a log handler that keeps the messages that the ends of a stream send.
type messages struct {
	slog.Handler
	mu    sync.Mutex
	texts []string
}

func (m *messages) Enabled(context.Context, slog.Level) bool { return true }

func (m *messages) Handle(_ context.Context, r slog.Record) error {
	if r.Message != "casty: told" {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r.Attrs(func(a slog.Attr) bool {
		switch msg := a.Value.Any().(type) {
		case casty.Subscribe[string]:
			m.add("Subscribe{From: %d}", msg.From)
		case casty.Subscribed[string]:
			m.add("Subscribed{Seq: %d}", msg.Seq)
		case casty.StreamDemand[string]:
			m.add("StreamDemand{Received: %d, Demand: %d}", msg.Received, msg.Demand)
		case casty.StreamFinished[string]:
			m.add("StreamFinished{}")
		case casty.StreamElement[string]:
			m.add("StreamElement{Seq: %d, Elements: %v}", msg.Seq, msg.Elements)
		case casty.StreamCompleted[string]:
			m.add("StreamCompleted{Seq: %d}", msg.Seq)
		}
		return true
	})
	return nil
}

func (m *messages) add(format string, args ...any) {
	m.texts = append(m.texts, fmt.Sprintf(format, args...))
}
