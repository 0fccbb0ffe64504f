package core

import "time"

// This file decides when each held lock is renewed, and when its validity ends. The margin and the interval are set in
// margin_and_intervals.go. See doc.go for the terminology.

// An End is the reason why a lease ended.
type End uint8

const (
	NotEnded       End = iota
	Expired            // validity ended: no renewal was confirmed in time
	OwnerLost          // the server reported that the key is gone or has another owner
	MaxHoldReached     // the turn has reached its HoldLimit
	Untracked          // released, or closed with its client
)

// An Outcome is the result of one renewal.
type Outcome uint8

const (
	Renewed     Outcome = iota
	NotOurs             // the server reported that the key is gone or has another owner
	Unsure              // no reply, or an error: the lease may or may not have been renewed
	Unreachable         // like Unsure, and the server may be restarting
	Overlong            // renewed, and the key outlasts the requested TTL by more than a second
)

// A HoldLimit ends a turn although its renewals succeed. The zero value means no limit.
//
// Renewals stop at a fixed limit, so that the key doesn't outlive it. They ignore a movable one: the holder may move it at
// the last moment or during an outage, and then needs the validity that the server has already confirmed.
type HoldLimit struct {
	After     time.Duration
	IsMovable bool
}

// A LeaseState tracks how long a process may rely on a hold without contacting the server. It belongs to one Watchdog.
type LeaseState struct {
	Holder any // the root package's object for this hold

	terms          Terms
	interval       time.Duration // from the grant to the first renewal
	requestedAt    Instant       // when the request that obtained the hold was sent
	confirmedUntil Instant       // the end of validity according to the server's replies
	maxHoldEnd     Instant       // when the turn reaches its HoldLimit
	until          Instant       // the end of validity: the earlier of the two
	due            Instant       // next renewal; Never while one is in flight
	failures       int           // consecutive renewals without a usable reply
	trims          trims
	end            End
	isLimitMovable bool
	at             int // position in the heap; -1 outside
}

// NewLeaseState describes a hold that was granted after sent. Renewals request terms.
func NewLeaseState(terms, granted Terms, sent Instant) LeaseState {
	l := LeaseState{terms: terms, interval: granted.renewInterval(), requestedAt: sent, maxHoldEnd: Never, at: -1}
	l.trims.longestTTL = terms.TTL
	l.confirmedUntil = granted.Until(sent)
	l.until = l.confirmedUntil
	l.due = sent.Add(l.interval)
	return l
}

// SetMaxHold replaces the turn's limit with one that counts from now.
func (l *LeaseState) SetMaxHold(now Instant, limit HoldLimit) {
	hadFixedLimit := l.fixedEnd() != Never
	l.maxHoldEnd, l.isLimitMovable = Never, limit.IsMovable
	if limit.After > 0 {
		l.maxHoldEnd = now.Add(limit.After)
	}

	l.until = min(l.confirmedUntil, l.maxHoldEnd)
	switch {
	case l.until == l.fixedEnd():
		l.due = Never // a renewal can't extend the validity
	case l.due == Never && hadFixedLimit: // which may have stopped the renewals
		l.due = now
	}
}

// fixedEnd returns the end of the turn's limit if that can't be moved, or else Never.
func (l *LeaseState) fixedEnd() Instant {
	if l.isLimitMovable {
		return Never
	}

	return l.maxHoldEnd
}

// RequestedAt returns when the request that obtained the hold was sent.
func (l *LeaseState) RequestedAt() Instant { return l.requestedAt }

// Until returns when validity ends unless a renewal succeeds or the limit is moved.
func (l *LeaseState) Until() Instant { return l.until }

// RenewBy returns when it is too late for a renewal. That is Until, except that a movable limit doesn't count.
func (l *LeaseState) RenewBy() Instant { return min(l.confirmedUntil, l.fixedEnd()) }

// IsValid reports whether the process may rely on the lease at now.
func (l *LeaseState) IsValid(now Instant) bool { return l.end == NotEnded && now < l.until }

// Terms returns the terms of the lease.
func (l *LeaseState) Terms() Terms { return l.terms }

// RenewalTerms returns the terms for a renewal sent now. They keep the key no longer than a fixed limit plus the
// margin with which the turn began. marginOf returns the margin that a TTL needs.
func (l *LeaseState) RenewalTerms(now Instant, margin time.Duration, marginOf func(ttl time.Duration) time.Duration) Terms {
	left := max(l.fixedEnd().Sub(now), 0)
	if terms := l.trims.limit(l.terms, marginOf); left >= terms.TTL-margin {
		return terms
	}

	ttl := (left + margin + time.Millisecond - 1).Truncate(time.Millisecond)
	return Terms{TTL: ttl, Margin: max(margin, marginOf(ttl))}
}

// KeyLife estimates how much longer the server may keep the key. A renewal that got no reply may have run.
func (l *LeaseState) KeyLife(now Instant) time.Duration {
	return max(l.terms.TTL, l.confirmedUntil.Sub(now)+l.terms.Margin)
}

// LastRenewalFailed reports whether the last renewal got no usable reply.
func (l *LeaseState) LastRenewalFailed() bool { return l.failures > 0 }

// End returns why the lease is over, or NotEnded.
func (l *LeaseState) End() End { return l.end }

// Deadline returns when a renewal sent now times out: early enough for a retry on another connection, and never after
// RenewBy. With a long TTL, retries get more time, in case the server is slow.
func (l *LeaseState) Deadline(now Instant) Instant {
	return l.deadline(now, backoff(l.failures, RenewTimeout(timeoutTTLCap), MaxRetry), l.RenewBy())
}

// DeadlineWithin is like Deadline, for a request that a caller waits for. The timeout is capped at longest regardless of
// the TTL, and ends with the validity.
func (l *LeaseState) DeadlineWithin(now Instant, longest time.Duration) Instant {
	return l.deadline(now, longest, l.until)
}

func (l *LeaseState) deadline(now Instant, longest time.Duration, latest Instant) Instant {
	wait := min(longest, RenewTimeout(l.terms.TTL))
	left := latest.Sub(now)
	if left > wait {
		wait = min(wait, left/2)
	}

	return min(latest, now.Add(max(wait, 5*time.Millisecond)))
}

// nextRenewal is a third of the TTL after the last success, or slightly earlier, so that two more attempts fit. A
// renewal that can no longer extend the validity is skipped.
func (l *LeaseState) nextRenewal(asked Terms, sent Instant, early float64) Instant {
	if l.until == l.fixedEnd() {
		return Never
	}

	return sent.Add(time.Duration(float64(asked.renewInterval()) * (1 - early)))
}

// next returns when the watchdog must check this lease again.
func (l *LeaseState) next() Instant { return min(l.until, l.due) }
func (l *LeaseState) spot() *int    { return &l.at }

// Batch is how many renewals share a request: few enough that the server is not held
// up for more than about half a millisecond.
const Batch = 128

// How much earlier than a third of its TTL a lease may be renewed, so that leases acquired together drift apart.
const (
	earlyFirst = 0.5
	early      = 0.1
)

// A Watchdog decides when each of a client's leases is renewed and when its validity ends, and when each of its wait
// queues polls. The zero value is ready to use.
type Watchdog struct {
	leases      heap[*LeaseState]
	queues      heap[*WaitQueue]
	check       time.Duration // at most half of the smallest margin
	ticks       int           // since check was computed
	hasNewLease bool          // a lease was added since the last call to PlanSleep
	jitter      float64       // in [0, 1)
	doubtedAt   Instant       // the last call of RenewNow
}

// Leases returns the leases that are tracked.
func (w *Watchdog) Leases() []*LeaseState {
	var all []*LeaseState
	for _, n := range w.leases {
		all = append(all, n.x)
	}

	return all
}

// Track starts tracking a lease.
func (w *Watchdog) Track(l *LeaseState) {
	if half := l.terms.Margin / 2; len(w.leases) == 0 || half < w.check {
		w.check = half
	}

	if l.due != Never {
		l.due = l.due.Add(-time.Duration(float64(l.interval) * earlyFirst * w.spread()))
	}

	w.leases.add(l)
	w.hasNewLease = true
}

// SetMaxHold is [LeaseState.SetMaxHold] for a tracked lease.
func (w *Watchdog) SetMaxHold(l *LeaseState, now Instant, limit HoldLimit) {
	l.SetMaxHold(now, limit)
	w.leases.fix(l.at)
}

// Watch updates the time at which a queue is due.
func (w *Watchdog) Watch(l *WaitQueue) {
	switch due := l.Due(); {
	case due == Never:
		w.queues.remove(l)
	case l.heapIndex < 0:
		w.queues.add(l)
	default:
		w.queues.fix(l.heapIndex)
	}
}

// Untrack stops tracking a lease that was released or closed. The reply to an in-flight renewal is ignored, and does not
// count as a lost lease.
func (w *Watchdog) Untrack(l *LeaseState) { w.finish(l, Untracked) }

// Wake returns the latest time at which Tick must be called. Leases are checked every half margin even when nothing is
// due: timers don't run while the machine is suspended, and a machine that resumes before the key expires must also
// notice before it expires.
func (w *Watchdog) Wake(now Instant) Instant {
	wake := Never
	if len(w.queues) > 0 {
		wake = w.queues[0].at
	}

	if len(w.leases) > 0 {
		wake = min(wake, w.leases[0].at, now.Add(max(w.check, time.Millisecond)))
	}

	return wake
}

// PlanSleep is like Wake, for a caller that is about to sleep. If leases were added and removed since the last call, another
// is likely to be acquired and released soon. A caller that slept indefinitely would have to be woken for each one, so
// PlanSleep schedules one wakeup as if a lease were still tracked.
func (w *Watchdog) PlanSleep(now Instant) Instant {
	hasNewLease := w.hasNewLease
	w.hasNewLease = false
	if wake := w.Wake(now); wake != Never || !hasNewLease {
		return wake
	}

	return now.Add(max(w.check, time.Millisecond))
}

// Tick returns the leases that must be renewed, and those that have ended at now. If one is due, those due within a
// twentieth of their TTL join its batch until the request is full. A lease whose renewal failed keeps its backoff.
func (w *Watchdog) Tick(now Instant) (renew, ended []*LeaseState) {
	defer w.relax()

	for len(w.leases) > 0 {
		l := w.leases[0].x
		hasRoom := len(renew)%Batch != 0 // in a request that is sent anyway
		ridesAlong := hasRoom && l.failures == 0 && l.due <= now.Add(l.terms.TTL/20)
		switch {
		case w.expire(l, now):
			ended = append(ended, l)
		case l.due <= now, ridesAlong:
			l.due = Never
			w.leases.fix(0)
			renew = append(renew, l)
		default:
			return renew, ended
		}
	}

	return renew, ended
}

// DueQueue returns a wait queue that is due to poll at now, and stops watching it. It returns nil if there is none.
func (w *Watchdog) DueQueue(now Instant) *WaitQueue {
	if len(w.queues) == 0 || w.queues[0].at > now {
		return nil
	}

	l := w.queues[0].x
	w.queues.remove(l)
	return l
}

// spread returns numbers in [0, 1), evenly distributed across calls, or 0 while there are so few leases that one request
// can renew them all.
func (w *Watchdog) spread() float64 {
	if len(w.leases) < Batch {
		return 0
	}

	w.jitter = golden(w.jitter)
	return w.jitter
}

// relax recomputes check, rarely enough that the cost is negligible. Otherwise one short lease would make the watchdog
// check frequently forever.
func (w *Watchdog) relax() {
	w.ticks++
	if w.ticks <= len(w.leases) || len(w.leases) == 0 {
		return
	}

	w.ticks = 0
	w.check = w.leases[0].x.terms.Margin / 2
	for _, n := range w.leases {
		w.check = min(w.check, n.x.terms.Margin/2)
	}
}

// Expire ends the lease if its validity is over at now, and reports whether it has ended, now or earlier. Call it before
// relying on a lease, because a timer can be late.
func (w *Watchdog) Expire(l *LeaseState, now Instant) bool {
	return l.end != NotEnded || w.expire(l, now)
}

// Renewal handles the outcome of a renewal that was sent at sent with the terms asked. It returns why the lease ended,
// or NotEnded.
//
// A success counts from the send time, with the request's terms, and only while the lease is valid: a lost lease is
// never revived, and a later Change does not extend what the server granted. A success never shortens validity, because
// the server never shortens the key's TTL (see renew.lua), in whatever order requests run. Without a reply, the validity
// is unchanged, and the renewal is retried soon.
func (w *Watchdog) Renewal(l *LeaseState, asked Terms, sent, now Instant, outcome Outcome) End {
	switch {
	case l.end != NotEnded:
		return l.end
	case outcome == NotOurs:
		return w.MarkOwnerLost(l)
	case w.expire(l, now):
		return l.end
	case outcome == Renewed, outcome == Overlong:
		l.failures = 0
		l.confirmedUntil = max(l.confirmedUntil, asked.Until(sent))
		l.until = min(l.confirmedUntil, l.maxHoldEnd)
		l.due = max(l.nextRenewal(asked, sent, early*w.spread()), now)
		if sent < w.doubtedAt { // the reply may predate a restart
			l.due = now
		}
	default:
		pause := renewRetryPause(l.terms.TTL, l.RenewBy().Sub(now), l.failures)
		if outcome == Unreachable {
			pause = min(pause, maxReconnectRetry)
		}

		l.due = max(now.Add(min(pause, firstRenewRetry)), sent.Add(pause)) // waiting for the reply counts as backoff
		l.failures++
	}

	w.leases.fix(l.at)
	return NotEnded
}

// Change sets the terms for future renewals. Validity does not change until one succeeds.
func (w *Watchdog) Change(l *LeaseState, terms Terms) {
	l.terms = terms
	l.trims.longestTTL = max(l.trims.longestTTL, terms.TTL)
	w.check = min(w.check, terms.Margin/2)
}

// MarkOwnerLost handles a reply that the key is gone or has another owner. It returns why the lease ended.
func (w *Watchdog) MarkOwnerLost(l *LeaseState) End { return w.finish(l, OwnerLost) }

// expire ends the lease if its validity is over.
func (w *Watchdog) expire(l *LeaseState, now Instant) bool {
	if now < l.until {
		return false
	}

	end := Expired
	if l.until == l.maxHoldEnd {
		end = MaxHoldReached
	}

	w.finish(l, end)
	return true
}

// finish removes the lease from the heap and records the reason, unless it has already ended.
func (w *Watchdog) finish(l *LeaseState, end End) End {
	if l.end == NotEnded {
		l.end = end
		w.leases.remove(l)
	}

	return l.end
}
