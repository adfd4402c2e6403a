package main

// This file prints the messages for the flag -trace. You can skip it.

import (
	"fmt"
	"io"
	"log"
	"regexp"
	"strings"
	"sync"
)

var (
	trace     = log.New(io.Discard, "  ", 0)
	nodeNames sync.Map // by host
	events    sync.Map // the texts of those that the current run has had
	tcpHost   = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	aside     = regexp.MustCompile(`unlists|(left|right) \w+ (left|right)|client lists client`)
)

// traceNames begins a run. It gives nodes the names that the trace prints in place of their random ports.
func traceNames(nodes map[string]*node) {
	nodeNames.Clear()
	events.Clear()
	for name, n := range nodes {
		nodeNames.Store(n.host, name)
	}
}

// named replaces the hosts in a text with their names.
func named(text string) string {
	return tcpHost.ReplaceAllStringFunc(text, func(host string) string {
		name, _ := nodeNames.LoadOrStore(host, host)
		return name.(string)
	})
}

// traceEvent prints a line that is marked with ==. In a run with a client, it leaves out the repeats and the asides.
func traceEvent(format string, args ...any) {
	text := named(fmt.Sprintf(format, args...))
	_, isRepeat := events.LoadOrStore(text, true)
	if _, hasClient := nodeNames.Load("client"); !hasClient || (!isRepeat && !aside.MatchString(text)) {
		trace.Print("== ", text)
	}
}

// traceArrival must be called before the message is in the mailbox, or the answer could be printed first.
func traceArrival(to ref, msg any) {
	remark := ""
	if m, ok := msg.(Subscribe); ok && m.From > 0 {
		remark = "  (after a gap)"
	}
	trace.Printf("to %-15v %s%s", to, describe(msg), remark)
}

func traceLoss(to ref, msg any) { trace.Printf("to %-15v %s  ✗ lost", to, describe(msg)) }
func traceOverflow(msg any)     { trace.Printf("   ✗ the mailbox is full, so %s is lost", describe(msg)) }

func (r ref) String() string { return named(r.Host) + "/" + r.Name }

// describe returns a message with the names of its fields, and with letters in place of their numbers.
func describe(msg any) string {
	switch m := msg.(type) {
	case rune:
		return fmt.Sprintf("%q", m)
	case StreamElement:
		return fmt.Sprintf("StreamElement{Seq:%d Elements:%c}", m.Seq, m.Elements)
	}
	return named(strings.TrimPrefix(fmt.Sprintf("%T%+v", msg, msg), "main."))
}
