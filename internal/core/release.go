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
