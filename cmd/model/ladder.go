package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// A ladder shows what happened, from top to bottom, with the producer on the left and the consumers on the
// right. A message stands where it arrives or is lost, and has an arrowhead only if it arrives.

var column = [...]int{A: 58, B: 79} // of each consumer's line; the producer's is in column 0

func ladder(out io.Writer, steps []step) {
	heading := fmt.Sprintf("producer%*s", column[A]-7, "consumer A")
	lines := fmt.Sprintf("│%*s", column[A], "│")
	if slices.ContainsFunc(steps, func(t step) bool { return t.x == B }) {
		heading += fmt.Sprintf("%*s", column[B]-column[A], "consumer B")
		lines += fmt.Sprintf("%*s", column[B]-column[A], "│")
	}
	fmt.Fprintln(out, heading)
	for _, t := range steps {
		// rung prints text over the lines, beginning next to that of the producer or of the step's consumer.
		rung := func(at side, text string) {
			row, start := []rune(lines), 2
			if at == atConsumer {
				start = column[t.x] - 1 - utf8.RuneCountInString(text)
			}
			copy(row[start:], []rune(text))
			fmt.Fprintln(out, string(row))
		}
		sender := 1 - t.at
		switch {
		case t.what != "":
			rung(t.at, strings.ReplaceAll(t.what, "X", t.x.String()))
		case t.heard != nothing && t.late:
			rung(sender, arrow(t.x, sender, t.heard.String()+" (late)", "▶"))
		case t.heard != nothing:
			rung(sender, arrow(t.x, sender, t.heard.String(), "▶"))
		case t.violates != "": // by sending a message, which has not arrived yet
			rung(t.at, arrow(t.x, t.at, t.said.String()+", on its way", ""))
		}
		for t.lost != 0 {
			rung(sender, arrow(t.x, sender, t.lost.pop().String(), "✗"))
		}
	}
}

// arrow returns an arrow between the producer and consumer x, with words in its middle. If the message does not
// arrive, the arrow stops short.
func arrow(x name, from side, words, tip string) string {
	dashes := column[x] - 5 - len(words)
	tail, head := strings.Repeat("─", dashes/2), strings.Repeat("─", dashes-dashes/2-1)
	if tip != "▶" {
		head = strings.TrimSuffix(head, "────")
	}
	if from == atProducer {
		return tail + " " + words + " " + head + tip
	}
	return strings.Replace(tip, "▶", "◀", 1) + head + " " + words + " " + tail
}

func (x name) String() string { return "AB"[x : x+1] }

// String writes a message as the README does, where the elements are the letters from a on.
func (m message) String() string {
	switch m.kind() {
	case Subscribe:
		return fmt.Sprintf("Subscribe{From: %d}", m.seq())
	case StreamDemand:
		return fmt.Sprintf("StreamDemand{Received: %d, Demand: %d}", m.seq(), m.demand())
	case StreamFinished:
		return "StreamFinished{}"
	case StreamCancel:
		return "StreamCancel{}"
	case Unsubscribe:
		return fmt.Sprintf("Unsubscribe{Received: %d}", m.seq())
	case Subscribed:
		return fmt.Sprintf("Subscribed{Seq: %d}", m.seq())
	case StreamElement:
		return fmt.Sprintf("StreamElement{Seq: %d, Elements: %c}", m.seq(), []rune("abcdefg")[m.seq():][:m.length()])
	case StreamCompleted:
		return fmt.Sprintf("StreamCompleted{Seq: %d}", m.seq())
	case StreamClosed:
		return "StreamClosed{}"
	case StreamRefused:
		return "StreamRefused{}"
	}
	return "nothing"
}
