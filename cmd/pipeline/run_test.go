package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"
)

// The tests run the command in processes of its own, which are copies of the test binary.
func TestMain(m *testing.M) {
	if os.Getenv("RUN_PIPELINE") != "" {
		main()
	}
	m.Run()
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes seconds")
	}
}

// A process runs the command.
type process struct {
	t              *testing.T
	stdout, stderr *output
	cmd            *exec.Cmd
	exited         chan struct{}
}

// start starts the command. Its arguments are words of one text, which may be a format.
func start(t *testing.T, format string, args ...any) *process {
	t.Helper()
	return startIn(t, ".", format, args...)
}

// startIn starts the command in a directory. Name files relative to it, because its own path may contain spaces.
func startIn(t *testing.T, dir, format string, args ...any) *process {
	t.Helper()
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	p := &process{t: t, stdout: newOutput(), stderr: newOutput(), exited: make(chan struct{})}
	p.cmd = exec.Command(binary, strings.Fields(fmt.Sprintf(format, args...))...)
	p.cmd.Dir = dir
	p.cmd.Env = append(os.Environ(), "RUN_PIPELINE=1")
	p.cmd.Stdout, p.cmd.Stderr = p.stdout, p.stderr
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.exited)
		p.cmd.Wait()
	}()
	t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-p.exited
		for line := range strings.Lines(p.stdout.String()) {
			if utf8.RuneCountInString(line) > columns+1 && !strings.HasPrefix(line, "-tls-ca") {
				t.Errorf("longer than %d columns: %s", columns, line)
			}
		}
		if t.Failed() {
			t.Logf("%s\n%s%s", p.cmd.Args[1:], p.stdout, p.stderr)
		}
	})
	return p
}

// startNodes starts a node for each sensor, in dir. The first is the seed of the others, and has the monitor.
func startNodes(t *testing.T, dir, flags string) (nodes []*process, seed string) {
	t.Helper()
	first := startIn(t, dir, "node -address 127.0.0.1:0 -sensor temp -alert-monitor %s", flags)
	seed = first.address()
	return []*process{first,
		startIn(t, dir, "node -address 127.0.0.1:0 -sensor humidity -seeds %s %s", seed, flags),
		startIn(t, dir, "node -address 127.0.0.1:0 -sensor pressure -seeds %s %s", seed, flags),
	}, seed
}

// address returns the address of a node.
func (p *process) address() string {
	p.t.Helper()
	return strings.Fields(p.stdout.await(p.t, " is waiting for a cluster "))[1]
}

func (p *process) signal(s os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Error(err)
	}
}

// exits waits until the process exits. It fails the test if the status is another one.
func (p *process) exits(status int) (stdout string) {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(time.Minute):
		p.t.Fatalf("%v does not exit", p.cmd.Args[1:])
	}
	if got := p.cmd.ProcessState.ExitCode(); got != status {
		p.t.Errorf("%v: exit status %d, not %d", p.cmd.Args[1:], got, status)
	}
	return p.stdout.String()
}

// An output collects what a process writes.
type output struct {
	mu   sync.Mutex // guards the fields below
	text bytes.Buffer
	more chan struct{} // closed, and replaced, after each write
}

func newOutput() *output { return &output{more: make(chan struct{})} }

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	close(o.more)
	o.more = make(chan struct{})
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// await waits for a line that contains a text, and returns it.
func (o *output) await(t *testing.T, part string) string {
	t.Helper()
	timeout := time.After(time.Minute)
	for {
		o.mu.Lock()
		text, more := o.text.String(), o.more
		o.mu.Unlock()
		for line := range strings.Lines(text) {
			if strings.Contains(line, part) && strings.HasSuffix(line, "\n") {
				return line
			}
		}
		select {
		case <-more:
		case <-timeout:
			t.Fatalf("no %q in:\n%s", part, text)
		}
	}
}
