package scan

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A count without a row is dropped once the parent mapping has caught up. If the parent's key was written during a
// gap, only a scan finds it.
func TestCatchUpWaitsForScanAfterGap(t *testing.T) {
	gapEnded := time.Date(2000, 1, 1, 10, 2, 0, 0, time.UTC)
	countTaken := gapEnded.Add(time.Minute)
	tests := []struct {
		name         string
		scanBegan    time.Time
		wantCaughtUp bool
	}{
		{name: "no scan yet"},
		{name: "scan began during the gap", scanBegan: gapEnded.Add(-time.Second)},
		{name: "scan began after the gap", scanBegan: gapEnded.Add(time.Second), wantCaughtUp: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			parent := &route.Route{Follow: true}
			runner := &Runner{follower: &follower{
				subscribed:   true,
				gaplessSince: gapEnded,
				markedUpTo:   countTaken.Add(time.Second),
				lastScans:    map[*route.Route]followedScan{parent: {began: tt.scanBegan}},
			}}

			foundUpTo := runner.CatchUp(parent, countTaken)

			assert.Equal(t, foundUpTo.After(countTaken), tt.wantCaughtUp, "the parent has caught up")
			assert.Equal(t, runner.coverage.isDue(parent), !tt.wantCaughtUp, "a scan is due")
		})
	}
}
