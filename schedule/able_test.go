package schedule

import (
	"context"
	"io/fs"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// withoutProgram returns a copy of job whose Able check and runs fail between two times on the fake clock.
func withoutProgram(from, until time.Duration, job Job) Job {
	job.Able = func() error {
		if now := time.Since(clockStart); from <= now && now < until {
			return fs.ErrNotExist
		}
		return nil
	}
	work := job.Run
	job.Run = func(ctx context.Context, tick Tick) error {
		if err := work(ctx, tick); err != nil {
			return err
		}
		return job.Able()
	}
	return job
}

func TestLeaderChecksAbleBeforeEachRun(t *testing.T) {
	const failed = "failed after 1: file does not exist"
	for name, tt := range map[string]struct {
		hasStandby, isStandbyUnable bool
		catchUp                     CatchUp
		wantRuns, wantEnded         string
	}{
		"healthy standby": {hasStandby: true, wantRuns: "b 1m0s@1m0s", wantEnded: "ok after 1: <nil>"},
		"no catch-up":     {hasStandby: true, catchUp: CatchUpNone, wantRuns: "b 1m0s@1m0s", wantEnded: "ok after 1: <nil>"},
		"unable standby":  {hasStandby: true, isStandbyUnable: true, wantRuns: "b 1m0s@1m0s", wantEnded: failed},
		"no standby":      {wantRuns: "a 1m0s@1m0s", wantEnded: failed},
	} {
		runCase(t, name, func(t *testing.T, server *fakeServer, runs *runLog) {
			report := Job{Name: "report", When: Every(time.Minute), Leader: true, CatchUp: tt.catchUp}
			endedCalls := recordEnded(&report)
			leader := withoutProgram(30*time.Second, time.Hour, runs.track("a", report, time.Second))
			defer startProcess(t, server, "a", noSkew, leader).stop()
			time.Sleep(time.Second)
			standby := runs.track("b", report, time.Second)
			if tt.isStandbyUnable {
				standby = withoutProgram(30*time.Second, time.Hour, standby)
			}
			if tt.hasStandby {
				defer startProcess(t, server, "b", noSkew, standby).stop()
			}

			sleepUntil(90 * time.Second)

			assert.Equal(t, runs.drain(), tt.wantRuns)
			assert.Equal(t, endedCalls(), tt.wantEnded)
		})
	}
}

func TestRunKeepsRetriesThroughDeploy(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		report := Job{Name: "report", When: Cron("1 0 * * *", time.UTC), Leader: isLeader, Retries: 1, RetryPause: 5 * time.Minute}
		endedCalls := recordEnded(&report)
		job := withoutProgram(61*time.Second, 63*time.Second, runs.track("a", report, time.Second))
		a := startProcess(t, server, "a", noSkew, job)
		defer a.stop()

		sleepUntil(2 * time.Minute)
		assert.Equal(t, len(a.scheduler.unable()), 0, "the host must report its recovery before the retry")

		sleepUntil(7 * time.Minute)
		assert.Equal(t, runs.drain(), "a 1m0s@1m0s, a 1m0s@6m1s")
		assert.Equal(t, endedCalls(), "ok after 2: done in attempt 2 of 2")
	})
}

func TestUnableHostGivesUpRetriesThatWouldDelayNextTick(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: isLeader, Retries: 3, RetryPause: 40 * time.Second}
		job := withoutProgram(61*time.Second, time.Hour, runs.track("a", report, time.Second))
		defer startProcess(t, server, "a", noSkew, job).stop()
		sleepUntil(70 * time.Second)
		defer startProcess(t, server, "b", noSkew, runs.track("b", report, time.Second)).stop()

		sleepUntil(150 * time.Second)

		assert.Equal(t, runs.drain(), "a 1m0s@1m0s, a 1m0s@1m41s, b 2m0s@2m0s")
	})
}

func TestLeaderReportsRecoveryBeforeNextTick(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Cron("1 0 * * *", time.UTC), Leader: true}
		job := withoutProgram(59*time.Second, 61*time.Second, runs.track("a", report, 2*time.Second))
		a := startProcess(t, server, "a", noSkew, job)
		defer a.stop()
		sleepUntil(61 * time.Second)
		require.Equal(t, len(a.scheduler.unable()), 1)

		sleepUntil(70 * time.Second)

		assert.Equal(t, len(a.scheduler.unable()), 0)
	})
}

func TestUnableHostYieldsToTriggerIfPeerCanRunIt(t *testing.T) {
	for name, tt := range map[string]struct {
		hasPeer bool
		want    string
	}{
		"healthy peer": {hasPeer: true, want: "a 1m0s@1m0s, a 1m0s@2m0s, b !2m0s@2m3s"},
		"no peer":      {want: "a 1m0s@1m0s, a 1m0s@2m0s, a 1m0s@7m1s, a !2m0s@7m2s"},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			report := Job{Name: "report", When: Cron("1 0 * * *", time.UTC), Leader: isLeader, Retries: 3, RetryPause: 5 * time.Minute}
			a := startProcess(t, server, "a", noSkew, withoutProgram(61*time.Second, 3*time.Minute, runs.track("a", report, time.Second)))
			defer a.stop()
			sleepUntil(70 * time.Second)
			if tt.hasPeer {
				defer startProcess(t, server, "b", noSkew, runs.track("b", report, time.Second)).stop()
			}

			sleepUntil(2 * time.Minute)
			requireTrigger(t, a.scheduler, "report")
			sleepUntil(8 * time.Minute)

			runs.assertNew(t, tt.want)
		})
	}
}

func TestTriggerKeepsRetriesThatNoPeerCanReplace(t *testing.T) {
	const removed, restored = 65 * time.Second, 100 * time.Second // the program; the first attempt fails at 70s
	for name, tt := range map[string]struct {
		triggerAt                  time.Duration
		isPeerHealthy, isWithdrawn bool
	}{
		"trigger during the retry delay":        {triggerAt: 81 * time.Second},
		"trigger before the program is removed": {triggerAt: 63 * time.Second},
		"trigger is withdrawn":                  {triggerAt: 81 * time.Second, isPeerHealthy: true, isWithdrawn: true},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			report := Job{Name: "report", When: Cron("1 0 * * *", time.UTC), Leader: isLeader, Retries: 3, RetryPause: 40 * time.Second}
			report.Run = func(ctx context.Context, tick Tick) error {
				if tick.Attempt > 1 {
					return nil
				}
				return sleep(ctx, 10*time.Second)
			}
			endedCalls := recordEnded(&report)
			a := startProcess(t, server, "a", noSkew, withoutProgram(removed, restored, report))
			defer a.stop()
			sleepUntil(61 * time.Second)
			if !tt.isPeerHealthy {
				report = withoutProgram(removed, restored, report)
			}
			b := newProcess(t, server, "b", noSkew, report)
			b.conn.before = func(ctx context.Context, _ string) error { return sleep(ctx, 100*time.Millisecond) }
			defer b.start().stop()

			sleepUntil(tt.triggerAt)
			requireTrigger(t, a.scheduler, "report")
			if tt.isWithdrawn {
				time.Sleep(time.Second)
				server.do(t, "HDEL", reportStateKey, "trigger")
			}
			sleepUntil(150 * time.Second)

			assertMatches(t, endedCalls(), "^ok after 3")
			assert.Equal(t, len(b.scheduler.unable()), 0, "the peer must report its recovery")
		})
	}
}

func TestGuardedJobChecksAbleAfterWaitingForItsLock(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := runs.track("a", Job{Name: "report", When: Every(time.Minute)}, time.Second)
		a := startProcess(t, server, "a", noSkew, withoutProgram(70*time.Second, 100*time.Second, report))
		defer a.stop()
		lease, err := a.scheduler.job("report").lock.Acquire(t.Context())
		require.NoError(t, err)

		time.Sleep(80 * time.Second)
		require.NoError(t, lease.Release(t.Context()))
		time.Sleep(10 * time.Second)

		runs.assertNew(t, "")
	})
}
