package schedule

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// failFirst returns a copy of job whose first n attempts fail after doing their work.
func failFirst(n int, job Job) Job {
	work := job.Run
	var attempts atomic.Int64
	job.Run = func(ctx context.Context, tick Tick) error {
		if err := work(ctx, tick); err != nil || attempts.Add(1) > int64(n) {
			return err
		}
		return errNoDisk
	}
	return job
}

// recordEnded sets job.Ended, and returns a function that lists its calls as "OUTCOME after ATTEMPTS: ERROR".
func recordEnded(job *Job) func() string {
	var calls logBuffer
	job.Ended = func(tick Tick, outcome Outcome, err error) {
		fmt.Fprintf(&calls, "%s after %d: %v, ", outcome, tick.Attempt, err)
	}
	return func() string { return strings.TrimSuffix(calls.String(), ", ") }
}

// Between attempts, no other scheduler starts that tick or the next one.
func TestRetriesStayOnOneScheduler(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		report := Job{
			Name: "report", When: Every(time.Minute), Leader: isLeader,
			Retries: 2, RetryPause: 40 * time.Second, MinHold: 50 * time.Second,
		}
		const secondAttempt, thirdAttempt = 101 * time.Second, 142 * time.Second
		job := failFirst(5, runs.track("a", report, time.Second))
		endedCalls := recordEnded(&job)
		a := startProcess(t, server, "a", noSkew, job)
		time.Sleep(time.Second)
		b := startProcess(t, server, "b", -time.Second, runs.track("b", report, time.Second))

		sleepUntil(70 * time.Second)
		status := jobStatus(t, b.scheduler)
		assert.True(t, status.IsRepeated(), "while a retry is pending")
		assert.Equal(t, status.Retry.Sub(clockStart), secondAttempt+startDelay)
		assert.Equal(t, status.Running, nil)
		require.NotEqual(t, status.Latest, nil)
		assert.Equal(t, status.Latest.Error, "attempt 1 of 3: no disk")

		sleepUntil(secondAttempt + 500*time.Millisecond)
		status = jobStatus(t, b.scheduler)
		assert.True(t, status.IsRepeated(), "during the second attempt")
		assert.Equal(t, status.Retry, time.Time{})
		assert.NotEqual(t, status.Running, nil)

		sleepUntil(thirdAttempt + 1500*time.Millisecond) // it has just ended, and MinHold delays the missed tick
		assert.Equal(t, endedCalls(), "failed after 3: attempt 3 of 3: no disk")
		assert.False(t, jobStatus(t, b.scheduler).IsRepeated(), "after the last attempt")

		a.stop()
		b.stop()
		runs.assertNew(t, "a 1m0s@1m0s, a 1m0s@1m41s, a 1m0s@2m22s")
	})
}

// A run starts at 1m and fails a second later, so its retry is due at 6m1s. The event happens at 2m.
func TestPendingRetryReactsToEvents(t *testing.T) {
	nothing := func(*testing.T, *process) {}
	shutDown := func(_ *testing.T, p *process) { p.stop() }
	crash := func(_ *testing.T, p *process) { p.kill() }
	trigger := func(t *testing.T, p *process) { requireTrigger(t, p.scheduler, "report") }
	triggerTwice := func(t *testing.T, p *process) {
		trigger(t, p)
		time.Sleep(time.Minute)
		trigger(t, p)
	}
	pause := func(t *testing.T, p *process) { assert.NoError(t, p.scheduler.Pause(t.Context(), "report", Pause{})) }
	pauseAndResume := func(t *testing.T, p *process) {
		pause(t, p)
		assert.NoError(t, p.scheduler.Resume(t.Context(), "report"))
	}

	for _, tt := range []struct {
		name                string
		event               func(*testing.T, *process)
		isLeader            bool
		retries             int // this many attempts fail
		wantRuns, wantEnded string
	}{
		{name: "no event", event: nothing, retries: 1,
			wantRuns: "a 1m0s@1m0s, a 1m0s@6m1s", wantEnded: "ok after 2: done in attempt 2 of 2"},
		{name: "shutdown", event: shutDown, retries: 1,
			wantRuns: "a 1m0s@1m0s", wantEnded: "stopped after 1: attempt 1 of 2: no disk"},
		{name: "leader shutdown", event: shutDown, isLeader: true, retries: 1,
			wantRuns: "a 1m0s@1m0s, b 1m0s@2m0s", wantEnded: "stopped after 1: attempt 1 of 2: no disk"},
		{name: "crash", event: crash, retries: 1, wantRuns: "a 1m0s@1m0s"},
		{name: "leader crash", event: crash, isLeader: true, retries: 1, wantRuns: "a 1m0s@1m0s, b 1m0s@2m10s"},
		{name: "pause", event: pause, isLeader: true, retries: 1,
			wantRuns: "a 1m0s@1m0s", wantEnded: "failed after 1: attempt 1 of 2: no disk"},
		{name: "pause and resume", event: pauseAndResume, retries: 1,
			wantRuns: "a 1m0s@1m0s, a 1m0s@6m1s", wantEnded: "ok after 2: done in attempt 2 of 2"},
		{name: "trigger skips the delay", event: trigger, isLeader: true, retries: 1,
			wantRuns:  "a 1m0s@1m0s, a 1m0s@2m0s, a !2m0s@2m1s",
			wantEnded: "ok after 2: done in attempt 2 of 2, ok after 1: <nil>"},
		{name: "trigger skips only one delay", event: trigger, isLeader: true, retries: 2,
			wantRuns:  "a 1m0s@1m0s, a 1m0s@2m0s, a 1m0s@7m1s, a !2m0s@7m2s",
			wantEnded: "ok after 3: done in attempt 3 of 3, ok after 1: <nil>"},
		{name: "two triggers skip two delays", event: triggerTwice, isLeader: true, retries: 3,
			wantRuns:  "a 1m0s@1m0s, a 1m0s@2m0s, a 1m0s@3m0s, a 1m0s@8m1s, a !3m0s@8m2s",
			wantEnded: "ok after 4: done in attempt 4 of 4, ok after 1: <nil>"},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, runs *runLog) {
			when := Cron("1 0 * * *", time.UTC)
			report := Job{Name: "report", When: when, Leader: tt.isLeader, Retries: tt.retries, RetryPause: 5 * time.Minute}
			job := failFirst(tt.retries, runs.track("a", report, time.Second))
			endedCalls := recordEnded(&job)
			a := startProcess(t, server, "a", noSkew, job)
			time.Sleep(time.Second)
			b := startProcess(t, server, "b", -time.Second, runs.track("b", report, time.Second))

			sleepUntil(2 * time.Minute)
			tt.event(t, a)
			time.Sleep(8 * time.Minute)

			assert.Equal(t, runs.drain(), tt.wantRuns)
			if !a.dead.Load() { // a simulated crash still calls Ended
				assert.Equal(t, endedCalls(), tt.wantEnded)
			}

			b.stop()
			if a.dead.Load() {
				a.reap()
			} else if a.scheduler.running.Load() {
				a.stop()
			}
		})
	}
}

func TestSuccessfulRetryIsLoggedWithoutError(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(time.Minute), Retries: 1}
		a := newProcess(t, server, "a", noSkew, failFirst(1, runs.track("a", report, time.Second)))
		logs := a.captureLogs()

		a.start()
		time.Sleep(90 * time.Second)
		a.stop()

		assert.Contains(t, logs.String(), `outcome=failed error="attempt 1 of 2: no disk"`)
		assert.Contains(t, logs.String(), `outcome=ok note="done in attempt 2 of 2"`)
	})
}

func TestRetryGetsFullTimeout(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(time.Minute), Timeout: 10 * time.Second, Retries: 1}
		a := startProcess(t, server, "a", noSkew, runs.track("a", report, time.Hour))
		defer a.stop()

		time.Sleep(90 * time.Second)

		runs.assertNew(t, "a 1m0s@1m0s, a 1m0s@1m10s")
		assertHistory(t, a.scheduler,
			"a timeout (attempt 1 of 2: schedule: the timeout of the run has passed)",
			"a timeout (attempt 2 of 2: schedule: the timeout of the run has passed)")
	})
}

// Just before it claims a retry, the scheduler has a new fencing token, but no new run yet.
func TestRetryStaysVisibleUntilClaimed(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		job := failFirst(1, runs.track("a", Job{Name: "report", When: Every(time.Minute), Retries: 1}, time.Second))
		reader := newProcess(t, server, "reader", noSkew, job)
		defer reader.closeClient()
		a := newProcess(t, server, "a", noSkew, job)
		isRepeated := make(chan bool, 10)
		a.conn.before = func(ctx context.Context, script string) error {
			if script == "claim" {
				status, err := reader.scheduler.Status(ctx)
				isRepeated <- err == nil && status.Jobs[0].IsRepeated()
			}
			return nil
		}

		defer a.start().stop()
		time.Sleep(90 * time.Second)

		assert.False(t, <-isRepeated, "before the first attempt")
		assert.True(t, <-isRepeated, "before the second attempt")
	})
}

func TestEndedMayWriteToOutput(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		job := runs.track("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, time.Second)
		var written atomic.Int64
		job.Ended = func(tick Tick, _ Outcome, _ error) {
			n, err := fmt.Fprint(tick.Output, "bye")
			assert.NoError(t, err)
			written.Add(int64(n))
		}
		a := startProcess(t, server, "a", noSkew, job)
		defer a.stop()

		sleepUntil(90 * time.Second)

		assert.Equal(t, written.Load(), int64(len("bye")))
	})
}

func TestBlockedEndedStopsOnlyItsJob(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: isLeader, Timeout: 5 * time.Second}
		unblock := make(chan struct{})
		blocked := runs.track("a", report, time.Second)
		blocked.Ended = func(Tick, Outcome, error) { <-unblock }
		other := runs.track("other", Job{Name: "other", When: Every(200 * time.Second)}, time.Second)
		sleepUntil(10 * time.Second)
		a := startProcess(t, server, "a", noSkew, blocked, other)
		time.Sleep(time.Second)
		b := startProcess(t, server, "b", -time.Second, runs.track("b", report, time.Second), other)

		sleepUntil(250 * time.Second)
		b.stop()
		a.cancel()
		time.Sleep(time.Minute)

		runs.assertNew(t, "a 1m0s@1m0s, other 3m20s@3m20s")
		assert.Equal(t, len(a.done), 0, "Run must wait for Ended")
		close(unblock)
		a.stop()
	})
}

// A nilSafeError has a message even if it is a nil pointer.
type nilSafeError struct{}

func (*nilSafeError) Error() string { return "no details" }

func TestTypedNilErrorFailsTheRun(t *testing.T) {
	var typedNil *fs.PathError
	for name, tt := range map[string]struct {
		err  error
		want string
	}{
		"returned":          {err: typedNil, want: "Run returned an error of type *fs.PathError that panics"},
		"wrapped":           {err: fmt.Errorf("open: %w", typedNil), want: "is or wraps a nil pointer"},
		"joined":            {err: errors.Join(errNoDisk, typedNil), want: "is or wraps a nil pointer"},
		"methods allow nil": {err: (*nilSafeError)(nil), want: "no details"},
	} {
		runCase(t, name, func(t *testing.T, server *fakeServer, _ *runLog) {
			job := Job{Name: "report", When: Every(time.Minute), Run: func(context.Context, Tick) error { return tt.err }}
			a := startProcess(t, server, "a", noSkew, job)
			defer a.stop()

			sleepUntil(90 * time.Second)

			latest := jobStatus(t, a.scheduler).Latest
			require.NotEqual(t, latest, nil)
			assert.Equal(t, latest.Outcome, Failed)
			assert.Contains(t, latest.Error, tt.want)
		})
	}
}

func TestTypedNilErrorFromAbleLeavesJobToOthers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		job := runs.track("a", Job{Name: "report", When: Every(time.Minute)}, time.Second)
		job.Able = func() error { return (*fs.PathError)(nil) }
		a := startProcess(t, server, "a", noSkew, job)
		defer a.stop()

		sleepUntil(90 * time.Second)

		assert.Equal(t, jobStatus(t, a.scheduler).Latest, nil)
	})
}
