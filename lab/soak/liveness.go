package main

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"
)

// The longest delays of a waiter. The key of a process that died, or never heard of its grant,
// lives for a TTL. The next waiter in line may have died as well, and its key lives for another
// TTL. A lost wake-up costs a poll. The slack is for new connections and a busy machine.
const (
	poll  = 1250 * time.Millisecond
	slack = time.Second
)

// strandedAfter returns how long a lock may be free while a call waits for it and nothing is
// broken.
func (r *round) strandedAfter(ttl time.Duration) time.Duration {
	return r.Pause + 2*ttl + 2*poll + slack
}

// An idle is a time without faults in which a lock was free, although a call waited for it.
type idle struct {
	name     string
	from, to int64
	call     *attempt
}

func (i idle) length() int64 { return i.to - i.from }

// shortIdle is the length up to which such a time is ignored.
const shortIdle = int64(5 * time.Millisecond)

// idles returns, for each time in which a lock was free, the call that waited through the longest
// part of it.
func (h *history) idles(name string) (found []idle) {
	var waits []*attempt
	holds := slices.Clone(h.holds[name])
	for _, call := range h.calls {
		switch {
		case call.name != name || call.how == byTry:
		case call.how == byAll: // it may have this lock while it waits for another
			holds = append(holds, &span{from: call.from, to: call.to})
		default:
			waits = append(waits, call)
		}
	}

	slices.SortStableFunc(holds, func(a, b *span) int { return cmp.Compare(a.from, b.from) })
	for _, q := range h.quiets {
		last := q.At // the end of the last hold
		for _, s := range append(slices.Clip(holds), &span{from: q.Until, to: q.Until}) {
			if from, to := last, min(s.from, q.Until); to-from > shortIdle {
				if worst := longestWait(waits, idle{name: name, from: from, to: to}); worst.call != nil {
					found = append(found, worst)
				}
			}

			last = max(last, s.to)
		}
	}

	return found
}

// longestWait returns the part of a time that a single call waited through.
func longestWait(waits []*attempt, in idle) (worst idle) {
	for _, call := range waits {
		part := idle{in.name, max(call.from, in.from), min(call.to, in.to), call}
		if part.length() > worst.length() {
			worst = part
		}
	}

	return worst
}

// stranded finds locks that were free for too long while a call waited for them. A waiter behind
// others that get the lock is not stranded.
func stranded(h *history) (found []violation) {
	for _, lock := range h.Locks {
		for _, i := range h.idles(lock.Name) {
			allowed := int64(h.strandedAfter(lock.TTL)) + h.stalled(i.from, i.to)
			if i.length() <= allowed {
				continue
			}

			found = append(found, violation{name: i.name, at: i.to, text: fmt.Sprintf(
				"%s call %d waited for %s, which was free from %s for %s (limit %s)",
				i.call.who, i.call.id, i.name, h.clock(i.from), time.Duration(i.length()), time.Duration(allowed))})
		}
	}

	return found
}

// stalled returns how long processes got no processor between two times. It adds up all
// processes, because a waiter depends on others, but returns no more than the time itself.
func (h *history) stalled(from, to int64) int64 {
	total := int64(0)
	for _, s := range h.stalls {
		total += max(0, min(s.At+s.N, to)-max(s.At, from))
	}

	return min(total, to-from)
}

// maxStalledShare is the share of a period that may be lost to stalls before its throughput says more about the host
// than about the lock.
const maxStalledShare = 0.2

// isTooBusy reports whether the host was too busy to judge timing in a period. Safety checks must not call it.
func (h *history) isTooBusy(from, to int64) bool {
	return float64(h.stalled(from, to)) > maxStalledShare*float64(to-from)
}

// isStalled reports whether a process, or the server, was stalled between two times.
func (h *history) isStalled(who string, from, to int64) bool {
	return slices.ContainsFunc(h.stalls, func(s event) bool {
		return (s.Who == who || s.Who == parentName) && s.At < to && s.At+s.N > from
	})
}

// A queueing is a waiter in a time without faults: how long it waited there, and how often later
// calls got the lock before it.
type queueing struct {
	call      *attempt
	from, to  int64
	overtaken int
}

// queueings returns the waiters of all times without faults. It counts from when all clients have
// had the time to connect and to ask again: until then the fastest client comes first.
func (h *history) queueings() (found []queueing) {
	for _, call := range h.calls {
		if call.how == byTry || call.how == byAll { // All joins one line after the other
			continue
		}

		for _, q := range h.quiets {
			w := queueing{call: call, from: max(call.from, q.At+int64(2*poll)), to: min(call.to, q.Until)}
			if w.from >= w.to {
				continue
			}

			spans := h.holds[call.name]
			first := sort.Search(len(spans), func(i int) bool { return spans[i].from >= w.from })
			for _, s := range spans[first:] {
				if s.from >= w.to {
					break
				}

				if s.attempt.from > call.from && s.attempt != call {
					w.overtaken++
				}
			}

			found = append(found, w)
		}
	}

	return found
}

// overtaken finds waiters that too many later calls have passed. A process that gets no processor
// can't keep its place.
func overtaken(h *history) (found []violation) {
	if h.Overtakes == 0 {
		return nil
	}

	for _, w := range h.queueings() {
		if w.overtaken > h.Overtakes && !h.isStalled(w.call.who, w.from, w.to) {
			found = append(found, violation{name: w.call.name, at: w.to, text: fmt.Sprintf(
				"%s call %d waited for %s from %s to %s, and was overtaken by %d later calls (limit %d)",
				w.call.who, w.call.id, w.call.name, h.clock(w.from), h.clock(w.to), w.overtaken, h.Overtakes)})
		}
	}

	return found
}

// lateReturn is how long after the end of its context an Acquire may return: it waits for the
// answer to its first request, for half a second at most.
const lateReturn = 500*time.Millisecond + slack

// lateReturns finds calls that did not return soon after their context had ended.
func lateReturns(h *history) (found []violation) {
	for _, call := range h.calls {
		ended := call.to - call.late
		if call.outcome != failed || call.how == byTry || call.late == 0 || !h.isQuiet(ended, call.to) {
			continue
		}

		if allowed := int64(lateReturn) + h.stalled(ended, call.to); call.late > allowed {
			found = append(found, violation{name: call.name, at: call.to, text: fmt.Sprintf(
				"%s call %d returned %s after its context was canceled (limit %s)",
				call.who, call.id, time.Duration(call.late), time.Duration(allowed))})
		}
	}

	return found
}

// isQuiet reports whether there was no fault in a time.
func (h *history) isQuiet(from, to int64) bool {
	for _, q := range h.quiets {
		if q.At <= from && to <= q.Until {
			return true
		}
	}

	return false
}
