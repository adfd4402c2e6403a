package main

import (
	"context"
	"slices"
	"time"
)

// A graph holds the states that have been found, in the order of their discovery. They are found breadth
// first, so the first way to a state is a shortest one.
type graph struct {
	states []state
	number map[state]uint32 // the index of each in states
	parent []uint32         // the state from which each was found first
	next   [][]uint32       // where the steps from each lead, without the faults
}

// add returns the number of a state.
func (g *graph) add(s *state, parent uint32) uint32 {
	i, known := g.number[*s]
	if !known {
		i = uint32(len(g.states))
		g.number[*s] = i
		g.states, g.parent = append(g.states, *s), append(g.parent, parent)
	}
	return i
}

// A verdict is what an exploration has found.
type verdict struct {
	states   int
	depth    int    // no property other than stuck is violated within so many steps from the start
	complete bool   // every state has been visited
	violates string // the property that is violated, and how; empty if there is none
	example  []step // a shortest way to the violation
	took     time.Duration
}

// explore visits every state, until a property is violated, there are more than limit states,
// or ctx is cancelled. It calls report once per second.
func explore(ctx context.Context, limit int, report func(verdict)) (v verdict) {
	begin, reported := time.Now(), time.Now()
	g := &graph{number: map[state]uint32{}}
	s := start()
	g.add(&s, 0)
	for i, level := 0, 1; i < len(g.states); i++ {
		if i == level {
			v.depth, level = v.depth+1, len(g.states)
		}
		var targets []uint32
		from := g.states[i]
		for t := range next(&from) {
			if t.violates != "" {
				v.violates, v.example = t.violates, append(g.wayTo(uint32(i)), *t)
				break
			}
			if j := g.add(&t.state, uint32(i)); !t.isFault {
				targets = append(targets, j)
			}
		}
		g.next = append(g.next, targets)
		v.states, v.took = len(g.states), time.Since(begin)
		if v.violates != "" || ctx.Err() != nil || v.states > limit {
			return v
		}
		if time.Since(reported) > time.Second {
			reported = time.Now()
			report(v)
		}
	}
	v.complete = true
	if i := g.findStuck(); i >= 0 {
		v.violates, v.example = "stuck: from here, the stream cannot end on both sides", g.wayTo(uint32(i))
	}
	v.took = time.Since(begin)
	return v
}

// wayTo returns the steps from the start to a state.
func (g *graph) wayTo(i uint32) (steps []step) {
	for ; i > 0; i = g.parent[i] {
		for t := range next(&g.states[g.parent[i]]) {
			if t.state == g.states[i] {
				steps = append(steps, *t)
				break
			}
		}
	}
	slices.Reverse(steps)
	return steps
}

// findStuck returns a state from which no final one can be reached without a fault, or -1. Most steps
// lead to later states, so a few passes from the last to the first are enough.
func (g *graph) findStuck() int {
	canEnd := make([]bool, len(g.states))
	for changed := true; changed; {
		changed = false
		for i := len(g.states) - 1; i >= 0; i-- {
			if !canEnd[i] && (g.states[i].final() || slices.ContainsFunc(g.next[i], func(j uint32) bool { return canEnd[j] })) {
				canEnd[i], changed = true, true
			}
		}
	}
	return slices.Index(canEnd, false)
}
