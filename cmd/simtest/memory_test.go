package simtest_test

// What has ended leaves nothing in memory. These tests measure the heap of the whole process, so they must not call
// t.Parallel.

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

func TestAskKeepsNoMemory(t *testing.T) {
	wantNoLeak(t, func(t *testing.T, w *simtest.World, node *casty.System) (step func()) {
		echo := simtest.Spawn(t, node, "echo", simtest.Echo[int])
		return func() { simtest.WantEcho(t, node, echo, 1) }
	})
}

func TestDeregisterKeepsNoMemory(t *testing.T) {
	wantNoLeak(t, func(t *testing.T, w *simtest.World, node *casty.System) (step func()) {
		ref := simtest.Spawn(t, node, "idle", simtest.Idle[int])
		return func() {
			simtest.NoError(t, casty.Register(node, simtest.Landmarks, ref))
			casty.Deregister(node, simtest.Landmarks, ref)
		}
	})
}

// Nothing remains of a client's handshake, its connection, or the attempts to reach it afterwards.
func TestNodeForgetsClientsThatHaveDied(t *testing.T) {
	wantNoLeak(t, func(t *testing.T, w *simtest.World, node *casty.System) (step func()) {
		route := simnet.Route{From: "client"}
		return func() {
			client := must(casty.Connect(t.Context(), w.ConfigFor("client", []string{node.Address()})))
			w.Block(route, syscall.ECONNREFUSED)
			w.Cut(route)
			client.Close() // the node is not told
			w.Unblock(route)
		}
	})
}

// wantNoLeak repeats a step on a node, and checks that the heap grows by less than 48 bytes each time. That is well
// above the noise, which is under 10 bytes, and well below the 150 or more that a forgotten watch or contact costs.
// It uses one processor, because the runtime's caches for each would blur the result.
func wantNoLeak(t *testing.T, prepare func(t *testing.T, w *simtest.World, node *casty.System) (step func())) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	simtest.Simulate(t, func(t *testing.T, w *simtest.World) {
		step := prepare(t, w, w.Node(t, "node"))
		heapAfter := func(steps int) int {
			for range steps {
				step()
				time.Sleep(5 * time.Second)
			}
			time.Sleep(2 * time.Minute) // a node forgets a silent process after 100 heartbeats
			return int(memoryAfterGC().HeapAlloc)
		}
		const steps = 300
		before := heapAfter(50) // lets maps and buffers reach their size
		if growth := heapAfter(steps) - before; growth >= 48*steps {
			t.Errorf("each step leaves %d bytes behind", growth/steps)
		}
	})
}

func memoryAfterGC() (m runtime.MemStats) {
	runtime.GC()
	runtime.GC() // it takes two collections to empty a sync.Pool
	runtime.ReadMemStats(&m)
	return m
}
