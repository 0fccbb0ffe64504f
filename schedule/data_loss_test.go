package schedule

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestSchedulersRestoreTicksAfterDataLoss(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		job := runs.track("x", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, 10*time.Second)
		var downUntil atomic.Int64 // a time.Duration since clockStart
		start := func(name string, skew time.Duration) *process {
			p := newProcess(t, server, name, skew, job)
			p.conn.before = func(context.Context, string) error {
				if time.Since(clockStart) < time.Duration(downUntil.Load()) {
					return errConnRefused
				}
				return nil
			}
			return p.start()
		}
		assertOneRun := func(prefix string) {
			t.Helper()
			assertMatches(t, runs.drain(), "^"+prefix+"[^,]*$")
		}

		defer start("a", noSkew).stop()
		defer start("b", 2*time.Second).stop()
		defer start("c", -time.Second).stop()
		sleepUntil(90 * time.Second)
		assertOneRun("x 1m0s@")

		// Redis loses a finished tick, and a new scheduler joins before the others notice.
		server.Flush()
		defer start("d", noSkew).stop()
		sleepUntil(117 * time.Second)
		assert.Equal(t, runs.drain(), "", "a finished tick must not run again")

		// Redis loses the lock of a run that has just started. A guarded run starts at 118s, on the fastest clock, but
		// the leader may have any of the clocks.
		sleepUntil(119 * time.Second)
		if isLeader {
			sleepUntil(123 * time.Second)
		}
		assertOneRun("x 2m0s@")
		server.Flush()
		sleepUntil(175 * time.Second)
		if isLeader {
			assertOneRun("x 2m0s@")
		} else {
			assert.Equal(t, runs.drain(), "", "a guarded tick must not be repeated")
		}

		// A tick that comes due while Redis is down is caught up.
		server.Flush()
		downUntil.Store(int64(210 * time.Second))
		sleepUntil(235 * time.Second)
		assertOneRun("x 3m0s@3m")

		sleepUntil(260 * time.Second)
		assertOneRun("x 4m0s@")
	})
}

// The subscription survives this outage, so resubscribing can't be what prompts the heartbeat.
func TestSchedulerSendsHeartbeatRightAfterOutage(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		const outageStart, outageEnd = 15 * time.Second, 62 * time.Second
		job := Job{Name: "report", When: Every(time.Hour), Run: doNothing}
		reader := newProcess(t, server, "reader", noSkew, job).scheduler
		a := newProcess(t, server, "a", noSkew, job)
		a.conn.before = func(context.Context, string) error {
			if now := time.Since(clockStart); now > outageStart && now < outageEnd {
				return errConnRefused
			}
			return nil
		}
		defer a.start().stop()

		sleepUntil(outageStart - time.Second)
		assert.Len(t, requireStatus(t, reader).Members, 1)

		sleepUntil(outageEnd - time.Second)
		assert.Len(t, requireStatus(t, reader).Members, 0, "the heartbeat has expired")

		sleepUntil(outageEnd + 2*time.Second)
		assert.Len(t, requireStatus(t, reader).Members, 1)
	})
}

func TestFirstRunOfNewJobIsRepeatedAfterDataLoss(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		sleepUntil(58 * time.Second)
		report := Job{Name: "report", When: Every(time.Minute), Leader: true}
		defer startProcess(t, server, "a", noSkew, runs.track("a", report, 10*time.Second)).stop()

		sleepUntil(62 * time.Second)
		server.Flush()
		time.Sleep(40 * time.Second)

		got := runs.drain()
		assert.Equal(t, strings.Count(got, "a 1m0s@"), 2, "the run must be repeated once", got)
	})
}

// A waiting scheduler acquires the lock from the empty Redis. It must leave the outcome to the one running the job.
func TestSuccessfulRunIsNotReportedLostAfterDataLoss(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		job := Job{Name: "report", When: Every(time.Minute)}
		job.Run = func(context.Context, Tick) error { return sleep(t.Context(), 19*time.Second) }
		job.Ended = func(_ Tick, outcome Outcome, err error) { assert.Equal(t, outcome, OK, err) }
		a := newProcess(t, server, "a", 50*time.Millisecond, job)
		a.conn.before = func(ctx context.Context, script string) error {
			if script == "claim" { // so that b finds the lock held while the tick is still due
				return sleep(ctx, 100*time.Millisecond)
			}
			return nil
		}
		a.start()
		b := startProcess(t, server, "b", noSkew, job)

		sleepUntil(68 * time.Second)
		server.Flush()
		time.Sleep(40 * time.Second)

		a.stop()
		b.stop()
	})
}

func TestFailureOfOneOffJobSurvivesDataLoss(t *testing.T) {
	t.Parallel()
	failOnce := func(s *scenario) {
		breakFirst(s)
		breakSecond(s)
	}
	succeedOnOtherHost := func(s *scenario) {
		repairAll(s)
		partitionFirst(s)
		triggerJob(s)
	}

	// The job is due at 60s, and runs on the first host.
	for name, tt := range map[string]struct {
		steps steps
		want  Outcome // of the last run; "" if Redis has none
	}{
		"the loss kills the run":  {steps: steps{61: flushRedis}, want: Lost},
		"loss after a failure":    {steps: steps{1: failOnce, 70: flushRedis}, want: Failed},
		"two losses":              {steps: steps{1: failOnce, 70: flushRedis, 130: flushRedis}, want: Failed},
		"snapshot before the run": {steps: steps{1: failOnce, 50: saveSnapshot, 70: loadSnapshot}, want: Failed},
		"failed trigger":          {steps: steps{1: failOnce, 70: triggerJob, 100: flushRedis}, want: Failed},
		"success":                 {steps: steps{90: flushRedis}},
		"later success":           {steps: steps{1: failOnce, 65: succeedOnOtherHost, 110: reconnect, 160: flushRedis}},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			s := newScenario(t, server, Job{Leader: isLeader, CatchUp: CatchUpNone})
			s.job.When = At(clockStart.Add(time.Minute))
			s.runTime.Store(int64(25 * time.Second))
			defer s.close()
			restart(noEdit)(s)

			s.play(tt.steps)
			sleepUntil(4 * time.Minute)

			last := jobStatus(t, s.operator()).LastRun()
			if tt.want == "" {
				assert.True(t, last == nil, last)
				return
			}
			require.True(t, last != nil, "the failure must be restored")
			assert.Equal(t, last.Outcome, tt.want)
			assert.True(t, last.Ended.Before(clockStart.Add(90*time.Second)), "the run must keep its end time", last.Ended)
			assert.Len(t, history(t, s.operator(), "report"), 1)
		})
	}
}
