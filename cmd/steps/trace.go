package main

// This file prints the messages for the flag -trace. You can skip it.

import (
	"fmt"
	"io"
	"log"
	"strings"
)

var trace = log.New(io.Discard, "  ", 0)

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

func (r ref) String() string { return r.Host + "/" + r.Name }

// describe returns a message with the names of its fields, and with letters in place of their numbers.
func describe(msg any) string {
	switch m := msg.(type) {
	case rune:
		return fmt.Sprintf("%q", m)
	case StreamElement:
		return fmt.Sprintf("StreamElement{Seq:%d Elements:%c}", m.Seq, m.Elements)
	}
	return strings.TrimPrefix(fmt.Sprintf("%T%+v", msg, msg), "main.")
}
