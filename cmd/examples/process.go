package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"casty"
)

// heartbeat is shorter than the default, so that the demonstrations notice their faults sooner.
const heartbeat = 200 * time.Millisecond

// A process stands in for a process of the operating system. It is a goroutine whose TCP connections can be frozen or
// cut, which is all that other processes see of SIGSTOP and kill -9.
type process struct {
	demo *demo
	name string

	cancel context.CancelFunc // cancels the ctx of its function
	done   chan struct{}      // is closed when the function has returned
	err    error              // what the function has returned

	online     context.Context // is cancelled by disconnect
	disconnect context.CancelFunc
	frozen     sync.RWMutex // freeze holds the lock, and every Read and Write waits for it
}

// start runs main as a process. Its address is its name and ":1", so a process that is started again under the same name
// has the same address, whichever TCP port is free. The seeds are names, too.
func (d *demo) start(name string, main func(context.Context, casty.Config) error, seeds ...string) *process {
	ctx, cancel := context.WithCancel(d.ctx)
	p := &process{demo: d, name: name, cancel: cancel, done: make(chan struct{})}
	p.online, p.disconnect = context.WithCancel(context.Background())
	cfg := casty.Config{Address: name + ":1", Dial: p.dial, Heartbeat: heartbeat, Logger: slog.New(slog.DiscardHandler)}
	for _, seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, seed+":1")
	}
	d.running.Go(func() {
		defer close(p.done)
		defer p.disconnect()
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			d.fail(err)
			return
		}
		defer tcp.Close()
		d.ports.Store(cfg.Address, tcp.Addr().String())
		defer d.ports.Delete(cfg.Address)
		cfg.Listener = listener{tcp, p}
		p.err = main(ctx, cfg)
	})
	return p
}

// wait waits until the process has ended, and returns its error.
func (p *process) wait() error {
	<-p.done
	return p.err
}

// finish waits until the process has ended. If it has failed, so does the demonstration.
func (p *process) finish() {
	if err := p.wait(); err != nil {
		p.demo.fail(fmt.Errorf("%s: %w", p.name, err))
	}
}

// interrupt ends the process as SIGTERM or Ctrl-C would.
func (p *process) interrupt() {
	p.cancel()
	p.wait()
}

// kill ends the process without letting it send another byte.
func (p *process) kill() {
	p.disconnect()
	p.interrupt()
}

// freeze keeps the process silent while it calls meanwhile.
func (p *process) freeze(meanwhile func()) {
	p.frozen.Lock()
	defer p.frozen.Unlock()
	meanwhile()
}

func (p *process) waitWhileFrozen() {
	p.frozen.RLock()
	defer p.frozen.RUnlock()
}

func (p *process) dial(ctx context.Context, address string) (net.Conn, error) {
	port, ok := p.demo.ports.Load(address)
	if !ok {
		return nil, fmt.Errorf("%s is not running", address)
	}
	tcp, err := new(net.Dialer).DialContext(ctx, "tcp", port.(string))
	if err != nil {
		return nil, err
	}
	return p.own(tcp), nil
}

// own makes a connection freeze and die with the process.
func (p *process) own(tcp net.Conn) net.Conn {
	context.AfterFunc(p.online, func() { tcp.Close() })
	return conn{tcp, p}
}

type listener struct {
	net.Listener
	owner *process
}

func (l listener) Accept() (net.Conn, error) {
	tcp, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.owner.own(tcp), nil
}

type conn struct {
	net.Conn
	owner *process
}

func (c conn) Read(b []byte) (int, error) {
	defer c.owner.waitWhileFrozen()
	return c.Conn.Read(b)
}

func (c conn) Write(b []byte) (int, error) {
	c.owner.waitWhileFrozen()
	if c.owner.online.Err() != nil { // the connection is about to be closed
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}
