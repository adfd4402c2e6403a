package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"casty"
	"casty/cmd/simtest"
)

func build(t *testing.T, path string) (binary string) {
	t.Helper()
	if testing.Short() {
		t.Skip("builds the program")
	}
	binary = filepath.Join(t.TempDir(), "hello.exe") // Windows needs the extension
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", binary, path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return binary
}

// Either process can be started first. Both print the five greetings, and exit.
func TestHello(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	binary := build(t, ".")
	for _, order := range [][2]string{{"produce", "consume"}, {"consume", "produce"}} {
		t.Run(order[0]+" first", func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0") // finds a free port
			if err != nil {
				t.Fatal(err)
			}
			address := listener.Addr().String()
			listener.Close()
			first := start(ctx, t, binary, order[0], "-address", address)
			line, _ := first.out.ReadString('\n') // "waiting": it has started
			second := start(ctx, t, binary, "-address", address, order[1])
			first.prints(t, line, output(order[0], address))
			second.prints(t, "", output(order[1], address))
		})
	}
}

// With port 0, the producer prints the port that it has got, and a consumer finds it there.
func TestAnyPort(t *testing.T) {
	binary := build(t, ".")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	producer := start(ctx, t, binary, "produce", "-address", "127.0.0.1:0")
	line, _ := producer.out.ReadString('\n')
	var address string
	if _, err := fmt.Sscanf(line, "waiting at %s", &address); err != nil || strings.HasSuffix(address, ":0") {
		t.Fatalf("the producer says %q", line)
	}
	start(ctx, t, binary, "consume", "-address", address).prints(t, "", output("consume", address))
	producer.prints(t, line, output("produce", address))
}

// In a copy with a long stream, one side returns an error at the tenth greeting, and the other side learns of it.
func TestOneSideFails(t *testing.T) {
	for _, test := range []struct {
		name, after, condition   string
		producerErr, consumerErr error
	}{
		{"producer", `fmt.Println("put hello", n)`, `n == 9`, os.ErrPermission, casty.ErrStopped},
		{"consumer", `fmt.Println("got", greeting)`, `greeting == "hello 9"`, casty.ErrCancelled, os.ErrPermission},
	} {
		t.Run(test.name, func(t *testing.T) {
			failure := "; if " + test.condition + " { return os.ErrPermission }"
			changes := strings.NewReplacer("range 5", "range 100_000", test.after, test.after+failure)
			path := filepath.Join(t.TempDir(), "main.go")
			simtest.NoError(t, os.WriteFile(path, []byte(changes.Replace(read(t, "cmd/hello/main.go"))), 0o666))
			binary := build(t, path)
			ctx := simtest.Within(t, time.Minute)
			producer := start(ctx, t, binary, "produce", "-address", "127.0.0.1:0")
			var address string
			_, err := fmt.Fscanf(producer.out, "waiting at %s", &address)
			simtest.NoError(t, err)
			consumer := start(ctx, t, binary, "consume", "-address", address)
			producer.fails(t, test.producerErr)
			consumer.fails(t, test.consumerErr)
		})
	}
}

func TestDiscoverSaysWhyItGivesUp(t *testing.T) {
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		w.Node(t, "node")
		client := w.Client(t, "client", "node:1")
		_, err := discover(simtest.Within(t, time.Second), client)
		simtest.WantError(t, err, context.DeadlineExceeded)
		client.Close()
		_, err = discover(t.Context(), client)
		simtest.WantError(t, err, casty.ErrClosed)
	})
}

type process struct {
	*exec.Cmd
	out    *bufio.Reader
	stderr *strings.Builder
}

func start(ctx context.Context, t *testing.T, binary string, args ...string) process {
	t.Helper()
	cmd := exec.CommandContext(ctx, binary, args...)
	stderr := new(strings.Builder)
	cmd.Stderr = io.MultiWriter(stderr, t.Output())
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return process{cmd, bufio.NewReader(out), stderr}
}

// prints checks that the process succeeds, and what it has printed.
func (p process) prints(t *testing.T, before, want string) {
	t.Helper()
	rest, _ := io.ReadAll(p.out)
	if err := p.Wait(); err != nil || before+string(rest) != want {
		t.Errorf("%v: %v: printed %q instead of %q", p.Args, err, before+string(rest), want)
	}
}

// fails checks that the process exits with status 1, and names a cause.
func (p process) fails(t *testing.T, cause error) {
	t.Helper()
	io.Copy(io.Discard, p.out)
	if err := p.Wait(); p.ProcessState.ExitCode() != 1 || !strings.Contains(p.stderr.String(), cause.Error()) {
		t.Errorf("%v: %v: want exit status 1 and %q, got %q", p.Args, err, cause, p.stderr)
	}
}

// output returns what a role should print.
func output(role, address string) string {
	text, verb := "waiting at "+address+" for a consumer\n", "put"
	if role == "consume" {
		text, verb = "waiting for the producer at "+address+"\n", "got"
	}
	for n := range 5 {
		text += fmt.Sprintln(verb, "hello", n)
	}
	return text
}

func TestUsage(t *testing.T) {
	binary := build(t, ".")
	for _, test := range []struct {
		args   string
		status int
	}{
		{"-h", 0}, {"produce -h", 0}, {"", 2}, {"prodcue", 2}, {"produce consume", 2}, {"consume -adress x:1", 2},
	} {
		cmd := exec.Command(binary, strings.Fields(test.args)...)
		out, _ := cmd.CombinedOutput()
		if status := cmd.ProcessState.ExitCode(); status != test.status || !strings.Contains(string(out), "produce|consume") {
			t.Errorf("hello %s: exit status %d instead of %d, and %q", test.args, status, test.status, out)
		}
	}
}
