package core

import "time"

// If Redis loses a mutex, its holder keeps working until its next renewal, or until its lease expires. Only the waiters
// still know about it. This file decides what they remember, and lockproto/lua/lost.lua uses that to keep the lock closed.

// A Sighting describes the last holder that a waiter saw. The zero value means that there is none to protect.
type Sighting struct {
	Owner    string
	Fence    uint64
	CloseFor time.Duration // how long the holder may keep working if Redis has lost its lock
	Age      time.Duration // since the request that saw the holder was sent

	// PositionExpiry is a server time in us. Unless Redis has lost the last poll, the queue position doesn't expire earlier.
	PositionExpiry int64
}

// A seenHolder is what a wait queue remembers of a mutex's holder.
type seenHolder struct {
	owner      string // "" if there is none
	fence      uint64
	at         Instant
	longestTTL time.Duration
	lastTTL    time.Duration
	endsAt     Instant // the end of a lease that can't be renewed, or else Never
}

// note records a reply with the status Held.
func (h *seenHolder) note(now, sent Instant, r Reply) {
	if r.Holder != h.owner {
		*h = seenHolder{owner: r.Holder, endsAt: Never}
	}

	h.fence = r.Fence
	h.at = sent
	h.longestTTL = max(h.longestTTL, r.Left)
	h.lastTTL = r.Left
	if r.IsLost {
		h.endsAt = now.Add(r.Left)
	}
}

// seenHolderOf describes a hold of this process that Redis no longer has. Its work may need the rest of the TTL to stop.
func seenHolderOf(now Instant, h *Hold) seenHolder {
	return seenHolder{owner: h.Owner, fence: h.FirstFence(), at: now, endsAt: h.Lease.confirmedUntil.Add(h.Lease.terms.Margin)}
}

// closeFor returns how long the holder may keep working after now, if Redis has lost its lock. The waiter can't tell when
// that happened, so it assumes that the holder has only just renewed it.
func (h *seenHolder) closeFor(now Instant, poll time.Duration) time.Duration {
	if h.endsAt != Never {
		return h.endsAt.Sub(now)
	}

	ttl := h.longestTTL
	if h.lastTTL < ttl/2 { // the holder no longer renews with that TTL
		ttl = max(h.lastTTL, min(ttl, timeoutTTLCap))
	}

	return ttl + poll // polls see a TTL up to one interval after its renewal
}

// sighting returns the Sighting for a request that is sent now.
func (wq *WaitQueue) sighting(now Instant, t Terms) Sighting {
	h := &wq.seen
	if h.owner == "" {
		return Sighting{}
	}

	return Sighting{
		Owner: h.owner, Fence: h.fence, CloseFor: h.closeFor(now, t.Poll()), Age: now.Sub(h.at),
		PositionExpiry: wq.position.heldAt + wq.position.positionTTL.Truncate(time.Millisecond).Microseconds(),
	}
}
