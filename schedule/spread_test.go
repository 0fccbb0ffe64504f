package schedule

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// startSpreading starts a process with Config.Spread. Its delays are the same in every test run.
func startSpreading(t *testing.T, server *fakeServer, name string, skew, spread time.Duration, job Job) *process {
	p := newProcess(t, server, name, skew, job)
	p.scheduler.id = name
	p.scheduler.cfg.Spread = spread
	return p.start()
}

func TestSpreadSharesTicksBetweenHosts(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		const ticks, interval = 150, 2 * time.Second
		skews := map[string]time.Duration{"a": 4 * time.Millisecond, "b": 2 * time.Millisecond, "c": noSkew}
		for host, skew := range skews {
			job := runs.track(host, Job{Name: "report", When: Every(interval)}, noWork)
			defer startSpreading(t, server, host, skew, 200*time.Millisecond, job).stop()
		}

		sleepUntil(ticks*interval + interval/2)

		log := runs.drain()
		assert.Equal(t, strings.Count(log, "@"), ticks)
		for host := range skews {
			share := strings.Count(log, host)
			t.Logf("%s ran %d ticks", host, share)
			assert.GreaterOrEqual(t, share, ticks/5, host)
		}
	})
}

func TestSpreadDelayIsLimited(t *testing.T) {
	everyMinute := Every(time.Minute)
	for name, tt := range map[string]struct {
		job                  Job
		isAlone, isTriggered bool
		wantAtMost           time.Duration
	}{
		"by the interval":    {job: Job{When: everyMinute}, wantAtMost: 6 * time.Second},
		"by the deadline":    {job: Job{When: everyMinute, CatchUp: CatchUpNone}, wantAtMost: 500 * time.Millisecond},
		"none without peers": {job: Job{When: everyMinute}, isAlone: true},
		"none for a leader":  {job: Job{When: everyMinute, Leader: true}},
		"none for a trigger": {job: Job{When: Every(time.Hour)}, isTriggered: true},
		"none for a one-off": {job: Job{When: At(clockStart.Add(time.Minute))}},
	} {
		runCase(t, name, func(t *testing.T, server *fakeServer, _ *runLog) {
			tt.job.Name = "report"
			tt.job.Run = func(_ context.Context, tick Tick) error {
				assert.LessOrEqual(t, time.Since(tick.Scheduled), tt.wantAtMost+10*startDelay)
				return nil
			}
			a := startSpreading(t, server, "a", noSkew, time.Hour, tt.job)
			defer a.stop()
			if !tt.isAlone {
				defer startSpreading(t, server, "b", noSkew, time.Hour, tt.job).stop()
			}

			sleepUntil(time.Minute)
			if tt.isTriggered {
				requireTrigger(t, a.scheduler, "report")
			}
			sleepUntil(70 * time.Second)

			assert.Equal(t, len(history(t, a.scheduler, "report")), 1)
		})
	}
}

func TestSpreadKeepsFailingHostBehindItsPeers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		const spread = 6 * time.Second // longer than the head start
		report := Job{Name: "report", When: Every(time.Minute), Run: func(context.Context, Tick) error { return errNoDisk }}
		defer startSpreading(t, server, "a", noSkew, spread, report).stop()
		defer startSpreading(t, server, "b", noSkew, spread, runs.track("b", report, noWork)).stop()

		sleepUntil(10*time.Minute + 30*time.Second)

		assert.Equal(t, strings.Count(runs.drain(), "b"), 9, "only one of ten ticks may fail")
	})
}

func TestSpreadReturnsTicksToHostAfterFailure(t *testing.T) {
	t.Parallel()
	const ticks, interval = 100, 2 * time.Second
	for name, tt := range map[string]struct {
		failuresOfA, failuresOfB int // how many of each host's first runs fail
		wantAtLeast, wantAtMost  int // runs on a, including failed ones
	}{
		"one failure":          {failuresOfA: 1, wantAtLeast: 30, wantAtMost: 60},
		"outage on both hosts": {failuresOfA: 8, failuresOfB: 8, wantAtLeast: 30, wantAtMost: 70},
		"broken host":          {failuresOfA: ticks, wantAtLeast: 2, wantAtMost: 2},
	} {
		runCase(t, name, func(t *testing.T, server *fakeServer, _ *runLog) {
			var runsOfA, runsOfB atomic.Int64
			start := func(host string, runs *atomic.Int64, failures int) *process {
				job := Job{Name: "report", When: Every(interval), Run: func(context.Context, Tick) error {
					if runs.Add(1) <= int64(failures) {
						return errNoDisk
					}
					return nil
				}}
				return startSpreading(t, server, host, noSkew, 200*time.Millisecond, job)
			}
			defer start("a", &runsOfA, tt.failuresOfA).stop()
			defer start("b", &runsOfB, tt.failuresOfB).stop()

			sleepUntil(ticks*interval + interval/2)

			share := int(runsOfA.Load())
			t.Logf("a ran %d ticks", share)
			assert.Equal(t, share+int(runsOfB.Load()), ticks)
			assert.GreaterOrEqual(t, share, tt.wantAtLeast)
			assert.LessOrEqual(t, share, tt.wantAtMost)
		})
	}
}

func TestNegativeSpreadIsRejected(t *testing.T) {
	cfg := Config{Name: testSchedule, Runs: DefaultRuns, Spread: -time.Second}

	assert.ErrorContains(t, cfg.check(), "spread -1s: must not be negative")
}
