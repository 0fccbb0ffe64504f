package recheck

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const (
	key      = "board"
	interval = 5 * time.Minute

	onePage, severalPages = false, true
)

func runRound(tracker *Tracker, key string, hasSeveralPages bool) (wasPartial bool) {
	round := tracker.Begin(key, interval, hasSeveralPages)
	tracker.Finish(round)
	return round.IsPartial()
}

func TestRoundsArePartialUntilKeyIsDue(t *testing.T) {
	for name, makeDue := range map[string]func(*Tracker){
		"time":      func(*Tracker) { time.Sleep(interval / 2) },
		"request":   func(tracker *Tracker) { tracker.ObserveRequests("drain") },
		"Forget":    func(tracker *Tracker) { tracker.Forget(key) },
		"ForgetAll": (*Tracker).ForgetAll,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tracker := NewTracker()
				assert.False(t, runRound(tracker, key, onePage))
				assert.False(t, tracker.AcceptsPartial(key))
				time.Sleep(interval / 2)
				assert.True(t, runRound(tracker, key, onePage))
				assert.True(t, tracker.AcceptsPartial(key))
				inFlight := tracker.Begin(key, interval, onePage)
				assert.False(t, tracker.IsInterrupted(key, inFlight))

				makeDue(tracker)

				assert.True(t, tracker.IsInterrupted(key, inFlight))
				tracker.Finish(inFlight)
				assert.False(t, tracker.AcceptsPartial(key))
				assert.False(t, runRound(tracker, key, onePage))
			})
		})
	}
}

func TestPartialRoundNeedsFinishedFullRound(t *testing.T) {
	tracker := NewTracker()
	tracker.Begin(key, interval, onePage)

	assert.False(t, runRound(tracker, key, onePage))
}

func TestFullTrackerAdmitsOnlyLargeKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := NewTracker()
		for i := range maxSmallKeys {
			runRound(tracker, strconv.Itoa(i), onePage)
		}

		runRound(tracker, "small", onePage)
		runRound(tracker, "large", severalPages)
		assert.False(t, runRound(tracker, "small", onePage))
		assert.True(t, runRound(tracker, "large", severalPages))

		time.Sleep(interval)
		runRound(tracker, "small", onePage)
		assert.Equal(t, len(tracker.keys), 1)
	})
}
