package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Changes of a lock between two looks, and of Redis.
const (
	EventHeld       = "held"        // at the first look
	EventTaken      = "taken"       // it was free
	EventReleased   = "released"    // or broken: its TTL had not ended
	EventHandedOver = "handed_over" // another hold has it now
	EventLost       = "lost"        // its TTL ended, since it was not renewed
	EventGone       = "gone"        // it is free, but the reason is unknown
	EventNoAnswer   = "no_answer"
	EventAnswers    = "answers"
)

// An Event is a change that watch has seen; its JSON is part of the program's interface.
type Event struct {
	At      time.Time   `json:"at"` // when watch saw it, by the clock of its machine
	Event   string      `json:"event"`
	Name    string      `json:"name,omitempty"`
	Holder  *LockHolder `json:"holder,omitempty"` // the holder now; none if the lock is free
	Before  *LockHolder `json:"before,omitempty"` // the holder before the change
	Waiting int         `json:"waiting"`
	Error   string      `json:"error,omitempty"`
	Silence float64     `json:"silent_seconds,omitempty"` // how long Redis did not answer

	now, then lockkeeper.Holder
}

// Line describes an event for people. describe returns the details of the present holder.
func (e *Event) Line(describe func(lockkeeper.Holder) string) string {
	name := text.QuoteName(e.Name)
	switch e.Event {
	case EventHeld:
		return fmt.Sprintf("%s is held by %s, for %s", name, describe(e.now), text.Duration(text.FromSeconds(e.Holder.HeldSeconds)))
	case EventTaken:
		return fmt.Sprintf("%s is taken by %s", name, describe(e.now))
	case EventReleased:
		return fmt.Sprintf("%s is released by %s", name, HolderName(e.then))
	case EventHandedOver:
		return fmt.Sprintf("%s is handed over from %s to %s", name, HolderName(e.then), describe(e.now))
	case EventLost:
		lost := fmt.Sprintf("%s is lost by %s, which did not renew it", name, HolderName(e.then))
		if e.Holder != nil {
			lost += "; " + describe(e.now) + " has it now"
		}
		return lost
	case EventGone:
		return fmt.Sprintf("%s is free; %s had it", name, HolderName(e.then))
	case EventNoAnswer:
		return e.Error
	}
	return fmt.Sprintf("Redis answers again, after %s", text.Duration(text.FromSeconds(e.Silence)))
}

// A Watch compares each look at the locks with the last one, and returns the changes as events,
// also after outages of Redis.
type Watch struct {
	Silent time.Time // the time of the first request without an answer; zero while Redis answers

	ledger Ledger
	outage Event // the event that began the silence
}

// Took adds the result of a look, or its error, and returns the events. asked is when the look began.
func (w *Watch) Took(locks []lockkeeper.Queue, err error, asked, now time.Time) (events []Event) {
	if err != nil {
		if w.Silent.IsZero() {
			w.Silent = asked
			w.outage = Event{At: now.UTC(), Event: EventNoAnswer, Error: text.Line(err.Error())}
			events = append(events, w.outage)
		}
		return events
	}
	isBlind := !w.Silent.IsZero()
	if isBlind {
		events = append(events, Event{At: now.UTC(), Event: EventAnswers, Silence: text.Seconds(now.Sub(w.Silent))})
	}
	w.Silent = time.Time{}
	return append(events, w.ledger.Enter(locks, asked, now, isBlind)...)
}

// Now returns the events for a new subscriber: the locks that are held, and whether Redis is
// silent.
func (w *Watch) Now(now time.Time) []Event {
	locks := make([]lockkeeper.Queue, 0, len(w.ledger.seen))
	for _, hold := range w.ledger.seen {
		locks = append(locks, hold.lock)
	}
	events := (&Ledger{}).Enter(locks, now, now, false)
	if !w.Silent.IsZero() {
		events = append(events, w.outage)
	}
	return events
}

// A Ledger keeps the locks of the last look, to find changes.
type Ledger struct {
	seen map[string]*seenHold
}

// A seenHold is the last known state of one hold.
type seenHold struct {
	lock lockkeeper.Queue
	at   time.Time     // when the look began: lock.Left may have been read as early as that
	most time.Duration // the longest remaining TTL so far: with less than half of it left, a renewal is long overdue
}

// Enter compares the locks with those of the last look, and returns the changes, sorted by name. blind
// means that Redis was silent in between, so it may have lost everything.
func (l *Ledger) Enter(locks []lockkeeper.Queue, asked, now time.Time, blind bool) []Event {
	var events []Event
	first := l.seen == nil
	seen := make(map[string]*seenHold, len(locks))
	for i := range locks {
		q := &locks[i]
		hold := &seenHold{*q, asked, q.Left}
		seen[q.Name] = hold
		before := l.seen[q.Name]
		switch {
		case first:
			events = append(events, NewEvent(EventHeld, now, nil, q))
		case before == nil:
			events = append(events, NewEvent(EventTaken, now, nil, q))
		case before.lock.Holder.Owner == q.Holder.Owner:
			hold.most = max(hold.most, before.most)
		case before.end(now, blind) == EventLost:
			events = append(events, NewEvent(EventLost, now, &before.lock, q))
		default:
			events = append(events, NewEvent(EventHandedOver, now, &before.lock, q))
		}
	}
	for name, before := range l.seen {
		if seen[name] == nil {
			events = append(events, NewEvent(before.end(now, blind), now, &before.lock, nil))
		}
	}
	l.seen = seen
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.Name, b.Name) })
	return events
}

// end returns the event for a hold that has ended.
func (h *seenHold) end(now time.Time, blind bool) string {
	switch {
	case h.lock.Left >= 0 && h.lock.Left <= now.Sub(h.at) && h.lock.Left < h.most/2:
		return EventLost
	case blind || h.lock.Left >= 0 && h.lock.Left <= now.Sub(h.at):
		return EventGone
	}
	return EventReleased
}

func NewEvent(event string, at time.Time, before, now *lockkeeper.Queue) Event {
	e := Event{At: at.UTC().Truncate(time.Millisecond), Event: event}
	if before != nil {
		e.Name, e.Before, e.then = before.Name, newLockHolder(before), before.Holder
	}
	if now != nil {
		e.Name, e.Holder, e.now, e.Waiting = now.Name, newLockHolder(now), now.Holder, now.Length
	}
	return e
}
