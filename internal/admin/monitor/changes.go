package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Event types, for changes to a lock or to Redis availability between two polls.
const (
	EventHeld       = "held"        // already held at the first poll
	EventTaken      = "taken"       // it was free, or had a free slot
	EventReleased   = "released"    // released, broken or deleted before its TTL expired
	EventHandedOver = "handed_over" // passed to another holder
	EventLost       = "lost"        // expired because it wasn't renewed
	EventGone       = "gone"        // the hold has ended, and may have expired
	EventNoAnswer   = "no_answer"
	EventAnswers    = "answers"
)

// An Event is a change detected by a Watch. Its JSON encoding is public API.
type Event struct {
	At      time.Time   `json:"at"` // when it was detected, by the local clock
	Event   string      `json:"event"`
	Name    string      `json:"name,omitempty"`
	Holder  *LockHolder `json:"holder,omitempty"` // the new holder, if any
	Before  *LockHolder `json:"before,omitempty"` // the previous holder, if any
	Waiting int         `json:"waiting"`
	Holders int         `json:"holder_count,omitempty"` // current holders of a semaphore or shared lock
	Error   string      `json:"error,omitempty"`
	Silence float64     `json:"silent_seconds,omitempty"` // duration of the outage

	now, then lockkeeper.Holder
}

// Line formats the event for display. describe formats the current holder.
func (e *Event) Line(describe func(lockkeeper.Holder) string) string {
	if e.Event == EventNoAnswer || e.Event == EventAnswers {
		return e.lineWithoutName(describe)
	}

	return text.QuoteName(e.Name) + " " + e.lineWithoutName(describe)
}

// lineWithoutName is Line for callers that show the lock's name separately.
func (e *Event) lineWithoutName(describe func(lockkeeper.Holder) string) string {
	switch e.Event {
	case EventHeld:
		return fmt.Sprintf("is held by %s, for %s", describe(e.now), text.Duration(text.FromSeconds(e.Holder.HeldSeconds)))
	case EventTaken:
		return "was acquired by " + describe(e.now)
	case EventReleased, EventGone: // a poll can't tell a release from a break or a data loss
		return "is no longer held by " + HolderName(e.then)
	case EventHandedOver:
		return fmt.Sprintf("was handed off from %s to %s", HolderName(e.then), describe(e.now))
	case EventLost:
		lost := fmt.Sprintf("was lost by %s, which did not renew it", HolderName(e.then))
		if IsTicket(e.then) {
			lost = fmt.Sprintf("was lost by %s, which was not adopted in time", HolderLabel(e.then))
		}

		if e.Holder != nil {
			lost += "; " + describe(e.now) + " now holds it"
		}

		return lost
	case EventNoAnswer:
		return e.Error
	}

	return fmt.Sprintf("Redis is responding again after %s", text.Duration(text.FromSeconds(e.Silence)))
}

// A Watch turns successive snapshots of the locks into events, including across Redis outages.
type Watch struct {
	DownSince time.Time // start of the first failed poll; zero while Redis is responding

	ledger Ledger
	outage Event // the event that reported the outage
}

// Update records the result of a poll that began at started, and returns the resulting events.
func (w *Watch) Update(locks []lockkeeper.Queue, err error, started, now time.Time) (events []Event) {
	if err != nil {
		if w.DownSince.IsZero() {
			w.DownSince = started
			w.outage = Event{At: now.UTC(), Event: EventNoAnswer, Error: text.Line(err.Error())}
			events = append(events, w.outage)
		}

		return events
	}

	afterOutage := !w.DownSince.IsZero()
	if afterOutage {
		events = append(events, Event{At: now.UTC(), Event: EventAnswers, Silence: text.Seconds(now.Sub(w.DownSince))})
	}

	w.DownSince = time.Time{}
	return append(events, w.ledger.Update(locks, started, now, afterOutage)...)
}

// Snapshot returns the initial events for a new subscriber: the held locks and any ongoing outage.
func (w *Watch) Snapshot(now time.Time) []Event {
	locks := make([]lockkeeper.Queue, 0, len(w.ledger.seen))
	for _, seen := range w.ledger.seen {
		locks = append(locks, seen.lock)
	}

	events := (&Ledger{}).Update(locks, now, now, false)
	if !w.DownSince.IsZero() {
		events = append(events, w.outage)
	}

	return events
}

// A Ledger detects changes by remembering the previous snapshot of the locks.
type Ledger struct {
	seen map[string]*seenLock
}

// A seenLock is the last known state of one lock.
type seenLock struct {
	lock  lockkeeper.Queue
	holds []seenHold
}

// A seenHold is the last known state of one hold.
type seenHold struct {
	lockkeeper.Hold
	lock   *lockkeeper.Queue
	at     time.Time     // start of the poll, the earliest time at which Left was read
	maxTTL time.Duration // highest TTL seen; below half of it, a renewal is long overdue
}

// Update compares locks with the previous snapshot, and returns the changes to each hold, sorted by lock name.
// afterOutage means that Redis was unresponsive in between, so it may have lost its data.
func (l *Ledger) Update(locks []lockkeeper.Queue, started, now time.Time, afterOutage bool) []Event {
	var events []Event
	seen := make(map[string]*seenLock, len(locks))
	for i := range locks {
		q := &locks[i]
		var before []seenHold
		if known := l.seen[q.Name]; known != nil {
			before = known.holds
		}

		lock := newSeenLock(q, started, before)
		seen[q.Name] = lock
		if l.seen != nil {
			events = append(events, compareHolds(before, lock.holds, q, now, afterOutage)...)
			continue
		}

		for n := range lock.holds {
			events = append(events, newEvent(EventHeld, now, q, nil, &lock.holds[n]))
		}
	}

	for name, before := range l.seen {
		if seen[name] == nil {
			events = append(events, compareHolds(before.holds, nil, &lockkeeper.Queue{Name: name}, now, afterOutage)...)
		}
	}

	l.seen = seen
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.Name, b.Name) })
	return events
}

// newSeenLock returns the state of a lock. If the list of holders is incomplete, it keeps the previous holds, because
// an unlisted holder may still have the lock.
func newSeenLock(q *lockkeeper.Queue, started time.Time, before []seenHold) *seenLock {
	seen := &seenLock{lock: *q}
	isUnlisted := q.Holder.Group > 0 && len(q.Holds) == 0
	if isUnlisted || (MayHaveMoreHolds(q) && before != nil) {
		for _, hold := range before {
			hold.maxTTL = 0 // it may have been renewed since
			seen.holds = append(seen.holds, hold)
		}

		return seen
	}

	for _, hold := range Holds(q) {
		seen.holds = append(seen.holds, seenHold{hold, &seen.lock, started, hold.Left})
	}

	return seen
}

// compareHolds returns the changes between two snapshots of q's holds, and carries the maxTTL of continuing holds over
// to after. A change of holder within a slot is a single event, unless both holders are readers.
func compareHolds(before, after []seenHold, q *lockkeeper.Queue, now time.Time, afterOutage bool) (events []Event) {
	ended := make(map[string]*seenHold, len(before))
	for i := range before {
		ended[before[i].Holder.Owner] = &before[i]
	}

	var begun []*seenHold
	for i := range after {
		hold := &after[i]
		if same := ended[hold.Holder.Owner]; same != nil {
			hold.maxTTL = max(hold.maxTTL, same.maxTTL)
			delete(ended, hold.Holder.Owner)
		} else {
			begun = append(begun, hold)
		}
	}

	for i := range before {
		old := &before[i]
		if ended[old.Holder.Owner] == nil {
			continue
		}

		event := old.end(now, afterOutage)
		var next *seenHold
		if n := slices.IndexFunc(begun, old.isFollowedBy); n >= 0 {
			next = begun[n]
			if begun = slices.Delete(begun, n, n+1); event != EventLost {
				event = EventHandedOver
			}
		}

		events = append(events, newEvent(event, now, q, old, next))
	}

	for _, hold := range begun {
		events = append(events, newEvent(EventTaken, now, q, nil, hold))
	}

	return events
}

func (h *seenHold) isFollowedBy(next *seenHold) bool {
	return next.Holder.Slot == h.Holder.Slot && !(h.Holder.Reader && next.Holder.Reader)
}

// end returns the event for a hold that has ended.
func (h *seenHold) end(now time.Time, afterOutage bool) string {
	mayHaveExpired := h.Left >= 0 && h.Left <= now.Sub(h.at)
	switch {
	case mayHaveExpired && h.Left < h.maxTTL/2:
		return EventLost
	case afterOutage || mayHaveExpired:
		return EventGone
	}

	return EventReleased
}

// newEvent returns an event for the lock q. before and after may be nil.
func newEvent(event string, at time.Time, q *lockkeeper.Queue, before, after *seenHold) Event {
	e := Event{At: at.UTC().Truncate(time.Millisecond), Event: event, Name: q.Name, Waiting: q.Length, Holders: len(q.Holds)}
	if before != nil {
		e.Before, e.then = newLockHolder(before.lock, before.Hold), before.Holder
	}

	if after != nil {
		e.Holder, e.now = newLockHolder(after.lock, after.Hold), after.Holder
	}

	return e
}
