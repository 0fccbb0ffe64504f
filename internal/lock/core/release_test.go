package core_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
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

func TestReleaseAnswers(t *testing.T) {
	r := core.NewRelease(at(5000))
	assertStep(t, r.Start(at(100)), core.Send, at(1100))
	assertStep(t, r.Done(true), core.Freed, 0)

	r = core.NewRelease(at(5000))
	r.Start(at(100))
	assertStep(t, r.Done(false), core.NotHeld, 0)
}

// If a retry finds that the owner does not have the lock, the request without an answer has released it.
func TestReleaseIsIdempotentAfterUnsure(t *testing.T) {
	r := core.NewRelease(at(5000))
	r.Start(0)
	assertStep(t, r.Failed(at(10), false), core.Sleep, at(35))
	assertStep(t, r.Resume(at(35)), core.Send, at(1035))
	assertStep(t, r.Failed(at(40), true), core.Sleep, at(90)) // LOADING does not remove the doubt
	assertStep(t, r.Done(false), core.Freed, 0)
}

// After proof that the server did nothing, there is no doubt.
func TestReleaseAfterErrorWithoutEffect(t *testing.T) {
	r := core.NewRelease(at(5000))
	r.Start(0)
	assertStep(t, r.Failed(at(10), true), core.Sleep, at(35))
	r.Resume(at(35))
	assertStep(t, r.Done(false), core.NotHeld, 0)
}

func TestReleaseIsCappedByBelief(t *testing.T) {
	r := core.NewRelease(at(700))
	assertStep(t, r.Start(0), core.Send, at(700))
	var tries int
	now := at(0)
	for {
		tries++
		s := r.Failed(now, false)
		if s.Do == core.GiveUp {
			break
		}
		if s.Do != core.Sleep || s.Until <= now || s.Until >= at(700) {
			t.Fatalf("after %s: %+v", time.Duration(now), s)
		}
		now = s.Until
		if s := r.Resume(now); s.Do != core.Send || s.Until != at(700) {
			t.Fatalf("at %s: %+v", time.Duration(now), s)
		}
	}
	// at 0, 25, 75, 175, 375; the next would be at 775
	assert.Equal(t, tries, 5)
	late := core.NewRelease(at(10))
	late.Start(at(20))
	assertStep(t, late.Failed(at(20), false), core.GiveUp, 0)
}
