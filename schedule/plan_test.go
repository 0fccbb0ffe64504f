package schedule

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

func TestNextRunFollowsFromStateAndTime(t *testing.T) {
	at := func(seconds float64) time.Time {
		return time.Unix(1_000_000, 0).Add(time.Duration(seconds * float64(time.Second))).UTC()
	}
	when := Every(10 * time.Second)
	plain := Job{When: when}
	noCatchUp := Job{When: when, CatchUp: CatchUpNone}
	shortHold := Job{When: when, MinHold: 10 * time.Second}
	longHold := Job{When: when, MinHold: 30 * time.Second}
	jittered := Job{Name: "j", When: when, Jitter: 9 * time.Second}
	jitterEnd := 20 + jittered.jitterOf(at(20)).Seconds()

	for _, tt := range []struct { // times are in seconds
		name      string
		job       Job
		done, now float64
		started   float64 // of the last run, if any
		redisNow  float64 // defaults to now
		wantTick  float64
		wantDue   bool
	}{
		{name: "before the tick", job: plain, now: 5, wantTick: 10},
		{name: "at the tick", job: plain, now: 10, wantTick: 10, wantDue: true},
		{name: "latest missed tick", job: plain, now: 59, wantTick: 50, wantDue: true},
		{name: "slow clock", job: plain, done: 10, now: 7, wantTick: 20},
		{name: "too late without catch-up", job: noCatchUp, now: 15, wantTick: 20},
		{name: "slightly late without catch-up", job: noCatchUp, now: 14.9, wantTick: 10, wantDue: true},
		{name: "during the jitter", job: jittered, done: 10, now: jitterEnd - 0.01, wantTick: 20},
		{name: "after the jitter", job: jittered, done: 10, now: jitterEnd + 0.01, wantTick: 20, wantDue: true},
		{name: "missed tick during the jitter", job: jittered, now: jitterEnd - 0.01, wantTick: 10, wantDue: true},
		{name: "during MinHold", job: longHold, done: 10, started: 10, now: 25, wantTick: 20},
		{name: "after MinHold", job: shortHold, done: 10, started: 10, now: 25, wantTick: 20, wantDue: true},
		{name: "Redis clock was set back", job: longHold, done: 10, started: 100, now: 25, wantTick: 20, wantDue: true},
		{name: "too far ahead of Redis", job: plain, done: 10, now: 20.5, redisNow: 9, wantTick: 20},
		{name: "tolerably ahead of Redis", job: plain, done: 10, now: 20.5, redisNow: 10.5, wantTick: 20, wantDue: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			now := at(tt.now)
			redisNow := at(cmp.Or(tt.redisNow, tt.now)).Truncate(time.Millisecond)
			state := jobstore.State{DoneUntil: jobstore.MillisOf(at(tt.done)), Now: redisNow}
			if tt.started != 0 {
				state.Started = jobstore.MillisOf(at(tt.started))
			}

			run := tt.job.next(state, now)
			assert.Equal(t, run.Kind, jobstore.Tick)
			assert.Equal(t, run.scheduled, at(tt.wantTick))
			assert.Equal(t, run.due(now), tt.wantDue)

			state.Paused = &jobstore.Pause{}
			assert.Equal(t, tt.job.next(state, now).Kind, "", "a paused job has no next run")

			state.Request = &jobstore.Request{At: at(1)}
			run = tt.job.next(state, now)
			assert.Equal(t, run.Kind, jobstore.Trigger, "a trigger overrides the pause")
			assert.Equal(t, run.Number, at(1).UnixMicro())
			assert.Equal(t, run.scheduled, at(1))
		})
	}
}

func TestJitterVariesByJobAndTick(t *testing.T) {
	const interval = 10 * time.Second
	const ticks = 1000
	distinct := make(map[time.Duration]bool)
	meanJitter := func(job Job) time.Duration {
		var sum time.Duration
		for i := range time.Duration(ticks) {
			tick := time.Unix(0, 0).Add(i * interval)
			jitter := job.jitterOf(tick)
			require.GreaterOrEqual(t, jitter, 0)
			require.Less(t, jitter, min(job.Jitter, interval))
			require.Equal(t, job.jitterOf(tick), jitter, "jitter must be deterministic")
			sum += jitter
			distinct[jitter] = true
		}
		return sum / ticks
	}

	short := meanJitter(Job{Name: "j", When: Every(interval), Jitter: interval / 2})
	capped := meanJitter(Job{Name: "k", When: Every(interval), Jitter: time.Hour})

	assert.LessOrEqual(t, (short - interval/4).Abs(), 200*time.Millisecond)
	assert.LessOrEqual(t, (capped - interval/2).Abs(), 300*time.Millisecond)
	assert.GreaterOrEqual(t, len(distinct), 2*ticks-10)
}

func TestJitterIsTheSameOnAllSchedulers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		const interval = 10 * time.Second
		job := runs.track("x", Job{Name: "j", When: Every(interval), Jitter: interval / 2}, noWork)
		defer startProcess(t, server, "a", noSkew, job).stop()
		defer startProcess(t, server, "b", noSkew, job).stop()

		time.Sleep(10 * interval)

		var want []string
		for tick := interval; tick < 10*interval; tick += interval {
			started := tick + job.jitterOf(clockStart.Add(tick))
			want = append(want, fmt.Sprintf("x %s@%s", tick, started.Round(100*time.Millisecond)))
		}
		runs.assertNew(t, strings.Join(want, ", "))
	})
}
