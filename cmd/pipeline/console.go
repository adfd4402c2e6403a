package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	columns = 80              // longer lines would wrap in a small terminal
	silent  = 3 * time.Second // longer waits are reported
)

// A console prints lines, which can come from any goroutine.
type console struct {
	mu  sync.Mutex
	w   io.Writer
	err error // why a line could not be written
}

// say prints a line that begins with its subject.
func (c *console) say(subject, format string, args ...any) {
	c.print(shorten(fmt.Sprintf("%-8s %s", subject, fmt.Sprintf(format, args...)), columns))
}

// sayInFull is like say, but continues a long text on further lines instead of cutting it off.
func (c *console) sayInFull(subject, text string) {
	lines, line := "", fmt.Sprintf("%-8s", subject)
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > columns {
			lines, line = lines+line+"\n", strings.Repeat(" ", 8)
		}
		line += " " + word
	}
	c.print(lines + line)
}

// print prints one or more lines. It removes control characters, as peers can send any text.
func (c *console) print(text string) {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return -1
		}
		return r
	}, text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := fmt.Fprintln(c.w, text); err != nil {
		c.err = fmt.Errorf("standard output: %w", err)
	}
}

// await waits for a condition that only puts the output in order, and reports whether it has become true. It gives up
// after about three seconds, because a change to the program can make the condition impossible. It measures that time
// in short waits, so that a pause in the output, as by a pager or Ctrl-S, counts as only one of them.
func (c *console) await(condition func() bool) bool {
	for range 3000 {
		c.mu.Lock() // waits while the output is paused
		isTrue := condition()
		c.mu.Unlock()
		if isTrue {
			return true
		}
		time.Sleep(time.Millisecond)
	}
	return false
}

// shorten cuts text to a number of characters.
func shorten(text string, most int) string {
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most-1]) + "…"
	}
	return text
}

// count returns a number with its noun, as in "1 node" and "3 nodes".
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
