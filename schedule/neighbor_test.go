package schedule

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The host of the job "report" is down across a tick, while another host keeps running.
func TestRestartCatchesUpUnlessNeighborReplacedJob(t *testing.T) {
	t.Parallel()
	const interval = 2 * time.Minute
	common := Job{Name: "common", When: Every(time.Hour), Run: doNothing}
	frequent := Job{Name: "frequent", When: Every(10 * time.Second), Run: doNothing}
	sameTimes := Job{Name: "edited", When: Every(interval), Run: doNothing}
	similarTimes := Job{Name: "edited", When: Every(interval + time.Second), Run: doNothing}
	for _, tt := range []struct {
		name          string
		neighbor      Job
		neighborFirst bool
		ticksTogether int
		crashes       bool
		hasInterim    bool // a third version runs across the tick, and stops long before the restart
		wantCatchUp   bool
	}{
		{name: "unrelated job", neighbor: frequent, wantCatchUp: true},
		{name: "unrelated job and a crash", neighbor: frequent, crashes: true, wantCatchUp: true},
		{name: "unrelated job and a rollback", neighbor: frequent, hasInterim: true},
		{name: "job added on one host", neighbor: common, neighborFirst: true, wantCatchUp: true},
		{name: "overlapping deploy removes the job", neighbor: common},
		{name: "overlapping deploy edits the command", neighbor: sameTimes},
		{name: "overlapping deploy edits the time", neighbor: similarTimes},
		{name: "canary is deployed again", neighbor: sameTimes, neighborFirst: true},
		{name: "long-standing job with the same times", neighbor: sameTimes, ticksTogether: 2, wantCatchUp: true},
	} {
		runCaseForEachKind(t, tt.name, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			report := runs.track("a", Job{Name: "report", When: Every(interval), Leader: isLeader}, noWork)
			host := newProcess(t, server, "a", noSkew, report, common)
			neighbor := newProcess(t, server, "b", noSkew, tt.neighbor)
			startBoth(host, neighbor, tt.neighborFirst)
			defer neighbor.stop()
			time.Sleep(time.Duration(tt.ticksTogether+1)*interval - 10*time.Second)

			if tt.crashes {
				host.kill()
				defer host.reap()
			} else {
				host.stop()
			}
			runs.drain()
			if tt.hasInterim {
				interim := startProcess(t, server, "a", noSkew, sameTimes)
				time.Sleep(10 * time.Second)
				interim.stop()
			}
			time.Sleep(time.Minute)

			assertCatchUpOnStart(t, newProcess(t, server, "a", noSkew, report, common), runs, tt.wantCatchUp)
		})
	}
}

// A host whose only cron job is due at 01:05 is down across that tick. Another host has only a far more frequent one.
func TestRestartCatchesUpUnlessFrequentCronJobReplacedJob(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		neighborFirst bool
		overlap       time.Duration
		wantCatchUp   bool
	}{
		{name: "overlapping deploy is rolled back", overlap: 3 * time.Minute},
		{name: "neighbor predates the job", neighborFirst: true, overlap: time.Minute, wantCatchUp: true},
		{name: "long-standing neighbor", overlap: 61 * time.Minute, wantCatchUp: true},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, runs *runLog) {
			time.Sleep(64*time.Minute - tt.overlap)
			daily := runs.track("a", Job{Name: "report", When: Cron("5 1 * * *", time.UTC)}, noWork)
			frequent := Job{Name: "edited", When: Cron("*/5 * * * *", time.UTC), Run: doNothing}
			host := newProcess(t, server, "a", noSkew, daily)
			neighbor := newProcess(t, server, "b", noSkew, frequent)
			startBoth(host, neighbor, tt.neighborFirst)
			defer neighbor.stop()
			time.Sleep(tt.overlap)

			host.stop()
			time.Sleep(2 * time.Minute)

			assertCatchUpOnStart(t, newProcess(t, server, "a", noSkew, daily), runs, tt.wantCatchUp)
		})
	}
}

// A scheduler that reloads its jobs hasn't restarted, even if another host was the last to have the job.
func TestRollbackByReloadIsNotARestart(t *testing.T) {
	t.Parallel()
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		original := runs.track("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, noWork)
		edited := runs.track("a", Job{Name: "edited", When: Every(time.Minute), Leader: isLeader}, noWork)
		updated := startProcess(t, server, "a", noSkew, edited)
		defer updated.stop()
		stale := startProcess(t, server, "b", noSkew, original)
		time.Sleep(150 * time.Second)
		stale.stop()
		time.Sleep(time.Minute)
		runs.drain()

		require.NoError(t, updated.scheduler.Reload(original))
		time.Sleep(time.Second)

		assert.Equal(t, runs.drain(), "", "a rollback must not catch up")
	})
}

// startBoth starts two processes a second apart.
func startBoth(host, neighbor *process, neighborFirst bool) {
	order := []*process{host, neighbor}
	if neighborFirst {
		slices.Reverse(order)
	}
	for _, p := range order {
		time.Sleep(time.Second)
		p.start()
	}
}

// assertCatchUpOnStart runs p briefly, and checks that it either runs the missed tick or logs it as skipped.
func assertCatchUpOnStart(t *testing.T, p *process, runs *runLog, wantCatchUp bool) {
	t.Helper()
	logs := p.captureLogs()
	defer p.start().stop()
	time.Sleep(time.Second)

	if wantCatchUp {
		assert.NotEqual(t, runs.drain(), "", "the missed tick must run")
		assert.Equal(t, loggedSkips(logs), "")
	} else {
		assert.Equal(t, runs.drain(), "")
		assert.NotEqual(t, loggedSkips(logs), "", "the skipped tick must be logged")
	}
}
