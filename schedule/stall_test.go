package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

const (
	clockError   = 8 * time.Hour
	stallWarning = "a job won't run because a clock went back"
)

// storedAt returns a stored time relative to clockStart.
func storedAt(d time.Duration) jobstore.Millis { return jobstore.MillisOf(clockStart.Add(d)) }

func TestOnlyFutureTicksThatCountAsDoneStallAJob(t *testing.T) {
	t.Parallel()
	zoned := func(tick, last time.Duration) jobstore.State {
		zonedTick := cron.ZonedTick{Tick: int64(storedAt(tick)), Last: int64(storedAt(last))}
		return jobstore.State{DoneUntil: storedAt(last), ZonedTick: zonedTick}
	}
	often, daily, once := Every(time.Second), Every(24*time.Hour), At(clockStart.Add(time.Hour))

	for _, tt := range []struct {
		name  string
		when  When
		state jobstore.State
		want  time.Duration // 0 if the job isn't stalled
	}{
		{name: "new job", when: often},
		{name: "at the limit", when: often, state: jobstore.State{DoneUntil: storedAt(30 * time.Second)}},
		{name: "over the limit", when: often, state: jobstore.State{DoneUntil: storedAt(31 * time.Second)}, want: 31 * time.Second},
		{name: "missed ticks", when: often, state: jobstore.State{DoneUntil: storedAt(0), LastMissed: storedAt(time.Hour)}, want: time.Hour},
		{name: "paused", when: often, state: jobstore.State{DoneUntil: storedAt(time.Hour), Paused: &jobstore.Pause{}}},
		{name: "no tick is hidden", when: daily, state: jobstore.State{DoneUntil: storedAt(clockError)}},
		{name: "one tick is hidden", when: daily, state: jobstore.State{DoneUntil: storedAt(24 * time.Hour)}, want: 24 * time.Hour},
		{name: "lead of a zoned tick", when: often, state: zoned(0, 3*time.Hour)},
		{name: "future zoned tick", when: often, state: zoned(time.Hour, 4*time.Hour), want: time.Hour},
		{name: "unknown ticks", when: foreignWhen("custom"), state: jobstore.State{DoneUntil: storedAt(time.Hour)}, want: time.Hour},
		{name: "one-off job that ran early", when: once, state: jobstore.State{DoneUntil: storedAt(time.Hour)}},
		{name: "one-off job that was added too late", when: once, state: jobstore.State{DoneUntil: storedAt(clockError)}, want: clockError},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.state.Now = clockStart
			job := Job{When: tt.when}

			status := job.statusOf(jobstore.Snapshot{State: tt.state}, nil)

			var want time.Time
			if tt.want != 0 {
				want = clockStart.Add(tt.want)
			}
			assert.Equal(t, schedulerules.FactsOf(&status).StalledUntil, want)
			assert.True(t, status.Missed.IsZero(), "a job can't have missed a future tick")
		})
	}
}

// runOnFastClocks runs a job for a minute while all clocks are fast, and then corrects them.
func runOnFastClocks(t *testing.T, server *fakeServer, job Job) {
	server.StepClock(clockError)
	p := startProcess(t, server, "fast", clockError, job)
	time.Sleep(time.Minute + time.Second)
	p.stop()
	server.StepClock(-clockError)
}

func TestStalledJobIsReportedAndWaitsUntilItIsForgotten(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		job := runs.track("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, noWork)
		runOnFastClocks(t, server, job)
		runs.assertNew(t, "a 8h1m0s@1m0s")
		observer := newReportObserver(t, server)

		p := newProcess(t, server, "a", noSkew, job)
		logs := p.captureLogs()
		p.start()
		sleepUntil(10*time.Minute + time.Second)

		assert.True(t, jobStatus(t, p.scheduler).isStalled())
		assert.True(t, jobStatus(t, observer).isStalled())
		assert.Equal(t, strings.Count(logs.String(), stallWarning), 1)
		runs.assertNew(t, "")

		p.stop()
		require.NoError(t, observer.Forget(t.Context()))
		defer startProcess(t, server, "a", noSkew, job).stop()
		time.Sleep(time.Minute)

		assert.False(t, jobStatus(t, observer).isStalled())
		runs.assertNew(t, "a 11m0s@11m0s")
	})
}

func TestStallEndsWhenSlowRedisClockIsCorrected(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		p := startProcess(t, server, "a", noSkew, runs.track("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, noWork))
		defer p.stop()
		sleepUntil(61 * time.Second)

		server.StepClock(-clockError)
		time.Sleep(20 * time.Second)
		assert.True(t, jobStatus(t, p.scheduler).isStalled())

		server.StepClock(clockError)
		sleepUntil(121 * time.Second)
		assert.False(t, jobStatus(t, p.scheduler).isStalled())
		runs.assertNew(t, "a 1m0s@1m0s, a 2m0s@2m0s")
	})
}

func TestStallIncludesFormerName(t *testing.T) {
	for name, when := range map[string]When{"same ticks": Every(time.Minute), "other ticks": Every(time.Hour)} {
		runCase(t, name, func(t *testing.T, server *fakeServer, _ *runLog) {
			runOnFastClocks(t, server, Job{Name: "report", When: Every(time.Minute), Run: doNothing})
			p := startProcess(t, server, "a", noSkew, Job{Name: "renamed", FormerName: "report", When: when, Run: doNothing})
			defer p.stop()
			time.Sleep(time.Second)

			renamed := jobStatus(t, p.scheduler)

			assert.True(t, renamed.isStalled())
			assert.Equal(t, schedulerules.FactsOf(renamed).StalledFormerName, "report")
			assert.True(t, jobStatus(t, newReportObserver(t, server)).isStalled(), "an observer of the former name")
		})
	}
}

func TestFutureHeartbeatIsUnconfirmedUntilNextReport(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		job := Job{Name: "report", When: Every(24 * time.Hour), Run: doNothing}
		observer := newReportObserver(t, server)
		dead := startProcess(t, server, "dead", noSkew, job)
		time.Sleep(time.Second)
		dead.kill()
		defer dead.reap()

		server.StepClock(-30 * time.Second)
		assert.Len(t, requireStatus(t, observer).Members, 1, "after a small step")

		server.StepClock(-time.Hour)
		status := requireStatus(t, observer)
		assert.Len(t, status.Members, 0)
		assert.SliceEqual(t, schedulerules.FactsOf(&status).Unconfirmed, []string{"dead"})

		defer startProcess(t, server, "live", noSkew, job).stop()
		time.Sleep(time.Second)
		status = requireStatus(t, observer)
		assert.Len(t, status.Members, 1)
		assert.Len(t, schedulerules.FactsOf(&status).Unconfirmed, 0)
	})
}

func TestFutureTimesDoNotDecideWhetherJobIsLate(t *testing.T) {
	t.Parallel()
	runAt := func(d time.Duration) *jobstore.Run {
		return &jobstore.Run{Who: "a", Started: clockStart.Add(d), Ended: clockStart.Add(d + time.Second)}
	}

	for _, tt := range []struct {
		name string
		edit func(*jobstore.Snapshot)
	}{
		{name: "success", edit: func(s *jobstore.Snapshot) { s.Succeeded = runAt(clockError) }},
		{name: "recovery from data loss", edit: func(s *jobstore.Snapshot) { s.Restored = storedAt(clockError) }},
		{name: "start of a run", edit: func(s *jobstore.Snapshot) {
			s.Succeeded = runAt(clockError)
			s.Running = runAt(clockError + time.Minute)
			s.Running.Fence = 7
			s.Holder = &jobstore.Holder{Who: "a", Fence: 7}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			isLateAfter := func(d time.Duration) bool {
				found := jobstore.Snapshot{Succeeded: runAt(0), Now: clockStart.Add(d), Created: storedAt(-time.Hour), DoneUntil: storedAt(0)}
				tt.edit(&found)
				status := (&Job{When: Every(time.Minute)}).statusOf(found, nil)
				return status.Late()
			}

			assert.False(t, isLateAfter(time.Second))
			assert.False(t, isLateAfter(119*time.Second))
			assert.True(t, isLateAfter(121*time.Second))
		})
	}
}
