package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A history is what happened in a round, as the oracles see it.
type history struct {
	*round
	zero     int64   // the time of the first event
	events   []event // by time
	calls    []*attempt
	holds    map[string][]*span // by name, in the order of their beginning
	quiets   []event
	faults   []event
	tried    []event // faults that may have happened
	backs    []event
	stalls   []event
	lost     []event // writes that failovers have lost
	replaced []event // times in which a replaced primary did not know of its successor
	scenes   []*scene
	counters map[string]int64
	entries  []entry
	input    *oracleInput // set when it is first needed
}

// An attempt is one call of a worker, from its beginning to its answer.
type attempt struct {
	who, name, how string
	id             int64
	from, to       int64  // to: when it was answered, or its process died
	isWriter       bool   // in a scene: it asks for the mutex
	outcome        what   // held, stale, failed; "" if it was never answered
	reason         kind   // of failed
	refusal        string // of failed: the code of the server's refusal
	late           int64  // of failed: how long ago its context had ended
	detail         string // of failed, in a scene: the text of the error

	adopts string // a ticket
	passed event  // zero unless the call has passed its lease on
	exec   event  // the last one about its Exec; zero if there was none
	ran    []int  // see oracle.Exec

	failedUse event // zero unless Pass or a reentrant call has failed
	slotOfAll event // zero unless the call is the semaphore of an All
}

// A span is the time in which a process surely believed that it held a lock. The lease may have
// lasted longer.
type span struct {
	*attempt
	from, to    int64
	fence       uint64
	owner       string
	slots, slot int
	until       int64 // the last deadline that was written down
	end         what  // free, ended; "" if neither was written down
	early       int64 // when the process saw the loss, if that was before the deadline
	loss        event // zero unless the end is ended
	deadlines   []deadline
	extends     []event
}

// A deadline is the end of a lease, as the lease reported it at a time.
type deadline struct{ at, until int64 }

// readHistory reads the files of a round.
func readHistory(ctx context.Context, dir string) (*history, error) {
	text, err := os.ReadFile(filepath.Join(dir, roundFile))
	if err != nil {
		return nil, err
	}

	r := &round{dir: dir}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", roundFile, err)
	}

	files, err := filepath.Glob(filepath.Join(dir, "*"+journalSuffix))
	if err != nil {
		return nil, err
	}

	var events []event
	for _, file := range files {
		some, err := readJournal(file)
		if err != nil {
			return nil, err
		}

		events = append(events, some...)
	}

	l, err := openLedger(filepath.Join(dir, databaseFile))
	if err != nil {
		return nil, err
	}
	defer l.close()

	h := newHistory(r, events)
	h.counters, h.entries, err = l.read(ctx)
	return h, err
}

// newHistory collects the calls and holds in the events. The events of each process are in the
// order in which they were written.
func newHistory(r *round, events []event) *history {
	h := &history{round: r, holds: make(map[string][]*span)}
	deaths := make(map[string]int64)
	for _, e := range events {
		switch e.What {
		case quiet:
			h.quiets = append(h.quiets, e)
		case fault:
			h.faults = append(h.faults, e)
		case tried:
			h.tried = append(h.tried, e)
		case back:
			h.backs = append(h.backs, e)
		case lostWrite:
			h.lost = append(h.lost, e)
		case replaced:
			h.replaced = append(h.replaced, e)
		case sceneBegins:
			h.scenes = append(h.scenes, e.Scene)
		case stall:
			h.stalls = append(h.stalls, e)
		case killed, gone:
			if _, dead := deaths[e.Who]; !dead {
				deaths[e.Who] = e.At
			}
		}
	}

	h.events = slices.Clone(events)
	slices.SortStableFunc(h.events, func(a, b event) int { return cmp.Compare(a.At, b.At) })
	h.follow(events, deaths, earliestCloseReleases(h.events))
	if len(h.events) > 0 {
		h.zero = h.events[0].At
	}

	for _, spans := range h.holds {
		for _, s := range spans {
			s.to = max(s.to, s.from) // the process believed in it at its beginning
		}

		slices.SortStableFunc(spans, func(a, b *span) int { return cmp.Compare(a.from, b.from) })
	}

	return h
}

// earliestCloseReleases returns, for each worker, the earliest time at which Close may have released its locks. The
// events must be sorted by time.
//
// A worker logs the closing event before it calls Close, so its leases stay valid a little longer. Close cancels all of
// them before it releases any, so the locks must still be held at every step that begins during the call.
func earliestCloseReleases(events []event) map[string]int64 {
	earliest := make(map[string]int64)
	inClose := make(map[string]bool)
	for _, e := range events {
		switch {
		case e.What == closing:
			inClose[e.Who] = true
			earliest[e.Who] = e.At
		case e.What == closed:
			inClose[e.Who] = false
		case e.What == step && inClose[e.Who]:
			earliest[e.Who] = e.At
		}
	}

	return earliest
}

// follow reads the events of the workers.
func (h *history) follow(events []event, deaths, closings map[string]int64) {
	type key struct {
		who string
		id  int64
	}
	calls, spans := make(map[key]*attempt), make(map[key]*span)
	runs := make(map[key][]int)
	for _, e := range events {
		if k := (key{e.Who, e.Call}); e.What == ran {
			runs[k] = append(runs[k], int(e.N))
		}
	}

	for _, e := range events {
		k := key{e.Who, e.Call}
		if e.What == asks {
			death, dead := deaths[e.Who]
			if !dead {
				death = math.MaxInt64
			}

			calls[k] = &attempt{who: e.Who, id: e.Call, name: e.Name, how: e.Text, isWriter: e.Slots == 0, from: e.At, to: death, ran: runs[k]}
			h.calls = append(h.calls, calls[k])
		}

		call := calls[k]
		if call == nil {
			continue // the event is not about a call
		}

		call.note(e)
		if e.What == held {
			s := &span{attempt: call, from: e.At, to: e.Until, until: e.Until, fence: e.Fence, owner: e.Owner, slots: e.Slots, slot: e.Slot}
			s.deadlines = []deadline{{max(e.At, e.N), e.Until}}
			if at, ok := closings[e.Who]; ok {
				s.to = min(s.to, max(at, s.from)) // Close may have released the lock at any time since
			}

			spans[k] = s
			h.holds[e.Name] = append(h.holds[e.Name], s)
		}

		if s := spans[k]; s != nil {
			s.follow(e, closings[e.Who])
		}
	}
}

// note adds an event to a call.
func (a *attempt) note(e event) {
	switch e.What {
	case failed, stale, held:
		a.to, a.outcome, a.reason, a.late, a.refusal, a.detail = e.At, e.What, kind(e.Text), e.N, e.Error, e.Detail
	case adopts:
		a.adopts = e.Text
	case passed:
		a.passed = e
	case execs:
		a.exec = e
	case notPassed, notReentered:
		a.failedUse = e
	case slotOfAll:
		a.slotOfAll = e
	}
}

// follow adds an event to a hold.
func (s *span) follow(e event, closing int64) {
	switch e.What {
	case renewed:
		s.deadlines = append(s.deadlines, deadline{e.At, e.Until})
		if s.end == "" {
			s.to = max(s.to, e.Until)
			s.until = max(s.until, e.Until)
			if closing > 0 {
				s.to = min(s.to, max(closing, s.from))
			}
		}

	case extended: // the deadline may now be earlier
		s.extends = append(s.extends, e)
		s.to, s.until = e.Until, e.Until
	case free: // the process believed in it until then
		s.end, s.to = free, e.At
		if closing > 0 {
			s.to = min(s.to, max(closing, s.from))
		}
	case ended:
		s.end, s.to, s.loss = ended, min(s.to, e.At), e
	}

	// The TTL does not explain a loss before the deadline: another client has removed the key.
	if (e.What == ended || e.What == released) && kind(e.Text) == kindLost && e.At < s.until {
		s.early = e.At
	}
}

// lastWords returns the last events before a time that are about a lock, or about no lock.
func (h *history) lastWords(name string, until int64, most int) string {
	var lines []string
	for _, e := range slices.Backward(h.events) {
		if e.At > until || e.Name != "" && name != "" && e.Name != name {
			continue
		}

		if lines = append(lines, e.words(h.zero)); len(lines) == most {
			break
		}
	}

	slices.Reverse(lines)
	return strings.Join(lines, "\n")
}
