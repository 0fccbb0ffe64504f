package schedule

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A sharedClock is the clock of a host that runs both Redis and the schedulers.
type sharedClock struct {
	server *fakeServer
	offset atomic.Int64 // a time.Duration
}

func (c *sharedClock) step(d time.Duration) {
	c.offset.Add(int64(d))
	c.server.StepClock(d)
}

func (c *sharedClock) start(t *testing.T, name string, job Job) *process {
	p := newProcess(t, c.server, name, noSkew, job)
	p.scheduler.cfg.Now = func() time.Time { return time.Now().Add(time.Duration(c.offset.Load())).Round(0) }
	return p.start()
}

// jumpAndCorrect makes the clock fast from 70s to 100s. A job that is due every minute runs once in that time.
func (c *sharedClock) jumpAndCorrect(jump time.Duration) {
	sleepUntil(70 * time.Second)
	c.step(jump)
	sleepUntil(100 * time.Second)
	c.step(-jump)
}

func everyMinute(runs *runLog, isLeader bool, takes time.Duration) Job {
	return runs.track("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, takes)
}

func TestTicksThatAClockJumpSkippedRunAtTheirTime(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		clock := &sharedClock{server: server}
		job := everyMinute(runs, isLeader, noWork)
		p := clock.start(t, "a", job)
		defer p.stop()
		defer clock.start(t, "b", job).stop()

		clock.jumpAndCorrect(4 * time.Minute)
		assertMatches(t, runs.drain(), `^a 1m0s@1m0s, a 5m0s@[^,]*$`)
		sleepUntil(110 * time.Second)
		status := jobStatus(t, newReportObserver(t, server))
		assert.False(t, status.isStalled())
		assert.False(t, status.Late())
		assert.Equal(t, status.Next, clockStart.Add(2*time.Minute))

		sleepUntil(250 * time.Second)
		runs.assertNew(t, "a 2m0s@2m0s, a 3m0s@3m0s, a 4m0s@4m0s")
		assert.True(t, jobStatus(t, p.scheduler).isStalled(), "the next tick has run early")

		sleepUntil(370 * time.Second)
		runs.assertNew(t, "a 6m0s@6m0s")
	})
}

func TestSkippedTicksRunAfterBootWithFastClock(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		for _, formerName := range []string{"", "report"} {
			server.Flush()
			clock := &sharedClock{server: server}
			job := everyMinute(runs, isLeader, noWork)
			runFor := func(d time.Duration) {
				defer clock.start(t, "a", job).stop()
				time.Sleep(d)
			}
			runFor(time.Minute)
			if formerName != "" {
				editName(&job)
				runFor(time.Minute)
			}

			clock.step(clockError)
			runFor(time.Second)
			clock.step(-clockError)
			runs.drain()
			runFor(2 * time.Minute)

			assertMatches(t, runs.drain(), `^a \dm0s@\dm0s, a \dm0s@\dm0s$`)
		}
	})
}

func TestTicksInGapStartOnce(t *testing.T) {
	t.Parallel()
	type host struct {
		*scenario
		clock   *sharedClock
		p       *process
		restart func()
	}

	// The ticks at 2m and 3m have run in the gap when the event happens, at 200s.
	for name, tt := range map[string]struct {
		event func(*host)
		want  string // until 310s
	}{
		"snapshot": {event: func(h *host) { loadSnapshot(h.scenario) }, want: "a 4m0s@4m0s, a 5m0s@5m0s"},
		"snapshot and restart": {want: "a 4m0s@4m0s, a 5m0s@5m0s", event: func(h *host) {
			h.p.stop()
			loadSnapshot(h.scenario)
			h.restart()
		}},
		"empty Redis":           {event: func(h *host) { h.server.Flush() }, want: "a 4m0s@4m0s, a 5m0s@5m0s"},
		"clock goes back again": {event: func(h *host) { h.clock.step(-2 * time.Minute) }},
		"pause, and the clock goes back again": {event: func(h *host) {
			require.NoError(h.t, h.p.scheduler.Pause(h.t.Context(), "report", Pause{}))
			sleepUntil(250 * time.Second)
			require.NoError(h.t, h.p.scheduler.Resume(h.t.Context(), "report"))
			h.clock.step(-50 * time.Second)
		}},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			h := &host{scenario: newScenario(t, server, Job{}), clock: &sharedClock{server: server}}
			h.restart = func() { h.p = h.clock.start(t, "a", everyMinute(runs, isLeader, noWork)) }
			h.restart()
			defer func() { h.p.stop() }()
			h.clock.jumpAndCorrect(clockError)
			runs.drain()
			sleepUntil(130 * time.Second)
			saveSnapshot(h.scenario)
			sleepUntil(200 * time.Second)
			runs.assertNew(t, "a 2m0s@2m0s, a 3m0s@3m0s")

			tt.event(h)
			sleepUntil(310 * time.Second)

			runs.assertNew(t, tt.want)
		})
	}
}

func TestInterruptedTickInGapIsRepeatedOnlyByLeader(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		clock := &sharedClock{server: server}
		job := everyMinute(runs, isLeader, 5*time.Second)
		p := clock.start(t, "a", job)
		clock.jumpAndCorrect(clockError)
		runs.drain()

		sleepUntil(122 * time.Second)
		p.stop()
		defer clock.start(t, "b", job).stop()
		sleepUntil(190 * time.Second)

		want := "a 2m0s@2m0s, a 3m0s@3m0s"
		if isLeader {
			want = "a 2m0s@2m0s, a 2m0s@2m2s, a 3m0s@3m0s"
		}
		runs.assertNew(t, want)
	})
}

func TestTicksThatMissedTheirDeadlineStaySkipped(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		clock := &sharedClock{server: server}
		job := everyMinute(runs, isLeader, noWork)
		job.CatchUp = CatchUpNone
		p := clock.start(t, "a", job)
		sleepUntil(70 * time.Second)
		p.stop()
		sleepUntil(10*time.Minute + 30*time.Second)
		p = clock.start(t, "a", job)
		defer p.stop()
		sleepUntil(11*time.Minute + 10*time.Second)
		runs.assertNew(t, "a 1m0s@1m0s, a 11m0s@11m0s")

		clock.step(-8 * time.Minute)
		time.Sleep(3 * time.Minute)

		runs.assertNew(t, "")
		assert.True(t, jobStatus(t, p.scheduler).isStalled())
	})
}

func TestJobIsLateIfItsSkippedTicksDoNotRun(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		clock := &sharedClock{server: server}
		p := clock.start(t, "a", everyMinute(runs, false, noWork))
		clock.jumpAndCorrect(clockError)
		p.stop()

		sleepUntil(190 * time.Second)

		assert.True(t, jobStatus(t, newReportObserver(t, server)).Late())
	})
}
