package core

import "time"

// A ReleaseAction says what to do next for a Release, or for an Undo, which releases in the background.
type ReleaseAction uint8

const (
	Send    ReleaseAction = iota // send a release that times out at Until
	Sleep                        // wait until Until, then send again
	Freed                        // the owner no longer holds the lock; done
	NotHeld                      // Release only: the server reports that the owner did not hold the lock
	GiveUp                       // no reply in time: an Undo takes over from a Release; an Undo lets the lock expire
)

// A ReleaseStep is an action and its deadline. The root package executes it.
type ReleaseStep struct {
	Do    ReleaseAction
	Until Instant
}

// Backoff and timeouts for release requests.
const (
	releaseTimeout  = time.Second
	minReleasePause = 25 * time.Millisecond
	maxReleasePause = 500 * time.Millisecond
	pastNotAfter    = 10 * time.Millisecond // an Undo retries this long after the last moment a lost request can run
)

// ReleaseGrace is the time allowed for a release even if its caller has none left: enough for a second request if the
// first hits a dead connection.
const ReleaseGrace = releaseTimeout + FirstRequestTimeout

// A Release releases a lock, and retries after failures. If a retry finds that the owner does not hold the lock, an
// earlier request that got no reply is assumed to have released it.
type Release struct {
	until      Instant // when the caller stops waiting
	isHurried  bool
	mayHaveRun bool // a request without a usable reply may have released the lock
	failures   int
}

// NewRelease describes the release of a lease whose caller waits until then.
func NewRelease(until Instant) Release { return Release{until: until} }

// Until returns when the caller stops waiting.
func (r *Release) Until() Instant { return r.until }

// Hurry records that the caller's context is done. The release then ends by until, or after its second failure.
func (r *Release) Hurry(until Instant) {
	r.until = min(r.until, until)
	r.isHurried = true
}

// Start returns the first step.
func (r *Release) Start(now Instant) ReleaseStep { return r.send(now) }

// Resume returns the step after a Sleep.
func (r *Release) Resume(now Instant) ReleaseStep {
	if r.isOver(now) {
		return ReleaseStep{Do: GiveUp}
	}

	return r.send(now)
}

func (r *Release) isOver(at Instant) bool { return at >= r.until || r.isHurried && r.failures > 1 }

func (r *Release) send(now Instant) ReleaseStep {
	return ReleaseStep{Do: Send, Until: min(r.until, now.Add(releaseTimeout))}
}

// Done handles a reply. deleted means that the owner held the lock, which is now released.
func (r *Release) Done(deleted bool) ReleaseStep {
	if deleted || r.mayHaveRun {
		return ReleaseStep{Do: Freed}
	}

	return ReleaseStep{Do: NotHeld}
}

// Failed handles a request without a usable reply. noEffect means that the server proved that it did nothing.
func (r *Release) Failed(now Instant, noEffect bool) ReleaseStep {
	r.mayHaveRun = r.mayHaveRun || !noEffect
	pause := backoff(r.failures, minReleasePause, maxReleasePause)
	r.failures++
	if at := now.Add(pause); !r.isOver(at) {
		return ReleaseStep{Do: Sleep, Until: at}
	}

	return ReleaseStep{Do: GiveUp}
}
