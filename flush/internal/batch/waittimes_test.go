package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestWaitTimes(t *testing.T) {
	var times batch.WaitTimes
	for _, round := range []struct {
		readAt  int64
		waiting []string
		isWhole bool
		want    int64
	}{
		{10, []string{"a"}, true, 0},
		{20, []string{"a", "b"}, true, 0},
		{30, []string{"b", "c"}, true, 10},
		{40, []string{"c"}, true, 20},
		{50, []string{"d"}, false, 0},
		{60, []string{"e"}, true, 0}, // the round before may have missed it
		{70, []string{"f"}, true, 60},
		{80, []string{""}, true, 0},
		{90, []string{"g"}, true, 0},
	} {
		times.AddDeferred(round.readAt, nil)
		times.AddDeferred(round.readAt+5, round.waiting)
		assert.Equal(t, times.EndRound(round.isWhole), round.want, round)
	}
}
