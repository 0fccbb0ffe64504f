package core

import "time"

// A Back is the next step to give a lock back.
type Back uint8

const (
	Send   Back = iota // send a release, and give up at Until
	Sleep              // wait until Until, then send again
	Freed              // the owner does not have the lock any more; done
	NotOur             // Release only: the server says that the owner did not have the lock
	Leave              // no answer in time: an Undo follows a Release, and the TTL an Undo
)

// A GiveBack is a command to the root package.
type GiveBack struct {
	Do    Back
	Until Instant
}

// Pauses and time limits of the requests that give something back.
const (
	backMost   = time.Second
	backFirst  = 25 * time.Millisecond
	backPause  = 500 * time.Millisecond
	undoAround = 10 * time.Millisecond // past the bound of the lost request
)

// ReleaseGrace is the time that a release has even if its caller has none: enough for a second request if the first one
// meets a dead connection.
const ReleaseGrace = backMost + RequestFirst

// An undo ends after so many answers that have not settled it, however long the TTL is.
const (
	maxMisses   = int(2 * time.Minute / backPause) // TCP assumes that no segment lives for longer
	maxRefusals = int(2 * waitTTL / backPause)
)

// A Release gives a lock back, and retries after failures. If a retry finds that the owner does not
// have the lock, an earlier request without an answer has released it.
type Release struct {
	until     Instant // the caller waits no longer
	isHurried bool
	unsure    bool
	failures  int
}

// NewRelease describes the release of a lease whose caller waits until then.
func NewRelease(until Instant) Release { return Release{until: until} }

// Until returns when the caller stops waiting.
func (r *Release) Until() Instant { return r.until }

// Hurry means that the caller's context has ended. The release ends by until, and after its second failure.
func (r *Release) Hurry(until Instant) { r.until, r.isHurried = min(r.until, until), true }

// Start returns the first step.
func (r *Release) Start(now Instant) GiveBack { return r.send(now) }

// Resume returns the step after a Sleep.
func (r *Release) Resume(now Instant) GiveBack {
	if r.isOver(now) {
		return GiveBack{Do: Leave}
	}
	return r.send(now)
}

func (r *Release) isOver(at Instant) bool { return at >= r.until || r.isHurried && r.failures > 1 }

func (r *Release) send(now Instant) GiveBack {
	return GiveBack{Do: Send, Until: min(r.until, now.Add(backMost))}
}

// Done handles a reply. deleted means that the owner had the lock, which is now released.
func (r *Release) Done(deleted bool) GiveBack {
	if deleted || r.unsure {
		return GiveBack{Do: Freed}
	}
	return GiveBack{Do: NotOur}
}

// Failed handles a request without a usable reply. noEffect means that the server proved that it did nothing.
func (r *Release) Failed(now Instant, noEffect bool) GiveBack {
	r.unsure = r.unsure || !noEffect
	pause := backoff(r.failures, backFirst, backPause)
	r.failures++
	if at := now.Add(pause); !r.isOver(at) {
		return GiveBack{Do: Sleep, Until: at}
	}
	return GiveBack{Do: Leave}
}

// LongAgo is a time in the past of every server's clock, in microseconds, where 0 means no time.
const LongAgo = 1

// An Undo gives back the lock or the place in the line that an owner has, or may still get. One release for the
// owner covers both. The undo goes on while requests of the owner may still run. It ends with a release that
// ran on the server after their last possible time, or when everything that they could take has expired.
type Undo struct {
	unanswered Unanswered
	expired    Instant // by then a key that it took is gone
	failures   int
	misses     int
	refusals   int
	hurry      bool
	sending    bool // a request is on its way
	stale      bool // its answer proves nothing: it may have run before an earlier request whose answer has come since
}

// NewUndo describes the undo of an owner with these unanswered requests. If one of them takes the lock, the
// lock has this TTL.
func NewUndo(now Instant, unanswered Unanswered, ttl time.Duration) Undo {
	if unanswered.Count > 0 && unanswered.NotAfter == 0 {
		// The server does not limit when the request may run, so keep looking for a second TTL.
		ttl *= 2
	}
	return Undo{unanswered: unanswered, expired: max(now, unanswered.Bound).Add(ttl)}
}

// Resume returns the first step, and the step after a Sleep.
func (u *Undo) Resume(now Instant) GiveBack {
	if now >= u.expired {
		return GiveBack{Do: Leave}
	}
	u.sending = true
	return GiveBack{Do: Send, Until: now.Add(backMost)}
}

// Done handles a reply. deleted means that the owner had the lock, which is now released. Otherwise,
// server is the server's time in microseconds.
func (u *Undo) Done(now Instant, deleted bool, server int64) GiveBack {
	stale := u.stale
	u.sending, u.stale = false, false
	if stale {
		return u.sleep(now, 0)
	}
	if u.unanswered.Count == 0 || deleted && u.unanswered.Only {
		return GiveBack{Do: Freed} // the unanswered request has run
	}
	if u.unanswered.NotAfter == 0 || deleted {
		if u.hurry || u.misses >= maxMisses {
			return GiveBack{Do: Leave}
		}
		u.misses++
		return u.sleep(now, backoff(u.misses, backFirst, backPause))
	}
	if left := time.Duration(u.unanswered.NotAfter-server) * time.Microsecond; left >= 0 {
		// Sleep in short steps, because the lost request may take the lock meanwhile.
		return u.sleep(now, min(left+undoAround, backPause))
	}
	return GiveBack{Do: Freed}
}

// Answered handles the late answer to a request. After the last of them, the undo ends with the next
// release that it sends, which may be at once.
func (u *Undo) Answered() {
	u.unanswered.answered()
	u.stale = u.sending
}

// IsAfterFailure reports whether a request of the owner or of the undo has had no answer.
func (u *Undo) IsAfterFailure() bool { return u.unanswered.Count > 0 || u.failures > 0 }

// Hurry means that the client is closing. From now on, the undo waits only if an answer of the server
// has said how long.
func (u *Undo) Hurry() { u.hurry = true }

// Failed handles a request without a usable reply.
func (u *Undo) Failed(now Instant) GiveBack {
	u.sending, u.stale = false, false
	if u.hurry {
		return GiveBack{Do: Leave}
	}
	pause := backoff(u.failures, backFirst, backPause)
	u.failures++
	return u.sleep(now, pause)
}

// Refused is Failed for an error that only an operator can mend.
func (u *Undo) Refused(now Instant) GiveBack {
	u.refusals++
	if u.refusals >= maxRefusals {
		return GiveBack{Do: Leave}
	}
	return u.Failed(now)
}

func (u *Undo) sleep(now Instant, d time.Duration) GiveBack {
	at := now.Add(d)
	if at >= u.expired {
		return GiveBack{Do: Leave}
	}
	return GiveBack{Do: Sleep, Until: at}
}
