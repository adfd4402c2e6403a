package main

import (
	"bytes"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"casty"
)

// TestTrace checks that each kind of message is drawn.
func TestTrace(t *testing.T) {
	t.Parallel()
	out := start(t, "-trace -interval 5ms -window 4").exits(0)
	for _, want := range []string{
		`◀─+ Subscribe\{From: 0\} ─+ │ reader-\d`,
		`─+ Subscribed\{Seq: 0\} ─+▶ │ reader-\d`,
		`◀─+ StreamDemand\{Received: 0, Demand: 4\} ─+ │ reader-\d`,
		`─+ StreamElement\{Seq: 0, elements: 1\} ─+▶ │ reader-\d`,
		`─+ StreamCompleted\{Seq: 20\} ─+▶ │ reader-\d`,
		`◀─+ StreamFinished\{\} ─+ │ reader-\d`,
		`─+ StreamClosed\{\} ─+▶ │ reader-\d`,
	} {
		if !regexp.MustCompile(`(?m)^    sensor-temp │ ` + want + `$`).MatchString(out) {
			t.Errorf("no %s", want)
		}
	}
}

// Nothing is cut here, but two equal messages are on their way at once.
func TestTraceWithoutLoss(t *testing.T) {
	t.Parallel()
	if out := start(t, "-trace -interval 0 -readings 8 -window 2 -slow 50ms").exits(0); strings.Contains(out, "✗") {
		t.Error("the trace draws a loss")
	}
}

// In the events, an element's number alone means that it is sent, and with ▶ that it arrives.
func TestTraceOfLostMessages(t *testing.T) {
	for events, want := range map[string]string{
		"0 0▶ 1 2 3 3▶ 1 1▶ 2": "0▶ 1✗ 2✗ 3▶ 1▶",
		"0 0 0▶ 0▶":            "0▶ 0▶",
		"0 1 0 0▶ 1▶ 0▶":       "0▶ 1▶ 0▶",
		"0 0 0▶ 1 1▶":          "0▶ 0✗ 1▶",
	} {
		var out bytes.Buffer
		log := slog.New(&trace{Handler: slog.DiscardHandler, out: &console{w: &out}, single: true, sent: map[casty.Address][]streamMsg{}})
		for _, event := range strings.Fields(events) {
			what := "casty: told"
			if strings.HasSuffix(event, "▶") {
				what = "casty: delivered"
			}
			log.Debug(what, "from", casty.Address{Name: "producer"}, "to", casty.Address{Name: "consumer"},
				"message", casty.StreamElement[Alert]{Seq: uint64(event[0] - '0')})
		}
		got := regexp.MustCompile(`.*Seq: (\d).*([▶✗]).*\n`).ReplaceAllString(out.String(), "$1$2 ")
		if strings.TrimSpace(got) != want {
			t.Errorf("%s: got %s, want %s", events, got, want)
		}
	}
}
