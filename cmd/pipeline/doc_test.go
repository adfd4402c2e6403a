package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// These tests run the commands of the package comment, and look for what it says that they show.
// TestBreakIt does the same for the section "Break it yourself".

// documented returns the arguments of the first command in the package comment that contains a text, and
// the pattern that its output is searched for with grep, if any.
func documented(t *testing.T, part string) (args, grep string) {
	t.Helper()
	source, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^//\t(?:go run \./cmd/|\./|/tmp/)pipeline\b([^|&>\n]*)(?:\| grep (?:-E )?'?([^'\s]+))?.*\n`)
	for _, command := range commands.FindAllStringSubmatch(string(source), -1) {
		if strings.Contains(command[0], part) {
			return command[1], command[2]
		}
	}
	t.Fatalf("no command with %q", part)
	return "", ""
}

// runDocumented runs such a command, and returns its output.
func runDocumented(t *testing.T, part string) (out string) {
	t.Helper()
	args, grep := documented(t, part)
	for line := range strings.Lines(start(t, "%s", args).exits(0)) {
		if regexp.MustCompile(grep).MatchString(line) {
			out += line
		}
	}
	return out
}

// The run without flags shows back pressure: while the client is busy, each sensor waits in Put.
func TestFirstRun(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	out := runDocumented(t, "pipeline\n")
	_, rest, _ := strings.Cut(out, "client   is busy")
	busy, after, _ := strings.Cut(rest, "client   is ready again")
	if strings.Contains(busy, "\nreading ") {
		t.Error("the client shows readings while it is busy")
	}
	for _, sensor := range sensors {
		if !strings.Contains(strings.TrimSuffix(out, after), sensor.Name+": Put is waiting") {
			t.Errorf("%v does not say that it is waiting", sensor)
		}
	}
	checkPutsWaited(t, after, 500*time.Millisecond)
	if !strings.Contains(after, "60 readings pushed, 60 received") {
		t.Error("not all readings have arrived")
	}
}

// The trace of a single stream stops at the demand while Put waits.
func TestTraceShowsBackPressure(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	out := runDocumented(t, "-trace |")
	if strings.Contains(out, "sensor-humidity │") || strings.Contains(out, "✗") || !strings.Contains(out, "temp: Put is waiting") {
		t.Error("there is another stream, or a loss, or no Put that waits")
	}
	busy, after, _ := strings.Cut(out, "client   is ready again")
	demand, sent := 0, 0
	for _, m := range findNumbers(`StreamDemand\{Received: \d+, Demand: (\d+)`, busy) {
		demand = max(demand, m[0])
	}
	for _, m := range findNumbers(`StreamElement\{Seq: (\d+), elements: (\d+)`, busy) {
		sent = max(sent, m[0]+m[1])
	}
	if demand < 6 || demand > 7 || sent < 6 || sent > demand || !strings.Contains(after, "StreamCompleted{Seq: 20}") {
		t.Errorf("when the client is ready again, %d elements are demanded, and %d sent", demand, sent)
	}
}

func TestCutShowsLossAndRepair(t *testing.T) {
	t.Parallel()
	out := runDocumented(t, "-cut")
	repairs := findNumbers(`(?s)StreamElement\{Seq: (\d+), elements: [1-9]\} ─+✗.*?◀─+ Subscribe\{From: (\d+)\}`, out)
	if len(repairs) == 0 || repairs[0][0] != repairs[0][1] {
		t.Errorf("no element is lost, or no Subscribe asks for it: %v", repairs)
	}
	if got := numbers(out, "reading", sensors[0]); fmt.Sprint(got) != "[1 2 3 4 5]" {
		t.Errorf("the readings are %v", got)
	}
	if lines := strings.Count(out, "\n"); lines > 60 {
		t.Errorf("%d lines are too many to read", lines)
	}
}

// findNumbers returns the submatches of each match of a pattern, as numbers.
func findNumbers(pattern, text string) (all [][]int) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		numbers := make([]int, len(match)-1)
		for i := range numbers {
			numbers[i], _ = strconv.Atoi(match[i+1])
		}
		all = append(all, numbers)
	}
	return all
}

func TestSlowClientSlowsTheSensors(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	checkPutsWaited(t, runDocumented(t, "-slow"), 500*time.Millisecond)
}

// checkPutsWaited checks that every sensor reports that it has waited for at least some time.
func checkPutsWaited(t *testing.T, out string, least time.Duration) {
	t.Helper()
	matches := regexp.MustCompile(`Put waited for (\S+)`).FindAllStringSubmatch(out, -1)
	if len(matches) != len(sensors) {
		t.Errorf("%d sensors have waited", len(matches))
	}
	for _, match := range matches {
		if waited, err := time.ParseDuration(match[1]); err != nil || waited < least {
			t.Errorf("a Put waited for only %s", match[1])
		}
	}
}

// The commands about TLS run with a free port, a temporary directory, and faster readings.
func TestNodeRefusesClientWithoutCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := func(part, more string) *process {
		args, _ := documented(t, part)
		return startIn(t, dir, "%s %s", args, more)
	}
	run("certificates", "").exits(0)
	node := run("node -nodes 1", "-address 127.0.0.1:0 -interval 5ms")
	stranger := run("client -producers 1\n", "-seeds "+node.address())
	stranger.exits(1)
	stranger.stderr.await(t, "only one side uses TLS")
	node.stderr.await(t, "only one side uses TLS")
	run("client -producers 1 -tls", "-seeds "+node.address()).exits(0)
	node.exits(0)
}
