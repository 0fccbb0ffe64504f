package web

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestStripDrawsTheRunInProgress(t *testing.T) {
	now := time.Date(2027, 3, 1, 9, 0, 0, 0, time.UTC)
	running := &schedule.Run{ID: "3", Started: now.Add(-2 * time.Minute)}
	oneMinute := func(id string, outcome schedule.Outcome) schedule.Run {
		return schedule.Run{ID: id, Outcome: outcome, Started: now.Add(-time.Hour), Ended: now.Add(-59 * time.Minute)}
	}
	type shape struct {
		mark      monitor.Mark
		x, height int
	}

	for _, tt := range []struct {
		name  string
		ended []schedule.Run
		label string
		want  []shape
	}{
		{
			name:  "first run",
			label: "no runs have ended, and one is in progress",
			want:  []shape{{monitor.MarkRun, 0, maxBarHeight}},
		},
		{
			name:  "after a full strip",
			ended: []schedule.Run{oneMinute("2", schedule.Failed), oneMinute("1", schedule.OK), oneMinute("0", schedule.OK)},
			label: "1 of the last 2 runs were not ok, and one is in progress",
			want: []shape{
				{monitor.MarkRun, 2, maxBarHeight},
				{monitor.MarkBad, 1, maxBarHeight / 2},
				{monitor.MarkGood, 0, maxBarHeight / 2},
			},
		},
		{
			name:  "ended after the status was read",
			ended: []schedule.Run{oneMinute("3", schedule.OK)},
			label: "0 of the last 1 run was not ok",
			want:  []shape{{monitor.MarkGood, 0, maxBarHeight}},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), schedule.Status{Time: now})
			j := monitor.ScheduledJob{Schedule: s, Job: &schedule.JobStatus{Running: running}}

			got := newStrip(j, tt.ended, 2)

			var shapes []shape
			for _, b := range got.Bars {
				shapes = append(shapes, shape{b.Mark, b.X, b.Height})
			}
			assert.SliceEqual(t, shapes, tt.want)
			assert.Equal(t, got.Label, tt.label)
			assert.Equal(t, got.Slots, 3)
		})
	}
}
