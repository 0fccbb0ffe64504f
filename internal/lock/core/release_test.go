package core_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

var actionNames = map[core.ReleaseAction]string{
	core.Send: "Send", core.Sleep: "Sleep", core.Freed: "Freed", core.NotHeld: "NotHeld", core.GiveUp: "GiveUp",
}

func assertStep(t *testing.T, got core.ReleaseStep, do core.ReleaseAction, until core.Instant) {
	t.Helper()
	if got.Do != do || got.Until != until {
		t.Errorf("got %s until %s, want %s until %s",
			actionNames[got.Do], time.Duration(got.Until), actionNames[do], time.Duration(until))
	}
}

// What a failed request has done in Redis.
const (
	noEffect   = true
	mayHaveRun = false
)

func TestReleaseReportsWhetherLockWasHeld(t *testing.T) {
	release := core.NewRelease(at(5000))
	assertStep(t, release.Start(at(100)), core.Send, at(100+sendTimeout))
	assertStep(t, release.Done(deleted), core.Freed, 0)

	release = core.NewRelease(at(5000))
	release.Start(at(100))
	assertStep(t, release.Done(notHeld), core.NotHeld, 0)
}

func TestReleaseAssumesThatUnansweredRequestFreedLock(t *testing.T) {
	release := core.NewRelease(at(5000))
	release.Start(0)
	assertStep(t, release.Failed(at(10), mayHaveRun), core.Sleep, at(10+minBackoff))

	// A later error, such as LOADING, says nothing about the first request.
	assertStep(t, release.Resume(at(35)), core.Send, at(35+sendTimeout))
	assertStep(t, release.Failed(at(40), noEffect), core.Sleep, at(40+2*minBackoff))

	assertStep(t, release.Done(notHeld), core.Freed, 0)
}

func TestReleaseReportsNotHeldAfterErrorWithoutEffect(t *testing.T) {
	release := core.NewRelease(at(5000))
	release.Start(0)
	assertStep(t, release.Failed(at(10), noEffect), core.Sleep, at(10+minBackoff))
	release.Resume(at(35))

	assertStep(t, release.Done(notHeld), core.NotHeld, 0)
}

func TestReleaseBacksOffUntilDeadline(t *testing.T) {
	deadline := at(700)
	release := core.NewRelease(deadline)
	now := at(0)
	assertStep(t, release.Start(now), core.Send, deadline)

	for _, retryAt := range []core.Instant{at(25), at(75), at(175), at(375)} {
		assertStep(t, release.Failed(now, mayHaveRun), core.Sleep, retryAt)
		now = retryAt
		assertStep(t, release.Resume(now), core.Send, deadline)
	}

	assertStep(t, release.Failed(now, mayHaveRun), core.GiveUp, 0) // the next retry would be at 775 ms
}

func TestReleaseStartedAfterDeadlineIsNotRetried(t *testing.T) {
	release := core.NewRelease(at(10))
	release.Start(at(20))

	assertStep(t, release.Failed(at(20), mayHaveRun), core.GiveUp, 0)
}

func TestHurriedReleaseIsRetriedOnce(t *testing.T) {
	graceEnd := at(700)
	release := core.NewRelease(at(5000))

	release.Hurry(graceEnd)

	assertStep(t, release.Start(0), core.Send, graceEnd)
	assertStep(t, release.Failed(0, mayHaveRun), core.Sleep, at(minBackoff))
	assertStep(t, release.Resume(at(minBackoff)), core.Send, graceEnd)
	assertStep(t, release.Failed(at(30), mayHaveRun), core.GiveUp, 0)
}
