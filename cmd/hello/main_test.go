package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func build(t *testing.T) (binary string) {
	t.Helper()
	if testing.Short() {
		t.Skip("builds the program")
	}
	binary = filepath.Join(t.TempDir(), "hello.exe") // Windows needs the extension
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", binary, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return binary
}

// Either process can be started first. Both print the five greetings, and exit.
func TestHello(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	binary := build(t)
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
	binary := build(t)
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

type process struct {
	*exec.Cmd
	out *bufio.Reader
}

func start(ctx context.Context, t *testing.T, binary string, args ...string) process {
	t.Helper()
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return process{cmd, bufio.NewReader(out)}
}

// prints checks that the process succeeds, and what it has printed.
func (p process) prints(t *testing.T, before, want string) {
	t.Helper()
	rest, _ := io.ReadAll(p.out)
	if err := p.Wait(); err != nil || before+string(rest) != want {
		t.Errorf("%v: %v: printed %q instead of %q", p.Args, err, before+string(rest), want)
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
	binary := build(t)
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
