package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestWaitTimesTracksOldestDeferredEntry(t *testing.T) {
	var times batch.WaitTimes
	for _, round := range []struct {
		readAt  int64
		waiting []string
		isWhole bool
		want    int64
	}{
		{readAt: 10, waiting: []string{"a"}, isWhole: true, want: 0},
		{readAt: 20, waiting: []string{"a", "b"}, isWhole: true, want: 0},
		{readAt: 30, waiting: []string{"b", "c"}, isWhole: true, want: 10},
		{readAt: 40, waiting: []string{"c"}, isWhole: true, want: 20},
		{readAt: 50, waiting: []string{"d"}, isWhole: false, want: 0},
		{readAt: 60, waiting: []string{"e"}, isWhole: true, want: 0}, // the round before may have missed it
		{readAt: 70, waiting: []string{"f"}, isWhole: true, want: 60},
		{readAt: 80, waiting: []string{""}, isWhole: true, want: 0},
		{readAt: 90, waiting: []string{"g"}, isWhole: true, want: 0},
	} {
		times.AddWaiting(round.readAt, nil)
		times.AddWaiting(round.readAt+5, round.waiting)
		assert.Equal(t, times.EndRound(round.isWhole), round.want, round)
	}
}
