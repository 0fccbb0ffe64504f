package schedule

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The host of the job "report" is down across a tick, while another host keeps running.
func TestRestartNextToOtherJobs(t *testing.T) {
	t.Parallel()
	const interval = 2 * time.Minute
	common := Job{Name: "common", When: Every(time.Hour)}
	frequent := Job{Name: "frequent", When: Every(ten)}
	sameTimes := Job{Name: "edited", When: Every(interval)}
	for _, tt := range []struct {
		name          string
		neighbor      Job
		startsFirst   bool // the neighbor does
		ticksTogether int
		crashes       bool
		hasInterim    bool // a third version runs across the tick, and stops long before the restart
		wantCatchUp   bool
	}{
		{name: "unrelated job", neighbor: frequent, wantCatchUp: true},
		{name: "unrelated job and a crash", neighbor: frequent, crashes: true, wantCatchUp: true},
		{name: "unrelated job and a rollback", neighbor: frequent, hasInterim: true},
		{name: "job added on one host", neighbor: common, startsFirst: true, wantCatchUp: true},
		{name: "overlapping deploy removes the job", neighbor: common},
		{name: "overlapping deploy edits the command", neighbor: sameTimes},
		{name: "overlapping deploy edits the time", neighbor: Job{Name: "edited", When: Every(interval + time.Second)}},
		{name: "canary is deployed again", neighbor: sameTimes, startsFirst: true},
		{name: "long-standing job with the same times", neighbor: sameTimes, ticksTogether: 2, wantCatchUp: true},
	} {
		forBothKinds(t, tt.name, func(t *testing.T, server *fakeServer, l *logbook, isLeader bool) {
			ignored := newLogbook()
			jobs := []Job{l.job("a", Job{Name: "report", When: Every(interval), Leader: isLeader}, 0), ignored.job("a", common, 0)}
			host := newProcess(t, server, "a", 0, jobs...)
			neighbor := newProcess(t, server, "b", 0, ignored.job("b", tt.neighbor, 0))
			order := []*process{host, neighbor}
			if tt.startsFirst {
				order = []*process{neighbor, host}
			}
			for _, p := range order {
				time.Sleep(time.Second)
				p.start()
			}
			defer neighbor.stop()
			time.Sleep(time.Duration(tt.ticksTogether)*interval + 110*time.Second)
			if tt.crashes {
				host.kill()
				defer host.bury()
			} else {
				host.stop()
			}
			l.take()
			if tt.hasInterim {
				interim := startProcess(t, server, "a", 0, ignored.job("a", sameTimes, 0))
				time.Sleep(ten)
				interim.stop()
			}
			time.Sleep(time.Minute)

			var log aLog
			restarted := newProcess(t, server, "a", 0, jobs...)
			restarted.s.cfg.Logger = log.logger()
			defer restarted.start().stop()
			time.Sleep(time.Second)
			runs, skips := l.take(), skipsIn(&log)
			if (runs != "") != tt.wantCatchUp || (skips == "") != tt.wantCatchUp {
				t.Errorf("got runs %q and skips %q, want catch-up: %t", runs, skips, tt.wantCatchUp)
			}
		})
	}
}

// A host whose only cron job is due at 01:05 is down across that tick. Another host has only a far more frequent one.
func TestRestartNextToFrequentCronJob(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name        string
		startsFirst bool // the neighbor does
		overlap     time.Duration
		wantCatchUp bool
	}{
		{name: "overlapping deploy is rolled back", overlap: 3 * time.Minute},
		{name: "neighbor predates the job", startsFirst: true, overlap: time.Minute, wantCatchUp: true},
		{name: "long-standing neighbor", overlap: 61 * time.Minute, wantCatchUp: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
				time.Sleep(64*time.Minute - tt.overlap)
				daily := l.job("a", Job{Name: "report", When: Cron("5 1 * * *", time.UTC)}, 0)
				host := newProcess(t, server, "a", 0, daily)
				neighbor := newProcess(t, server, "b", 0, newLogbook().job("b", Job{Name: "edited", When: Cron("*/5 * * * *", time.UTC)}, 0))
				order := []*process{host, neighbor}
				if tt.startsFirst {
					order = []*process{neighbor, host}
				}
				for _, p := range order {
					time.Sleep(time.Second)
					p.start()
				}
				defer neighbor.stop()
				time.Sleep(tt.overlap)
				host.stop()
				time.Sleep(2 * time.Minute)

				var log aLog
				restarted := newProcess(t, server, "a", 0, daily)
				restarted.s.cfg.Logger = log.logger()
				defer restarted.start().stop()
				time.Sleep(time.Second)
				runs, skips := l.take(), skipsIn(&log)
				if (runs != "") != tt.wantCatchUp || (skips == "") != tt.wantCatchUp {
					t.Errorf("got runs %q and skips %q, want catch-up: %t", runs, skips, tt.wantCatchUp)
				}
			})
		})
	}
}

// A scheduler that reloads its jobs hasn't restarted, even if another host was the last to have the job.
func TestRollbackByReloadIsNotARestart(t *testing.T) {
	t.Parallel()
	forBothKinds(t, "slow deploy", func(t *testing.T, server *fakeServer, l *logbook, isLeader bool) {
		original := l.job("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, 0)
		edited := l.job("a", Job{Name: "edited", When: Every(time.Minute), Leader: isLeader}, 0)
		updated := startProcess(t, server, "a", 0, edited)
		defer updated.stop()
		stale := startProcess(t, server, "b", 0, original)
		time.Sleep(150 * time.Second)
		stale.stop()
		time.Sleep(time.Minute)
		l.take()

		require.NoError(t, updated.s.Reload(original))
		time.Sleep(time.Second)
		if got := l.take(); got != "" {
			t.Errorf("got runs %q after the rollback, want none", got)
		}
	})
}
