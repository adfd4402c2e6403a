package simtest

import (
	"context"
	"testing"

	"casty"
)

// Spawn spawns an actor, or ends the test.
func Spawn[M any](t testing.TB, in casty.Place, name string, b casty.Behavior[M]) casty.ActorRef[M] {
	t.Helper()
	ref, err := casty.Spawn(in, name, b)
	NoError(t, err)
	return ref
}

// A Question asks for its own value.
type Question[M any] struct {
	Value   M
	ReplyTo casty.ActorRef[M]
}

// Echo is a behavior that answers each question with its value.
func Echo[M any](self *casty.Actor[Question[M]]) {
	for q := range self.Messages() {
		q.ReplyTo.Tell(self, q.Value)
	}
}

// Ask asks an actor a [Question].
func Ask[M any](ctx context.Context, from casty.Place, to casty.ActorRef[Question[M]], value M) (M, error) {
	return casty.Ask(ctx, from, to, func(replyTo casty.ActorRef[M]) Question[M] { return Question[M]{value, replyTo} })
}

// WantEcho checks that an actor answers a question with its value.
func WantEcho[M any](t testing.TB, from casty.Place, to casty.ActorRef[Question[M]], value M) {
	t.Helper()
	got, err := Ask(t.Context(), from, to, value)
	NoError(t, err)
	WantEqual(t, got, value)
}

// Idle is a behavior that reads no messages.
func Idle[M any](self *casty.Actor[M]) { <-self.Done() }

// Recorder spawns an actor whose messages the test reads from a channel.
func Recorder[M any](t testing.TB, in casty.Place, name string) (casty.ActorRef[M], <-chan M) {
	t.Helper()
	messages := make(chan M, 1000)
	return Spawn(t, in, name, func(self *casty.Actor[M]) {
		for msg := range self.Messages() {
			messages <- msg
		}
	}), messages
}

// ParseRef returns a ref to the actor with a URI, whatever messages that takes.
func ParseRef[M any](t testing.TB, uri string) (ref casty.ActorRef[M]) {
	t.Helper()
	NoError(t, ref.UnmarshalText([]byte(uri)))
	return ref
}
