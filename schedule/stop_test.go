package schedule

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var stopRequest = Stop{By: "ann", Reason: "it hangs"}

// stopNote is how stopRequest appears in the history.
const stopNote = "ann asked to stop it (it hangs)"

// stopCurrentRun sends stopRequest for the current run of the scheduler's first job.
func stopCurrentRun(t *testing.T, scheduler *Scheduler) {
	t.Helper()
	job := jobStatus(t, scheduler)
	require.NotEqual(t, job.Current(), nil)
	require.NoError(t, scheduler.Stop(t.Context(), job.Name, job.Current().ID, stopRequest))
}

// The tick at 1m runs on a until an operator stops it at 2m.
func TestStoppedTickNeverRunsAgain(t *testing.T) {
	const failed = "a failed (attempt 1 of 3: no disk)"
	when := Cron("1 0 * * *", loadZone(t, "Europe/London")) // with a time zone, Redis also stores the local time
	for _, tt := range []struct {
		name    string
		fails   bool // the first attempt fails, and its retry is due at 6m1s
		crashes bool // just before the stop request
		want    []string
	}{
		{name: "run", want: []string{"a stopped (attempt 1 of 3: " + stopNote + ")"}},
		{name: "pending retry", fails: true, want: []string{failed, "a stopped (" + stopNote + " before attempt 2 of 3)"}},
		{name: "run and crash", crashes: true, want: []string{"a lost (" + stopNote + ")"}},
		{name: "pending retry and crash", fails: true, crashes: true, want: []string{failed, "a lost (" + stopNote + ")"}},
	} {
		runCaseForEachKind(t, tt.name, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			report := Job{Name: "report", When: when, Leader: isLeader, Retries: 2, RetryPause: 5 * time.Minute}
			job := runs.track("a", report, time.Hour)
			if tt.fails {
				job = failFirst(1, runs.track("a", report, time.Second))
			}
			ended := make(chan error, 1)
			job.Ended = func(tick Tick, _ Outcome, err error) {
				if !tick.Triggered {
					ended <- err
				}
			}
			observer := newReportObserver(t, server)
			a := startProcess(t, server, "a", noSkew, job)
			time.Sleep(time.Second)
			defer startProcess(t, server, "b", -time.Second, runs.track("b", report, time.Second)).stop()

			sleepUntil(2 * time.Minute)
			if tt.crashes {
				a.kill()
			}
			stopCurrentRun(t, observer)
			time.Sleep(time.Millisecond)

			if tt.crashes {
				pending := jobStatus(t, observer).Stop
				require.NotEqual(t, pending, nil)
				assert.Equal(t, pending.By, "ann")
				assert.NotEqual(t, pending.At.UTC(), time.Time{})
			} else {
				require.Equal(t, len(ended), 1, "Ended must be called immediately")
				assert.ErrorIs(t, <-ended, ErrStopped)
			}
			time.Sleep(20 * time.Minute)
			runs.assertNew(t, "a 1m0s@1m0s")

			// A crashed run enters the history only when the next run starts, so trigger one on b.
			if tt.crashes {
				a.reap()
			} else {
				a.stop()
			}
			requireTrigger(t, observer, "report")
			time.Sleep(time.Minute)
			assertHistory(t, observer, append(tt.want, "b ok")...)
		})
	}
}

// A leader has one fencing token for all its runs. A late request must not stop the next one.
func TestStopAffectsOnlyTheGivenRun(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: true}
		defer startProcess(t, server, "a", noSkew, runs.track("a", report, 50*time.Second)).stop()
		observer := newReportObserver(t, server)
		time.Sleep(70 * time.Second)
		firstRun := jobStatus(t, observer).Current().ID

		time.Sleep(time.Minute) // into the second run
		for _, id := range []string{firstRun, "", "5"} {
			assert.ErrorIs(t, observer.Stop(t.Context(), "report", id, stopRequest), ErrNoRun, "run ID: "+id)
		}

		time.Sleep(time.Minute) // into the third run
		stopCurrentRun(t, observer)

		sleepUntil(4*time.Minute + 55*time.Second)
		assertHistory(t, observer, "a ok", "a ok", "a stopped ("+stopNote+")", "a ok")
	})
}

// The operator has seen the first attempt, but the second one is in progress when the request arrives.
func TestStopReachesALaterAttempt(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		job := Job{Name: "report", When: Every(time.Hour), Timeout: time.Minute, Retries: 2}
		causes := make(chan error, 1+job.Retries)
		job.Run = func(ctx context.Context, _ Tick) error {
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return context.Cause(ctx)
		}
		defer startProcess(t, server, "a", noSkew, job).stop()
		observer := newReportObserver(t, server)
		time.Sleep(time.Hour + 10*time.Second)
		firstAttempt := jobStatus(t, observer).Current().ID

		time.Sleep(job.Timeout)
		require.NoError(t, observer.Stop(t.Context(), "report", firstAttempt, stopRequest))
		time.Sleep(10 * time.Minute)

		require.Equal(t, len(causes), 2, "one cause per attempt")
		assert.ErrorIs(t, <-causes, errTimeout)
		cause := <-causes
		var stopErr *StopError
		require.True(t, errors.As(cause, &stopErr), "want a StopError", cause)
		assert.Equal(t, stopErr.By, "ann")

		entries := history(t, observer, "report")
		require.Len(t, entries, 2)
		assert.Equal(t, entries[1], "a stopped (attempt 2 of 3: "+stopNote+")")
	})
}

func TestStopArrivesWithoutSubscription(t *testing.T) {
	for name, shutsDown := range map[string]bool{"running": false, "shutting down": true} {
		runCase(t, name, func(t *testing.T, server *fakeServer, _ *runLog) {
			job := Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, tick Tick) error {
				select {
				case <-tick.Stopped:
				case <-time.After(time.Hour):
				}
				return nil
			}}
			a := newProcess(t, server, "a", noSkew, job)
			a.conn.subscription = func(ctx context.Context) (context.Context, context.CancelFunc) {
				<-ctx.Done()
				return ctx, func() {}
			}
			defer a.start().stop()
			observer := newReportObserver(t, server)
			time.Sleep(time.Hour + 10*time.Second)

			if shutsDown {
				a.cancel()
			}
			stopCurrentRun(t, observer)
			time.Sleep(pollInterval + time.Second)

			assertHistory(t, observer, "a ok (done, although "+stopNote+")")
		})
	}
}

func TestStopWorksUnderCurrentAndFormerName(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		original := Job{Name: "report", When: Every(time.Hour)}
		renamed := Job{Name: "new", FormerName: "report", When: Every(time.Hour)}
		observer := newReportObserver(t, server)
		old := startProcess(t, server, "old", time.Second, runs.track("old", original, time.Minute))
		a := startProcess(t, server, "a", noSkew, runs.track("a", renamed, time.Minute))
		defer a.stop()

		// The old scheduler wins the first tick, so a is only waiting for the former name's lock.
		time.Sleep(time.Hour + 10*time.Second)
		stopCurrentRun(t, a.scheduler)
		time.Sleep(30 * time.Minute)
		old.stop()

		// At the second tick, a holds that lock, so it can be stopped under the former name.
		time.Sleep(30 * time.Minute)
		stopCurrentRun(t, observer)
		time.Sleep(time.Second)

		assert.SliceEqual(t, history(t, a.scheduler, "new"), []string{
			"a stopped (" + stopNote + "; it was only waiting for a run under its former name report, which goes on)",
			"a stopped (" + stopNote + ")",
		})
	})
}
