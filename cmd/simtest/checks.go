package simtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"time"

	"casty"
)

// NoError ends the test if there is an error.
func NoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WantError checks that err wraps another error, unless that is nil, and that it contains each text.
func WantError(t testing.TB, err, is error, texts ...string) {
	t.Helper()
	if err == nil {
		t.Fatal("got no error, want one")
	}
	if is != nil && !errors.Is(err, is) {
		t.Fatalf("got error %v, want %v", err, is)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("error %q does not contain %q", err, text)
		}
	}
}

// WantEqual ends the test unless two values are deeply equal.
func WantEqual[T any](t testing.TB, got, want T, about ...any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v %s", got, want, fmt.Sprint(about...))
	}
}

// Takes checks how long f takes. It is for simulated time only.
func Takes(t testing.TB, least, most time.Duration, f func()) {
	t.Helper()
	start := time.Now()
	f()
	if took := time.Since(start); took < least || took > most {
		t.Errorf("it took %v, want %v to %v", took, least, most)
	}
}

// Within returns a context with a timeout.
func Within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// A Tap is a log handler that gets every message that is sent or delivered.
type Tap func(what string, from, to casty.Address, message any)

func (Tap) Enabled(_ context.Context, level slog.Level) bool { return level == slog.LevelDebug }
func (f Tap) WithAttrs([]slog.Attr) slog.Handler             { return f }
func (f Tap) WithGroup(string) slog.Handler                  { return f }

func (f Tap) Handle(_ context.Context, r slog.Record) error {
	attrs := map[string]any{}
	for a := range r.Attrs {
		attrs[a.Key] = a.Value.Any()
	}
	if from, ok := attrs["from"].(casty.Address); ok {
		f(r.Message, from, attrs["to"].(casty.Address), attrs["message"])
	}
	return nil
}
