package main

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// A ladder shows what happened, from top to bottom, with the producer between the two consumers. A
// message stands where it arrives or is lost, and has an arrowhead only if it arrives.

const lane = 38 // columns between the producer and a consumer

func ladder(out io.Writer, steps []step) {
	fmt.Fprintf(out, "A%*s%*s\n", lane+4, "producer", lane-2, "B")
	for _, t := range steps {
		switch {
		case t.what != "":
			what := strings.ReplaceAll(t.what, "X", t.x.String())
			rung(out, t.x, t.at, "", what, " ", "")
		case t.heard != nothing && t.late:
			rung(out, t.x, 1-t.at, "──", t.heard.String()+" (late)", "─", "▶")
		case t.heard != nothing:
			rung(out, t.x, 1-t.at, "──", t.heard.String(), "─", "▶")
		case t.violates != "": // by sending a message, which has not arrived yet
			rung(out, t.x, t.at, "──", t.said.String()+", on its way", " ", "")
		}
		for t.lost != 0 {
			rung(out, t.x, 1-t.at, "──", t.lost.pop().String()+" ✗", " ", "")
		}
	}
}

// rung prints a line between the producer and consumer x. It begins at one side of the connection, and
// leads to the other.
func rung(out io.Writer, x name, from side, tail, words, fill, tip string) {
	words = " " + words + " "
	gap := strings.Repeat(fill, lane-utf8.RuneCountInString(tail+words+tip))
	line := tail + words + gap + tip
	if x == A == (from == atProducer) { // to the left
		line = strings.Replace(tip, "▶", "◀", 1) + gap + words + tail
	}
	other := strings.Repeat(" ", lane)
	if x == A {
		fmt.Fprintf(out, "│%s│%s│\n", line, other)
	} else {
		fmt.Fprintf(out, "│%s│%s│\n", other, line)
	}
}

func (x name) String() string { return "AB"[x : x+1] }

func (m message) String() string {
	names := []string{"nothing", "Subscribe", "StreamDemand", "StreamFinished", "StreamCancel", "Unsubscribe",
		"Subscribed", "StreamElement", "StreamCompleted", "StreamClosed", "StreamRefused"}
	switch name := names[m.kind()]; m.kind() {
	case StreamDemand:
		return fmt.Sprintf("%s{%d, %d}", name, m.seq(), m.demand())
	case StreamFinished, StreamCancel, StreamClosed, StreamRefused:
		return name
	case StreamElement:
		if m.length() == 0 {
			return fmt.Sprintf("%s{%d}, empty", name, m.seq())
		}
		fallthrough
	default:
		return fmt.Sprintf("%s{%d}", name, m.seq())
	}
}
