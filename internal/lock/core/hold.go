package core

import "time"

// This file decides who gets a lock next within one process. A local handoff saves a request per call. See the timeline
// in doc.go.

// Limits on local handoffs.
const (
	// While other processes are waiting, or may be waiting unnoticed. A few turns amortize the round trip of a handoff,
	// but waiting processes must not be delayed any longer.
	maxContendedHandoffs = 8
	maxContendedTime     = 10 * time.Millisecond
	// While no other process is known to be waiting. The notification about a waiter can be lost.
	maxUncontendedTime = time.Second
)

// A Grant contains the data returned with an acquired lock.
type Grant struct {
	Fence             uint64
	LastReservedFence uint64 // later turns can use the fencing tokens up to this one; 0 if none are reserved
	Server            int64  // server time of the handoff or the reply, in us
	Slot              int    // of a semaphore
	Others            bool   // other processes wait in the queue on the server
	IsSubscribed      bool   // the subscription has been active since before the request
}

// A Hold is one grant of a lock to a process, which lasts for one or more turns.
type Hold struct {
	Lease      LeaseState
	Owner      string
	Options    HoldOptions
	Slot       int
	Unanswered Unanswered // requests of the owner that may still run

	fence, last      uint64 // the fencing token of the current turn, and the last reserved one
	spent            uint64 // the highest token from a RaiseFence that completed after its lease ended; never reissued
	isSubscribed     bool
	othersWait       bool
	mayHaveLongerTTL bool // the server may keep it for longer than the TTL in Options
	began            Instant
	localHandoffs    int // how many times one call has handed the hold to the next
	writes           int // the requests of Lease.Exec that may still run
}

// NewHold returns the hold that a request with these options, sent at sent, has obtained.
func NewHold(owner string, opts HoldOptions, sent Instant, g Grant) *Hold {
	return newHold(owner, opts, NewLeaseState(opts.Terms, opts.Terms, sent), g)
}

func newHold(owner string, opts HoldOptions, lease LeaseState, g Grant) *Hold {
	return &Hold{
		Lease: lease, Owner: owner, Options: opts, Slot: g.Slot,
		fence: g.Fence, last: max(g.Fence, g.LastReservedFence), othersWait: g.Others, isSubscribed: g.IsSubscribed,
	}
}

// Fence returns the fencing token of the current turn.
func (h *Hold) Fence() uint64 { return h.fence }

// FirstFence returns the first turn's fencing token, which is the one in the lock's value unless it was raised.
func (h *Hold) FirstFence() uint64 { return h.fence - uint64(h.localHandoffs) }

// ChangeTerms records that the current turn has requested different terms.
func (h *Hold) ChangeTerms(t Terms) {
	h.mayHaveLongerTTL = h.mayHaveLongerTTL || t.TTL < h.Options.Terms.TTL
	h.Options.Terms = t
}

// BeginWrite disables local handoffs during Exec: turns share an owner, so Redis would accept a delayed write.
func (h *Hold) BeginWrite() { h.writes++ }

// EndWrite records the reply to a write.
func (h *Hold) EndWrite() { h.writes-- }

// Turns returns how many turns came before the current one.
func (h *Hold) Turns() int { return h.localHandoffs }

// Used returns the last fencing token used, which a release reports to the server. If tokens 10 to 19 are reserved, it
// returns 12 in the third turn, and 13 to 19 become available again. It returns 0 if there was only one turn and no
// tokens are reserved, because the lock's value on the server then already contains the token.
func (h *Hold) Used() uint64 {
	if h.localHandoffs == 0 && h.fence == h.last {
		return 0
	}

	return max(h.fence, h.spent)
}

// Raise records a fencing token issued by the server. If isForCurrentTurn is false, the turn that requested the token
// has ended and does not receive it. The reserved fencing tokens are discarded.
func (h *Hold) Raise(fence uint64, isForCurrentTurn bool) {
	switch {
	case !isForCurrentTurn:
		h.last = h.fence
		h.spent = max(h.spent, fence)
	case fence > h.fence:
		h.fence = fence
		h.last = fence
	}
}

// NoteUnsubscribed records that messages may be missed from now on.
func (h *Hold) NoteUnsubscribed() { h.isSubscribed = false }

// answered handles the result of an acquire request that was still in flight when a handoff granted the lock. If a
// request stays counted in Unanswered, the client later sends another release in the background (undo.go).
func (h *Hold) answered(now Instant, r Reply, isReleasing bool) {
	if r.Status == NoAnswer {
		return // the request may still run, so it stays counted
	}

	mayHaveLockedAgain := isReleasing && !r.NoEffect // it may have run after the release
	if !mayHaveLockedAgain {
		h.Unanswered.answered()
		return
	}

	// The request may have reacquired the lock, so it stays counted, and the client releases again. If it is the only
	// one, nothing is in flight anymore, and that release need not wait.
	if h.Unanswered.Count == 1 {
		h.Unanswered = alreadyRan(now)
	}
}

// alreadyRan represents one request whose deadlines have passed: it needs a release, but no wait.
func alreadyRan(now Instant) Unanswered {
	return Unanswered{Count: 1, Deadline: now, NotAfter: LongAgo}
}

// canHandOffLocally reports whether w can have the next turn without a request to the server.
func (h *Hold) canHandOffLocally(now Instant, w *Waiter) bool {
	t := h.Options.Terms
	shortestTurn := (t.TTL - t.Margin) / 4 // no call should begin with a lease that is about to end
	hasTimeForTurn := h.Lease.confirmedUntil.Sub(now) >= shortestTurn
	hasSameOptions := w.Options == h.Options && !h.mayHaveLongerTTL
	hasSpareFence := h.fence < h.last
	isWriting := h.writes > 0
	if !hasTimeForTurn || !hasSameOptions || !hasSpareFence || isWriting {
		return false
	}

	if h.othersWait || !h.isSubscribed {
		return h.localHandoffs < maxContendedHandoffs && now.Sub(h.began) < maxContendedTime
	}

	return now.Sub(h.began) < maxUncontendedTime
}
