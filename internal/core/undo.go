package core

import "time"

// An undo ends after so many answers that have not settled it, however long the TTL is.
const (
	maxMisses   = int(2 * time.Minute / backPause) // TCP assumes that no segment lives for longer
	maxRefusals = int(2 * waitTTL / backPause)
)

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
