package schedule

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestOneOffJobEvents(t *testing.T) {
	testcost.Long(t, "the table of events for one-off jobs")
	t.Parallel()
	const succeeded = "run ok" // see scenario for the notation
	start := restart(noEdit)
	noCatchUp := Job{CatchUp: CatchUpNone}
	moveTo := func(d time.Duration) step { return reload(func(j *Job) { j.When = At(clockStart.Add(d)) }) }

	// The job is due at 60s.
	for _, tt := range []struct {
		name                      string
		job                       Job
		steps                     steps
		want, wantLeader, wantLog string
		wantMissed                bool
	}{
		{name: "on time", steps: steps{0: start}, want: succeeded},
		{name: "restart after its run", steps: steps{0: start, 90: start}, want: succeeded},
		{name: "all hosts are down", steps: steps{0: start, 50: stopAll, 90: start}, want: succeeded},
		{name: "crash", steps: steps{0: start, 65: killBusy}, want: "run ALERT", wantLeader: "run run ok"},
		{name: "failure", job: Job{Retries: 1}, steps: steps{0: start, 1: breakFirst}, want: "run run ALERT"},
		{name: "waits for a slot", job: Job{Semaphore: oneSlot}, steps: steps{0: start, 50: holdSlots, 70: start, 90: freeSlots}, want: succeeded},
		{name: "triggered early", steps: steps{0: start, 10: triggerJob}, want: "run ok | run ok"},
		{name: "crash during a later trigger", steps: steps{0: start, 90: triggerJob, 95: killBusy}, want: "run ok | run ALERT"},
		{name: "moved into the future", steps: steps{0: start, 90: moveTo(2 * time.Minute)}, want: "run ok | run ok"},
		{name: "moved while paused", steps: steps{0: start, 10: pauseJob, 50: moveTo(2 * time.Minute), 70: resumeJob}, want: succeeded},
		{name: "moved into the past", steps: steps{0: start, 50: moveTo(40 * time.Second)}, wantMissed: true, wantLog: "time had passed"},

		{name: "added late", steps: steps{62: start}, wantMissed: true, wantLog: "time had passed"},
		{name: "added late and triggered", steps: steps{62: start, 70: triggerJob}, want: succeeded},
		{name: "misses its deadline", job: noCatchUp, steps: steps{0: start, 50: stopAll, 90: start}, want: "ALERT", wantMissed: true, wantLog: "deadline"},
		{name: "resumed in time", steps: steps{0: start, 10: pauseJob, 50: resumeJob}, want: succeeded},
		{name: "resumed too late", steps: steps{0: start, 10: pauseJob, 70: resumeJob}, wantMissed: true, wantLog: "was paused"},
		{name: "paused and resumed after its run", steps: steps{0: start, 90: pauseJob, 95: resumeJob}, want: succeeded},

		{name: "data loss across its time", steps: steps{0: start, 50: disconnectRedis, 55: flushRedis, 70: reconnect}, want: succeeded},
		{name: "data loss after its run", steps: steps{0: start, 90: flushRedis}, want: succeeded},
		{name: "data loss after its deadline", job: noCatchUp, steps: steps{0: start, 50: stopAll, 90: start, 100: flushRedis}, want: "ALERT", wantMissed: true},
		{name: "data loss while all hosts are down", steps: steps{0: start, 90: stopAll, 91: flushRedis, 92: start}, want: succeeded, wantMissed: true},
		{name: "snapshot predates its run", steps: steps{0: start, 50: saveSnapshot, 90: loadSnapshot}, want: succeeded},

		{name: "renamed before its run", steps: steps{0: start, 30: startWith(editName)}, want: succeeded},
		{name: "renamed during its run", steps: steps{0: start, 70: reload(editName)}, want: succeeded},
		{name: "renamed after its run", steps: steps{0: start, 90: reload(editName)}, want: succeeded},
		{name: "renamed after a late trigger", steps: steps{62: start, 70: triggerJob, 100: reload(editName)}, want: succeeded},
		{name: "renamed after its deadline", job: noCatchUp, steps: steps{0: start, 50: stopAll, 90: start, 100: reload(editName)}, want: "ALERT", wantMissed: true},
		{name: "renamed without its former name", steps: steps{0: start, 90: reload(editLine)}, want: succeeded, wantMissed: true},
	} {
		runCaseForEachKind(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			tt.job.Leader = isLeader
			s := newScenario(t, server, tt.job)
			s.job.When = At(clockStart.Add(time.Minute))
			defer s.close()

			s.play(tt.steps)
			sleepUntil(3 * time.Minute)

			assertTraceByKind(tt.want, cmp.Or(tt.wantLeader, tt.want))(s)
			assert.Contains(t, s.logs.String(), tt.wantLog)
			assert.Equal(t, strings.Contains(s.logs.String(), "ticks skipped"), tt.wantMissed || tt.steps[0] == nil, s.logs.String())
			for reader, status := range s.statuses() {
				assert.Equal(t, !status.Missed.IsZero(), tt.wantMissed, reader)
				assert.Equal(t, status.Done, !tt.wantMissed, reader)
				assert.Equal(t, status.Holder, nil, reader)
			}
		})
	}
}

func TestOneOffJobIsLateAfterAnHour(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		a := startProcess(t, server, "a", noSkew, Job{Name: "report", When: At(clockStart.Add(time.Minute)), Run: doNothing})
		time.Sleep(time.Second)
		a.stop()
		observer := newReportObserver(t, server)

		sleepUntil(time.Hour)
		assert.False(t, jobStatus(t, observer).Late())

		sleepUntil(time.Hour + 2*time.Minute)
		assert.True(t, jobStatus(t, observer).Late())
	})
}

func TestFinishedOneOffJobIsRarelyPolled(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
		a := newProcess(t, server, "a", noSkew, Job{Name: "report", When: At(clockStart.Add(time.Second)), Leader: isLeader, Run: doNothing})
		var polls atomic.Int64
		a.conn.before = func(_ context.Context, script string) error {
			if script == "join" {
				polls.Add(1)
			}
			return nil
		}
		defer a.start().stop()
		time.Sleep(12 * time.Second)

		polls.Store(0)
		time.Sleep(10 * 40 * time.Second)

		assert.Equal(t, polls.Load(), 10)
	})
}

func TestOneOffJobWithPlaceholderDate(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	never := time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC).In(berlin) // locally, that is the year 10000

	for name, job := range map[string]Job{"no deadline": {}, "catch-up deadline": {CatchUpWithin: time.Hour}} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			job.Leader = isLeader
			s := newScenario(t, server, job)
			s.job.When = At(never)
			defer s.close()

			s.play(steps{0: restart(noEdit), 5: triggerJob, 30: assertTrace("run ok")})

			for reader, status := range s.statuses() {
				_, err := json.Marshal(status)
				assert.NoError(t, err, reader)
				assert.True(t, status.At.Equal(never), reader)
			}
		})
	}
}

// A wrappedWhen hides the type of a When, which makes it a custom one.
type wrappedWhen struct{ When }

func TestCustomWhenThatIsAddedTooLateIsLogged(t *testing.T) {
	for name, tt := range map[string]struct {
		when      When
		wantLines int
	}{
		"exhausted":   {when: wrappedWhen{At(clockStart.Add(-time.Second))}, wantLines: 1},
		"never ticks": {when: foreignWhen("manual")},
	} {
		runCase(t, name, func(t *testing.T, server *fakeServer, _ *runLog) {
			a := newProcess(t, server, "a", noSkew, Job{Name: "report", When: tt.when, Run: doNothing})
			logs := a.captureLogs()
			defer a.start().stop()

			time.Sleep(time.Minute)

			assert.Equal(t, strings.Count(logs.String(), "ticks skipped"), tt.wantLines)
			assert.Equal(t, jobStatus(t, a.scheduler).Missed, time.Time{})
		})
	}
}

func TestAtRejectsZeroTime(t *testing.T) {
	assert.ErrorContains(t, Job{Name: "report", When: At(time.Time{}), Run: doNothing}.Check(), "must be after the Unix epoch")
}
