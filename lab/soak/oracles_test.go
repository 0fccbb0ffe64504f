package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// ms converts milliseconds, the unit of all scenarios, to an event time.
func ms(n int64) int64 { return n * int64(time.Millisecond) }

const (
	forever       = 0    // as the end of a wait
	notifiedAt    = 5    // the server time in handOff's notification
	withRejoin    = true // for releaseTwice
	withoutRejoin = false
)

// A scenario builds a test history for the lock "a", whose TTL is 1000 ms. Its methods identify a call by the worker's
// name and the call's number.
type scenario struct {
	round  round
	events []event
	log    []entry
	count  int64

	requests int64
}

func newScenario() *scenario {
	return &scenario{round: round{Locks: []lockSpec{{Name: "a", TTL: time.Second}}}}
}

// emit adds an event at a time in ms.
func (s *scenario) emit(at int64, who string, call int64, e event) *scenario {
	e.At = ms(at)
	e.Who, e.Call = who, call
	e.Name = "a"
	s.events = append(s.events, e)
	return s
}

func ownerName(who string, call int64) string { return fmt.Sprintf("%s.%d", who, call) }

// request adds a request, and its response 1 ms later. The outcome dark means that there is no response.
func (s *scenario) request(at int64, who string, call int64, script, outcome string, fence uint64) *scenario {
	s.requests++
	s.emit(at, who, 0, event{What: asked, Text: script, Request: s.requests, Owner: ownerName(who, call)})
	if outcome == dark {
		return s
	}
	return s.emit(at+1, who, 0, event{What: answered, Text: outcome, Request: s.requests, Fence: fence})
}

// acquire adds a call that acquires the lock, with until as the lease's deadline.
func (s *scenario) acquire(at int64, who string, call int64, fence uint64, until int64) *scenario {
	return s.emit(at-1, who, call, event{What: asks, Text: byAcquire}).
		request(at-1, who, call, toAcquire, yes, fence).
		emit(at, who, call, event{What: held, Fence: fence, Owner: ownerName(who, call), Until: ms(until)})
}

// hold adds a call that acquires the lock, renews it as needed, and releases it before its deadline.
func (s *scenario) hold(who string, call, from, to int64, fence uint64) *scenario {
	const validity, renewEvery = 899, 400
	s.acquire(from, who, call, fence, min(to+500, from+validity))
	for at := from + renewEvery; at < to; at += renewEvery {
		s.request(at, who, call, toRenew, yes, 0)
	}
	return s.emit(to, who, call, event{What: free}).request(to, who, call, toRelease, yes, 0)
}

// wait adds a call that waits without acquiring the lock.
func (s *scenario) wait(who string, call, from, to int64) *scenario {
	s.emit(from, who, call, event{What: asks, Text: byAcquire})
	if to != forever {
		s.emit(to, who, call, event{What: failed, Text: string(kindHeld)})
	}
	return s
}

// emitParent adds an event from the parent process's journal.
func (s *scenario) emitParent(at int64, what what, who string, until int64, text string) *scenario {
	s.events = append(s.events, event{At: ms(at), What: what, Who: who, Until: ms(until), Text: text})
	return s
}

func (s *scenario) faultFree(from, until int64) *scenario {
	return s.emitParent(from, quiet, parentName, until, "")
}

func (s *scenario) limitOvertakes(n int) *scenario {
	s.round.Overtakes = n
	return s
}

func (s *scenario) injectFault(from, until int64, kind string) *scenario {
	s.events = append(s.events, event{At: ms(from), What: fault, Who: parentName, Until: ms(until), Kind: kind})
	return s
}

func (s *scenario) rewindClock(at, by int64) *scenario {
	s.events = append(s.events, event{At: ms(at), What: back, Who: parentName, N: ms(by)})
	return s
}

// reject adds an acquire request that fails because another call holds the lock.
func (s *scenario) reject(at int64, who string, call int64, holder string, holderCall int64, fence uint64) *scenario {
	s.request(at, who, call, toAcquire, no, fence)
	s.events[len(s.events)-1].Holder = ownerName(holder, holderCall)
	return s
}

// rejectSlowly is like reject, but the response is delayed and includes the server's time.
func (s *scenario) rejectSlowly(from, to int64, who string, call int64, holder string, fence uint64, server int64) *scenario {
	s.requests++
	return s.emit(from, who, 0, event{What: asked, Text: toAcquire, Request: s.requests, Owner: ownerName(who, call)}).
		emit(to, who, 0, event{What: answered, Text: no, Request: s.requests, Fence: fence, Holder: holder, Value: server})
}

// releaseTwice adds an owner that successfully releases twice, with another owner's hold in between.
func (s *scenario) releaseTwice(rejoinsQueue bool) *scenario {
	s.acquire(8201, "w4", 1, 200, 8700).emit(8299, "w4", 1, event{What: free})
	if rejoinsQueue {
		s.rejectSlowly(8298, 8305, "w4", 1, "w5.1", 201, 0)
	}
	return s.request(8300, "w4", 1, toRelease, yes, 0).
		hold("w5", 1, 8303, 8310, 201).
		request(8312, "w4", 1, toRelease, yes, 0)
}

// handOff adds a handoff notification that arrives just before a rejection with the given server time.
func (s *scenario) handOff(server int64) *scenario {
	return s.request(8285, "w4", 1, toAcquire, no, 106).
		rejectSlowly(8800, 8902, "w4", 1, "w5.1", 150, server).
		emit(8900, "w4", 0, event{What: heard, Owner: "w4.1", Fence: 200, Value: notifiedAt}).
		emit(8000, "w4", 1, event{What: asks, Text: byAcquire}).
		emit(8903, "w4", 1, event{What: held, Fence: 200, Owner: "w4.1", Until: ms(9700)}).
		emit(9650, "w4", 1, event{What: free})
}

// commit adds a log entry and increments the counter.
func (s *scenario) commit(who string, base, value, epoch int64) *scenario {
	s.log = append(s.log, entry{Name: "a", Base: base, Value: value, Epoch: epoch, Who: who})
	s.count++
	return s
}

func (s *scenario) history() *history {
	h := newHistory(&s.round, s.events)
	h.counters = map[string]int64{"a": s.count}
	h.entries = s.log
	return h
}

// validScenario has no violations. It includes a handoff, a killed holder whose lock expires, a renewal, a canceled
// wait, and both reported and unreported commits.
func validScenario() *scenario {
	s := newScenario().
		hold("w1", 1, 10, 20, 100).
		wait("w2", 1, 12, 200).
		hold("w2", 2, 21, 30, 101).
		acquire(41, "w3", 1, 102, 900).
		request(400, "w3", 1, toRenew, yes, 0).
		emit(402, "w3", 1, event{What: renewed, Until: ms(1300)}).
		emitParent(500, killed, "w3", 0, "").
		hold("w1", 2, 1402, 2900, 103).
		faultFree(2950, 9000).
		hold("w2", 3, 3000, 3100, 104).
		wait("w1", 3, 3200, 3900).
		hold("w1", 4, 8000, 8100, 106)
	s.commit("w1/1/0", 0, 1, 1).commit("w2/2/0", 1, 2, 2).commit("w2/2/1", 2, 3, 2)
	return s.emit(25, "w2", 2, event{What: wrote, Value: 2, Text: "w2/2/0"})
}

func TestOraclesAcceptValidScenario(t *testing.T) {
	assertValid(t, validScenario().limitOvertakes(1))
}

// reportedBy matches the violations of one oracle.
func reportedBy(oracle string) func(violation) bool {
	return func(v violation) bool { return v.oracle == oracle }
}

// An oracle that can't fail is useless, so each must detect its violation.
func TestOraclesDetectViolations(t *testing.T) {
	wrongCounter := validScenario()
	wrongCounter.count--

	tests := []struct {
		name     string
		scenario *scenario
		oracle   string
		want     string
	}{
		{
			name:     "overlap",
			scenario: validScenario().hold("w4", 1, 25, 26, 200),
			oracle:   "O1 mutual exclusion",
			want:     "mutual exclusion violated on a: w4 (owner w4.1, fence 200)",
		},
		{
			name:     "overlap with a killed holder before its deadline",
			scenario: validScenario().hold("w4", 1, 1200, 1210, 200),
			oracle:   "O1 mutual exclusion",
			want:     "duration:",
		},
		{
			name: "overlap with a holder past its deadline",
			scenario: validScenario().
				acquire(8201, "w4", 1, 200, 8700).
				emit(8800, "w4", 1, event{What: free}).
				hold("w5", 1, 8750, 8760, 201),
			oracle: "O1 mutual exclusion",
			want:   "mutual exclusion violated on a: w5 (owner w5.1, fence 201)",
		},
		{
			name:     "fencing token decreases",
			scenario: validScenario().hold("w4", 1, 8200, 8210, 99),
			oracle:   "O3 fencing tokens increase",
			want:     "fencing token of a did not increase: w4 (owner w4.1, fence 99)",
		},
		{
			name:     "fencing token repeats",
			scenario: validScenario().hold("w4", 1, 8200, 8210, 106),
			oracle:   "O3 fencing tokens increase",
			want:     "fencing token of a did not increase: w4 (owner w4.1, fence 106)",
		},
		{
			name: "premature loss",
			scenario: validScenario().
				acquire(8201, "w4", 1, 200, 8700).
				emit(8300, "w4", 1, event{What: ended, Text: string(kindLost)}),
			oracle: "O7 no premature lease loss",
			want:   "a was lost before expiry: w4 (owner w4.1, fence 200)",
		},
		{
			name: "release finds no lock",
			scenario: validScenario().
				hold("w4", 1, 8200, 8210, 200).
				emit(8211, "w4", 1, event{What: released, Text: string(kindLost)}),
			oracle: "O7 no premature lease loss",
			want:   "a was lost before expiry: w4 (owner w4.1, fence 200)",
		},
		{
			name:     "lost update",
			scenario: validScenario().commit("w4/1/0", 2, 3, 3),
			oracle:   "O2 no lost updates",
			want:     "lost update: commit 4 by w4/1/0",
		},
		{
			name:     "write with a stale claim",
			scenario: validScenario().commit("w4/1/0", 3, 4, 1),
			oracle:   "O2 no lost updates",
			want:     "write with a stale claim: commit 4 by w4/1/0",
		},
		{
			name:     "wrong counter",
			scenario: wrongCounter,
			oracle:   "O2 no lost updates",
			want:     "a is 2 at the end, but the last commit, by w2/2/1",
		},
		{
			name:     "reported commit is missing",
			scenario: validScenario().emit(26, "w2", 2, event{What: wrote, Value: 4, Text: "w2/2/2"}),
			oracle:   "O2 no lost updates",
			want:     "which is not in the log",
		},
		{
			name:     "grant while the lock is held",
			scenario: validScenario().request(8050, "w4", 1, toAcquire, yes, 107),
			oracle:   "O4 replies are linearizable",
			want:     "acquires a",
		},
		{
			name:     "renewal of an ended lease",
			scenario: validScenario().request(9500, "w1", 4, toRenew, yes, 0),
			oracle:   "O4 replies are linearizable",
			want:     "renews a",
		},
		{
			name:     "rejection while the lock is free",
			scenario: validScenario().request(8300, "w4", 1, toAcquire, no, 0),
			oracle:   "O4 replies are linearizable",
			want:     "acquires a",
		},
		{
			name:     "hold outlasts its proof",
			scenario: validScenario().acquire(8201, "w4", 1, 200, 9300),
			oracle:   "O8 work requires a valid lease",
			want:     "overrun: 200ms",
		},
		{
			name:     "deadline exceeds its proof",
			scenario: validScenario().acquire(8201, "w4", 1, 200, 9300).emit(8300, "w4", 1, event{What: free}),
			oracle:   "O8 deadlines are confirmed",
			want:     "200ms after the confirmed expiry",
		},
		{
			name: "deadline counted from a handoff notification",
			scenario: validScenario().
				request(8085, "w4", 1, toAcquire, no, 106).
				emit(8900, "w4", 0, event{What: heard, Owner: "w4.1", Fence: 200, Value: 1}).
				emit(8000, "w4", 1, event{What: asks, Text: byAcquire}).
				emit(8901, "w4", 1, event{What: held, Fence: 200, Owner: "w4.1", Until: ms(9700)}),
			oracle: "O8 work requires a valid lease",
			want:   "lease on a, w4",
		},
		{
			name:     "rejection is newer than the handoff",
			scenario: validScenario().handOff(notifiedAt + 1),
			oracle:   "O8 deadlines are confirmed",
			want:     "after the confirmed expiry",
		},
		{
			name:     "second release succeeds",
			scenario: validScenario().releaseTwice(withoutRejoin),
			oracle:   "O4 replies are linearizable",
			want:     "releases a",
		},
		{
			name: "step after the loss",
			scenario: validScenario().
				acquire(8201, "w4", 1, 200, 9000).
				emit(8300, "w4", 1, event{What: ended, Text: string(kindLost)}).
				emit(8400, "w4", 1, event{What: step, Fence: 200, Owner: "w4.1"}),
			oracle: "O8 work requires a valid lease",
			want:   "after the lease ended",
		},
		{
			name: "step after Close returns",
			scenario: validScenario().
				acquire(8201, "w4", 1, 200, 9000).
				emit(8300, "w4", 0, event{What: closing}).
				emit(8310, "w4", 0, event{What: closed}).
				emit(8400, "w4", 1, event{What: step, Fence: 200, Owner: "w4.1"}),
			oracle: "O8 work requires a valid lease",
			want:   "after the lease ended",
		},
		{
			name: "Close releases the lock before it cancels the lease",
			scenario: validScenario().
				acquire(8201, "w4", 1, 200, 8700).
				request(8298, "w4", 1, toRelease, yes, 0).
				emit(8300, "w4", 0, event{What: closing}).
				emit(8350, "w4", 1, event{What: step, Fence: 200, Owner: "w4.1"}).
				hold("w5", 1, 8301, 8400, 201),
			oracle: "O1 mutual exclusion",
			want:   "mutual exclusion violated on a",
		},
		{
			name: "permission error without a fault",
			scenario: validScenario().
				emit(8200, "w4", 1, event{What: asks, Text: byAcquire}).
				emit(8201, "w4", 1, event{What: failed, Text: string(kindUnavailable), Error: "NOPERM"}),
			oracle: "O7 no spurious rejections",
			want:   "w4 got \"NOPERM\" for a",
		},
		{
			name: "permission error long after a fault",
			scenario: validScenario().
				emit(8200, "w4", 1, event{What: asks, Text: byTry}).
				emit(8201, "w4", 1, event{What: failed, Text: string(kindUnavailable), Error: "WRONGPASS"}).
				injectFault(6000, 6180, kindDeleteUser),
			oracle: "O7 no spurious rejections",
			want:   "w4 got \"WRONGPASS\" for a",
		},
		{
			name:     "stranded waiter",
			scenario: newScenario().hold("w1", 1, 10, 20, 100).wait("w2", 1, 15, forever).faultFree(30, 7000),
			oracle:   "no stranded waiters",
			want:     "w2 call 1 waited for a",
		},
		{
			name: "stranded waiter is eventually served",
			scenario: newScenario().
				hold("w1", 1, 10, 20, 100).
				faultFree(30, 9000).
				emit(100, "w2", 1, event{What: asks, Text: byAcquire}).
				emit(7000, "w2", 1, event{What: held, Fence: 101, Until: ms(7500)}),
			oracle: "no stranded waiters",
			want:   "w2 call 1 waited for a",
		},
		{
			name:     "waiter is overtaken",
			scenario: validScenario().wait("w4", 1, 2000, 8900).hold("w1", 5, 7000, 7100, 105).limitOvertakes(1),
			oracle:   "no starvation",
			want:     "was overtaken by 2 later calls",
		},
		{
			name: "canceled wait returns late",
			scenario: validScenario().
				emit(3000, "w4", 1, event{What: asks, Text: byAcquire}).
				emit(8900, "w4", 1, event{What: failed, Text: string(kindHeld), N: ms(2000)}),
			oracle: "canceled waits return promptly",
			want:   "returned 2s after its context was canceled",
		},
		{
			name:     "unexpected error",
			scenario: validScenario().emit(50, "w1", 1, event{What: unexpected, Text: "what is this"}),
			oracle:   "no unexpected results",
			want:     "what is this",
		},
		{
			name:     "leaked goroutine",
			scenario: validScenario().emit(9000, "w1", 0, event{What: leak, Text: "goroutine 7"}),
			oracle:   "clean shutdown",
			want:     "w1 leaked goroutines: goroutine 7",
		},
		{
			name:     "leaked key",
			scenario: validScenario().emitParent(9100, keys, parentName, 0, "lockkeeper:a"),
			oracle:   "clean shutdown",
			want:     "leaked Redis keys: lockkeeper:a",
		},
		{
			name:     "worker exits silently",
			scenario: validScenario().emit(1, "w4", 0, event{What: starts}).emitParent(50, gone, "w4", 0, ""),
			oracle:   "clean shutdown",
			want:     "w4 exited unexpectedly",
		},
		{
			name:     "worker exits with an error",
			scenario: validScenario().emitParent(50, gone, "w4", 0, "failed with exit status 66"),
			oracle:   "clean shutdown",
			want:     "w4 failed with exit status 66",
		},
		{
			name:     "call never returns",
			scenario: validScenario().wait("w4", 1, 8950, forever).emit(9000, "w4", 0, event{What: bye}),
			oracle:   "clean shutdown",
			want:     "w4 call 1 never returned",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			found := tt.scenario.history().judge()

			i := slices.IndexFunc(found, func(v violation) bool {
				return v.oracle == tt.oracle && strings.Contains(v.text, tt.want)
			})
			if i < 0 {
				t.Fatalf("got %v, want a violation of %q that contains %q", found, tt.oracle, tt.want)
			}
			assert.Contains(t, tt.scenario.history().lastWords("a", found[i].at, 10), "w", "the report must name a worker")
		})
	}
}

// False positives would teach people to ignore real failures.
func TestOraclesAcceptEdgeCases(t *testing.T) {
	lossy := validScenario().hold("w4", 1, 25, 26, 50)
	lossy.round.Lossy = true

	tests := map[string]*scenario{
		"permission error after permissions were revoked": validScenario().
			emit(8200, "w4", 1, event{What: asks, Text: byAcquire}).
			emit(8201, "w4", 1, event{What: failed, Text: string(kindUnavailable), Error: "NOPERM"}).
			injectFault(8100, 8150, kindDenyScripts),
		"call joins a rejected connection that is still closing": validScenario().
			emit(8200, "w4", 1, event{What: asks, Text: byTry}).
			emit(8310, "w4", 1, event{What: failed, Text: string(kindUnavailable), Error: "WRONGPASS"}).
			injectFault(7000, 7180, kindDeleteUser),
		"permission error after a fault that may have run late": validScenario().
			emit(8200, "w4", 1, event{What: asks, Text: byAcquire}).
			emit(8201, "w4", 1, event{What: failed, Text: string(kindUnavailable), Error: "NOPERM"}).
			emit(8100, parentName, 0, event{What: tried, Until: ms(8150), Kind: kindDenyScripts}),
		"handoff that only others observed": validScenario().
			request(8010, "w4", 1, toAcquire, no, 106).
			reject(8110, "w5", 1, "w4", 1, 107).
			request(8400, "w4", 1, toRelease, yes, 0),
		"unanswered request acquired the lock": validScenario().
			request(8200, "w4", 1, toAcquire, dark, 0).
			reject(8300, "w5", 1, "w4", 1, 107),
		"request acquired the lock after its client closed": validScenario().
			request(8200, "w4", 1, toAcquire, dark, 0).
			emitParent(9100, keys, parentName, 0, "lockkeeper:a"),
		"waiter is granted the lock again after expiry": validScenario().
			request(8010, "w4", 1, toAcquire, no, 106).
			reject(8110, "w5", 1, "w4", 1, 107).
			hold("w5", 2, 9400, 9500, 200).
			rejectSlowly(9450, 9460, "w4", 1, "w5.2", 200, 0).
			request(9510, "w4", 1, toRelease, yes, 0),
		"clock jump prolongs a lease": validScenario().
			request(8200, "w4", 1, toAcquire, dark, 0).
			rewindClock(8250, 500).
			reject(9600, "w5", 1, "w4", 1, 107),
		"overlap and stale token after data loss": lossy,
		"rejection is older than the handoff": validScenario().
			hold("w5", 1, 8200, 8890, 150).
			handOff(notifiedAt - 1),
		"owner rejoins the queue after a release": validScenario().
			releaseTwice(withRejoin),
		"Close ends a hold": validScenario().
			acquire(8201, "w4", 1, 200, 8700).
			request(8298, "w4", 1, toRelease, yes, 0).
			emit(8300, "w4", 0, event{What: closing}).
			emit(8302, "w4", 1, event{What: ended, Text: string(kindClosed)}).
			hold("w5", 1, 8301, 8400, 201),
		"step before Close cancels the lease": validScenario().
			acquire(8201, "w4", 1, 200, 8700).
			emit(8300, "w4", 0, event{What: closing}).
			emit(8301, "w4", 1, event{What: step, Fence: 200, Owner: "w4.1"}).
			emit(8302, "w4", 1, event{What: ended, Text: string(kindClosed)}).
			emit(8303, "w4", 0, event{What: closed}),
		"loss at the deadline": validScenario().
			acquire(8201, "w4", 1, 200, 8700).
			emit(8701, "w4", 1, event{What: ended, Text: string(kindLost)}),
		"waiter is stranded around a fault": newScenario().
			hold("w1", 1, 10, 20, 100).
			wait("w2", 1, 15, forever).
			faultFree(30, 3000).
			faultFree(4000, 8000),
		"waiter behind other holders": newScenario().
			wait("w2", 1, 15, forever).
			faultFree(10, 9000).
			hold("w1", 1, 20, 3000, 100).
			hold("w1", 2, 3010, 6000, 101).
			hold("w1", 3, 6010, 8900, 102),
		"unused lock": newScenario().
			faultFree(10, 9000),
		"waiter is starved of CPU": newScenario().
			wait("w2", 1, 15, forever).
			faultFree(30, 7000).
			emit(1000, "w2", 0, event{What: stall, N: ms(5000)}),
		"waiter is overtaken while starved of CPU": validScenario().
			wait("w4", 1, 2000, 8900).
			hold("w1", 5, 7000, 7100, 105).
			emit(6000, "w4", 0, event{What: stall, N: ms(500)}).
			limitOvertakes(1),
		"dead waiter": newScenario().
			wait("w2", 1, 15, forever).
			emitParent(20, killed, "w2", 0, "").
			faultFree(30, 9000),
	}
	for name, s := range tests {
		t.Run(name, func(t *testing.T) {
			assertValid(t, s)
		})
	}
}
