package recheck

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// maxSmallKeys limits the tracker to about 10 MB. Beyond it, only keys with several pages get partial rounds.
	maxSmallKeys = 50_000

	// pruneInterval is how often the tracker frees the keys that are due.
	pruneInterval = time.Minute
)

// A Tracker remembers which Redis keys were recently compared with their rows. It is safe for concurrent use. With a
// nil Tracker, every round is full.
type Tracker struct {
	mu       sync.Mutex
	keys     map[string]*period
	requests string // the last argument of ObserveRequests
	prunedAt time.Time
}

// A period consists of a full round of one Redis key, and the partial rounds that rely on it.
type period struct {
	dueAt      time.Time
	isCompared bool    // the full round has finished
	hasPartial bool    // so has a partial one
	names      nameSum // the entries of the last round, or unknownNames if it may have left surplus rows

	list nameList // the same by name, or nil
}

func (p *period) isDue() bool { return !time.Now().Before(p.dueAt) }

// NewTracker returns a tracker for which all keys are due.
func NewTracker() *Tracker { return &Tracker{keys: make(map[string]*period)} }

// Begin starts a round of a key that needs a full one once per interval. If interval is 0, every round is full.
func (t *Tracker) Begin(key string, interval time.Duration, hasSeveralPages bool) Round {
	if t == nil || interval == 0 {
		return Round{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()

	if p := t.keys[key]; p != nil && p.isCompared && !p.isDue() {
		round := Round{period: p, isPartial: true, previousNames: p.names, previousList: p.list, keepsList: hasSeveralPages}
		p.list = nil // even if the round is abandoned, it may write entries that the list lacks
		return round
	}

	delete(t.keys, key)
	if time.Since(t.prunedAt) >= pruneInterval {
		t.prunedAt = time.Now()
		maps.DeleteFunc(t.keys, func(_ string, p *period) bool { return p.isDue() })
	}
	if len(t.keys) >= maxSmallKeys && !hasSeveralPages {
		return Round{}
	}
	p := &period{dueAt: time.Now().Add(interval)}
	t.keys[key] = p
	return Round{period: p, keepsList: hasSeveralPages}
}

// Finish records a round whose last page is acknowledged. It has no effect if the key was forgotten during the round.
func (t *Tracker) Finish(round Round) {
	if round.period == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()

	round.period.isCompared = true
	round.period.hasPartial = round.isPartial
	round.period.names = round.names
	if round.mayLeaveSurplus {
		round.period.names = unknownNames
		return
	}
	if round.list != nil && t.makeRoomLocked(len(round.list)) {
		round.period.list = slices.Clone(round.list) // without the spare capacity
	}
}

// makeRoomLocked frees the lists of the keys that are due, and reports whether there is room for another one.
func (t *Tracker) makeRoomLocked(size int) bool {
	for _, p := range t.keys {
		if p.list != nil && p.isDue() {
			p.list = nil
		}
		size += len(p.list)
	}
	return size <= maxListBytes
}

// IsInterrupted reports whether a round has skipped rows that have since become due, so that it must start over.
func (t *Tracker) IsInterrupted(key string, round Round) bool {
	if !round.isPartial {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keys[key] != round.period || round.period.isDue()
}

// AcceptsPartial reports whether the last round of a key was partial, and the key isn't due yet.
func (t *Tracker) AcceptsPartial(key string) bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.keys[key]
	return p != nil && p.hasPartial && !p.isDue()
}

// Forget makes some keys due.
func (t *Tracker) Forget(keys ...string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range keys {
		delete(t.keys, key)
	}
}

// ForgetAll makes all keys due.
func (t *Tracker) ForgetAll() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.keys)
}

// ObserveRequests makes all keys due if requests, a result of Control.RecheckRequests, has changed.
func (t *Tracker) ObserveRequests(requests string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if requests != t.requests {
		t.requests = requests
		clear(t.keys)
	}
}
