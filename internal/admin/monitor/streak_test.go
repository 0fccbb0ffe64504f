package monitor

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestHealthyAge(t *testing.T) {
	const hourly = "every 1h0m0s"
	hoursAgo := func(n float64) time.Time { return now.Add(-time.Duration(n * float64(time.Hour))) }
	exactly := func(hours float64) Age { return Age{Duration: now.Sub(hoursAgo(hours))} }
	atLeast := func(hours float64) Age { return Age{Duration: now.Sub(hoursAgo(hours)), IsMinimum: true} }
	ranAt := func(hours ...float64) (runs []schedule.Run) {
		for _, n := range hours {
			at := hoursAgo(n)
			runs = append(runs, schedule.Run{Outcome: schedule.OK, Scheduled: at, Started: at, Ended: at})
		}
		return runs
	}

	longRun := ranAt(0, 4, 5)
	longRun[1].Ended = hoursAgo(0.5)

	triggerBeforeJitter := ranAt(1, 0.75, 2)
	triggerBeforeJitter[0].Started = hoursAgo(0.5)
	triggerBeforeJitter[0].Ended = hoursAgo(0.5)
	triggerBeforeJitter[1].Triggered = true

	triggerAfterOutage := ranAt(0.5, 5)
	triggerAfterOutage[0].Triggered = true

	clockAhead := ranAt(0, 1)
	clockAhead[1].Started = hoursAgo(1).Add(-9 * time.Second)
	clockAhead[1].Ended = clockAhead[1].Started

	for _, tt := range []struct {
		name, when string
		runs       []schedule.Run
		next       time.Time
		running    *schedule.Run
		timing     timing
		seen, want Age
	}{
		{name: "every tick", when: hourly, runs: ranAt(0, 1, 2), want: atLeast(2)},
		{name: "outage", when: hourly, runs: ranAt(0, 1, 5, 6), want: exactly(1)},
		{name: "next tick is due", when: hourly, runs: ranAt(1, 2), next: now, want: atLeast(2)},
		{name: "no run since an outage", when: hourly, runs: ranAt(1, 2), next: now.Add(time.Hour), want: Age{}},
		{
			name: "run in progress", when: hourly, runs: ranAt(1, 2),
			running: &schedule.Run{Scheduled: now}, next: now.Add(time.Hour), want: atLeast(2),
		},
		{
			name: "first run since an outage", when: hourly, runs: ranAt(2, 3),
			running: &schedule.Run{Scheduled: now}, next: now.Add(time.Hour), want: Age{},
		},
		{
			name: "no run since a pause", when: hourly, runs: ranAt(5, 6), next: now,
			timing: timing{since: hoursAgo(0.5), resumed: hoursAgo(0.5)}, want: exactly(0.5),
		},
		{
			name: "waiting for min_hold", when: hourly, runs: ranAt(2, 5), next: now,
			timing: timing{minHold: 3 * time.Hour}, want: atLeast(5),
		},
		{name: "one missed night", when: "cron 0 13 * * * Europe/Berlin", runs: ranAt(0, 24, 72), want: exactly(24)},
		{name: "weekend", when: "cron 0 13 * * MON-FRI Europe/Berlin", runs: ranAt(0, 24, 96), want: atLeast(96)},
		{name: "unknown cron syntax", when: "cron 0 13 ? * * * UTC", runs: ranAt(0, 720), want: atLeast(720)},
		{name: "custom ticks", when: "at full moon", runs: ranAt(0, 720), want: atLeast(720)},
		{name: "ticks during a run", when: hourly, runs: longRun, want: atLeast(5)},
		{name: "trigger before a delayed tick", when: hourly, runs: triggerBeforeJitter, want: atLeast(2)},
		{name: "trigger after an outage", when: hourly, runs: triggerAfterOutage, want: exactly(0.5)},
		{name: "scheduler's clock is ahead", when: hourly, runs: clockAhead, want: atLeast(1.0025)},
		{name: "min_hold", when: hourly, runs: ranAt(0, 3, 6), timing: timing{minHold: 3 * time.Hour}, want: atLeast(6)},
		{name: "outage under min_hold", when: hourly, runs: ranAt(0, 3, 9), timing: timing{minHold: 3 * time.Hour}, want: exactly(3)},
		{name: "pause between two ticks", when: hourly, runs: ranAt(0, 1, 2), timing: timing{resumed: hoursAgo(1.5)}, want: exactly(1.5)},
		{
			name: "long pause", when: hourly, runs: ranAt(0, 1, 9),
			timing: timing{since: hoursAgo(1.5), resumed: hoursAgo(1.5)}, want: exactly(1),
		},
		{name: "was daily", when: hourly, runs: ranAt(0, 1, 12, 36), timing: timing{since: hoursAgo(1.5)}, want: atLeast(1)},
		{name: "seen late recently", when: hourly, runs: ranAt(0, 1), seen: exactly(0.25), want: exactly(0.25)},
		{name: "watched only recently", when: hourly, runs: ranAt(0, 1), seen: atLeast(0.25), want: atLeast(1)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			job := &schedule.JobStatus{When: tt.when, Next: tt.next, Running: tt.running}
			j := ScheduledJob{Schedule: &Schedule{At: now}, Job: job}

			got := j.healthyAge(history{tt.runs, tt.timing}, tt.seen)

			assert.Equal(t, got.Duration.Round(time.Second), tt.want.Duration.Round(time.Second))
			assert.Equal(t, got.IsMinimum, tt.want.IsMinimum)
		})
	}
}
