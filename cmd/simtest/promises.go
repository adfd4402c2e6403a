package simtest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"casty"
)

// The promises that every run of a scenario checks. Each stands above the function that checks it.

// 1. A loop gets consecutive elements, each once.
func (r *run) inOrder() {
	for turn, seen := range r.readings {
		for i, value := range seen.values {
			if value != seen.values[0]+i {
				r.Errorf("consumer %d got %d after %d", turn, value, seen.values[i-1])
			}
		}
	}
}

// 2. Nothing is lost: each consumer starts no later than where an earlier one has ended. Only a user who cancels the
// stream takes elements along. If the stream stays open, an element counts only when its iteration has run to its end.
func (r *run) nothingLost() {
	got, end := map[int]bool{}, 0
	for turn, seen := range r.readings {
		for i, value := range seen.values {
			if !r.cancelled(turn) && (i < seen.finished || !r.staysOpen()) {
				got[value], end = true, max(end, value+1)
			}
		}
	}
	if len(got) != end || end > r.put || r.staysOpen() && r.putErr == nil && end < r.put {
		r.Errorf("%d elements were put; %d have arrived, up to %d", r.put, len(got), end)
	}
}

// cancelled reports whether a user has cancelled the stream before this turn.
func (r *run) cancelled(turn int) bool {
	return !r.staysOpen() && slices.ContainsFunc(r.readings[:turn], (*reading).endedEarly)
}

func (seen *reading) endedEarly() bool { return seen.broke || errors.Is(seen.err, context.Canceled) }

// 3. No element is sent that its consumer has not demanded.
//
// 4. Nothing is acknowledged that has not been sent.
func (r *run) record(what string, _, to casty.Address, message any) {
	if what != "casty: told" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch m := message.(type) {
	case casty.StreamDemand[element]:
		from := m.Consumer.Address()
		if m.Received > r.told[from] {
			r.Errorf("%v acknowledges %d, but was sent only %d", from, m.Received, r.told[from])
		}
		r.demanded[from] = max(r.demanded[from], m.Demand)
	case casty.Subscribed[element]:
		r.told[to] = max(r.told[to], m.Seq)
	case casty.StreamElement[element]:
		if len(m.Elements) == 0 {
			return
		}
		end := m.Seq + uint64(len(m.Elements))
		if end > r.demanded[to] {
			r.Errorf("%v is sent %d, but has demanded only %d", to, end, r.demanded[to])
		}
		r.told[to] = max(r.told[to], end)
	case casty.StreamCompleted[element]:
		r.ended[to] = m.Seq
	case casty.StreamFailed[element]:
		r.ended[to] = m.Seq
	case casty.StreamFinished[element]:
		from := m.Consumer.Address()
		if end, ok := r.ended[from]; !ok || r.told[from] < end {
			r.Errorf("%v has finished, but was sent only %d of %d elements, and the end: %v", from, r.told[from], end, ok)
		}
	}
}

// clean reports whether the loop has ended in the way in which the producer's user has ended the stream.
func (seen *reading) clean() bool {
	if seen.err == nil {
		return !seen.broke
	}
	return strings.Contains(seen.err.Error(), errCause.Error()) && !errors.Is(seen.err, casty.ErrAlreadySubscribed)
}

// 5. A clean end comes after everything, and only from a producer that has ended the stream in that way.
func (r *run) cleanEnd() {
	for turn, seen := range r.readings {
		if !seen.clean() {
			continue
		}
		got := r.Elements // a loop without elements: others have got them
		if n := len(seen.values); n > 0 {
			got = seen.values[n-1] + 1
		}
		if got != r.Elements && !r.cancelled(turn) || r.Ending == "producer dies" || r.faulty() || (seen.err != nil) != (r.Ending == "fail") {
			r.Errorf("consumer %d ended with %d of %d elements and the error %v", turn, got, r.Elements, seen.err)
		}
	}
}

// 6. Both ends agree about how the stream has ended.
func (r *run) sameEnd() {
	complete := slices.ContainsFunc(r.readings, (*reading).clean)
	told := slices.ContainsFunc(r.readings, func(seen *reading) bool { return r.namesFault(seen.err) })
	switch {
	case r.putErr == nil && (complete || r.cancelled(len(r.readings))): // a user with all elements may leave before the end arrives
	case errors.Is(r.putErr, casty.ErrCancelled) && r.cancelled(len(r.readings)):
	case errors.Is(r.putErr, casty.ErrStopped) && r.Ending == "producer dies":
	case errors.Is(r.putErr, casty.ErrUnsendable) && r.namesFault(r.putErr) && (told || r.impatient()):
	default:
		r.Errorf("the sink says %v; a consumer has everything: %v, or knows the fault: %v", r.putErr, complete, told)
	}
}

func (r *run) namesFault(err error) bool {
	text := "has a fault"
	if r.Ending == "too large" {
		text = "MaxMessage"
	}
	return r.faulty() && err != nil && strings.Contains(err.Error(), text)
}

// 7. The first consumer is served until the end that the scenario has.
func (r *run) servedWell() {
	first, well := r.readings[0], true
	end := len(first.values)
	switch r.Ending {
	case "complete", "fail":
		well = first.clean()
	case "break", "ctx":
		well = first.endedEarly() || first.clean()
	case "encode", "panic in encode", "too large":
		well = r.namesFault(first.err) && end == r.At
	case "decode", "panic in decode": // the other elements of the same message are lost, too
		well = r.namesFault(first.err) && end <= r.At
	}
	if !well && !r.impatient() {
		r.Errorf("the first consumer ended with %d elements, broke: %v, and the error %v", end, first.broke, first.err)
	}
}

// 8. Once the network works again, everything ends within the time that users, latency and the
// detection of lost peers need.
func (r *run) ends(over <-chan bool) {
	rounds := time.Duration(1 + r.Elements/max(1, r.Window/2))
	limit := time.Minute + r.PeerTimeout + rounds*6*r.Conditions.Latency + time.Duration(r.Elements)*r.Pause + time.Duration(r.Deaths)*15*time.Second
	if r.BusyStreams > 0 { // allow for carrying their bytes twice, as some are lost
		limit += time.Duration(2*r.BusyStreams*busyBytes/r.Conditions.Rate) * time.Second
	}
	select {
	case <-over:
	case <-time.After(limit):
		r.Fatalf("hangs, %v after the last fault", limit)
	}
}

// 9. Soon after the last fault, every living system lists all living nodes, and no others.
//
// 10. Close leaves no goroutine, and does not take long. The bubble and [World.Close] check that.
func (r *run) listed() {
	if r.Mailbox > 0 { // announcements may be lost
		return
	}
	time.Sleep(20 * time.Second)
	systems, nodes := r.Systems(), []string{}
	for _, host := range slices.Sorted(maps.Values(systems)) {
		if strings.HasPrefix(host, "node") {
			nodes = append(nodes, host+":1")
		}
	}
	WantCluster(r.T, nodes, slices.Collect(maps.Keys(systems))...)
}

// 11. If loops leave the stream open, and no message is lost, no element is handled twice.
func (r *run) nothingTwice() {
	if !r.staysOpen() || r.Faults > 0 || r.Mailbox > 0 || r.Ending == "consumer dies" {
		return
	}
	var handled []int
	for _, seen := range r.readings {
		handled = append(handled, seen.values[:seen.finished]...)
	}
	if !slices.Equal(handled, UpTo(len(handled))) {
		r.Errorf("the loops have handled %v", handled)
	}
}

// 12. A batch has at least one element, and at most a window.
func (r *run) fitsWindow(batch []element) {
	if len(batch) == 0 || len(batch) > cmp.Or(r.Window, 4096) {
		r.Errorf("a batch has %d elements", len(batch))
	}
}

// 13. Busy streams that share a slow connection all deliver everything, unless a process is killed, which cancels ctx.
func (r *run) survivesSharing(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		r.Errorf("a busy stream has failed: %v", err)
	}
}
