package schedule

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var (
	oldJob     = Job{Name: "old", When: Every(time.Minute)}
	renamedJob = Job{Name: "new", FormerName: "old", When: Every(time.Minute)}
)

// Whichever scheduler is first, each tick runs once and appears in both histories.
func TestFormerNameSharesTicks(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name        string
		oldSkew     time.Duration
		wantRuns    string
		wantHistory []string
	}{
		{
			name:     "former name is first",
			oldSkew:  time.Second,
			wantRuns: "a 1m0s@59s, a 2m0s@1m59s",
			wantHistory: []string{
				"b ok (done by a under the former name old)",
				"b failed (a ran this tick under the former name old, with the outcome failed: no disk)",
			},
		},
		{
			name:        "new name is first",
			oldSkew:     -time.Second,
			wantRuns:    "b 1m0s@1m0s, b 2m0s@2m0s",
			wantHistory: []string{"b ok", "b ok"},
		},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, runs *runLog) {
			succeedsOnce := runs.track("a", oldJob, time.Second)
			work := succeedsOnce.Run
			succeedsOnce.Run = func(ctx context.Context, tick Tick) error {
				if err := work(ctx, tick); err != nil || tick.Scheduled.Minute() == 1 {
					return err
				}
				return errNoDisk
			}

			b := startProcess(t, server, "b", noSkew, runs.track("b", renamedJob, 5*time.Second))
			defer b.stop()
			time.Sleep(time.Second) // the old version starts second, as in a rollback
			a := startProcess(t, server, "a", tt.oldSkew, succeedsOnce)
			defer a.stop()
			time.Sleep(150 * time.Second)

			runs.assertNew(t, tt.wantRuns)
			assert.SliceEqual(t, history(t, b.scheduler, "new"), tt.wantHistory)
			assert.Len(t, history(t, a.scheduler, "old"), 2)
		})
	}
}

func TestFormerNameRunsEachTickOnceAcrossRestarts(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		runFor := func(uptime time.Duration, job Job) {
			p := startProcess(t, server, "a", noSkew, runs.track(job.Name, job, time.Second))
			time.Sleep(uptime)
			p.stop()
		}

		runFor(70*time.Second, oldJob)
		time.Sleep(time.Minute) // miss the tick at 2m
		runs.assertNew(t, "old 1m0s@1m0s")

		runFor(time.Minute, renamedJob)
		runs.assertNew(t, "new 2m0s@2m10s, new 3m0s@3m0s")

		runFor(time.Minute, oldJob)
		runs.assertNew(t, "old 4m0s@4m0s")

		runFor(time.Minute, renamedJob)
		runs.assertNew(t, "new 5m0s@5m0s")
	})
}

// Pausing or resuming either name affects both.
func TestFormerNameSharesPauses(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		assertNextMinute := func(want string) {
			t.Helper()
			time.Sleep(time.Minute)
			runs.assertNew(t, want)
		}
		a := startProcess(t, server, "a", -time.Second, runs.track("a", oldJob, time.Second))
		defer a.stop()
		time.Sleep(10 * time.Second)

		require.NoError(t, a.scheduler.Pause(t.Context(), "old", Pause{Reason: "audit"}))
		b := startProcess(t, server, "b", noSkew, runs.track("b", renamedJob, time.Second))
		defer b.stop()
		assertNextMinute("")
		pause := jobStatus(t, b.scheduler).Paused
		require.NotEqual(t, pause, nil)
		assert.Equal(t, pause.Reason, "audit")

		require.NoError(t, b.scheduler.Resume(t.Context(), "new"))
		assertNextMinute("b 2m0s@2m0s")

		require.NoError(t, b.scheduler.Pause(t.Context(), "new", Pause{}))
		assertNextMinute("")

		require.NoError(t, a.scheduler.Resume(t.Context(), "old"))
		assertNextMinute("b 4m0s@4m0s")

		require.NoError(t, a.scheduler.Pause(t.Context(), "old", Pause{}))
		assertNextMinute("")
	})
}

func TestFormerNameInheritsPauseAfterRollback(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		b := startProcess(t, server, "b", noSkew, runs.track("b", renamedJob, time.Second))
		defer b.stop()
		require.NoError(t, b.scheduler.Pause(t.Context(), "new", Pause{}))
		time.Sleep(10 * time.Second)

		defer startProcess(t, server, "a", noSkew, runs.track("a", oldJob, time.Second)).stop()
		time.Sleep(2 * time.Minute)

		runs.assertNew(t, "")
	})
}

func TestTriggerWaitsForRunUnderFormerName(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		defer startProcess(t, server, "a", noSkew, runs.track("a", oldJob, 20*time.Second)).stop()
		time.Sleep(61 * time.Second)
		b := startProcess(t, server, "b", noSkew, runs.track("b", renamedJob, time.Second))
		defer b.stop()
		time.Sleep(time.Second)

		requireTrigger(t, b.scheduler, "new")
		time.Sleep(30 * time.Second)

		runs.assertNew(t, "a 1m0s@1m0s, b !1m2s@1m20s")
		run := jobStatus(t, b.scheduler).Latest
		require.NotEqual(t, run, nil)
		assert.Equal(t, run.Started.Sub(run.Scheduled).Round(time.Second), 18*time.Second, "the wait counts as delay")
		assert.Equal(t, run.Ended.Sub(run.Started).Round(time.Second), time.Second)
	})
}

func TestUnusedFormerNameStoresNothing(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		b := startProcess(t, server, "b", noSkew, runs.track("b", renamedJob, time.Second))
		time.Sleep(70 * time.Second)
		b.stop()

		runs.assertNew(t, "b 1m0s@1m0s")
		assert.NotContains(t, strings.Join(server.Keys(), " "), "/old")
	})
}

func TestCheckRejectsInvalidFormerName(t *testing.T) {
	t.Parallel()
	for name, formerName := range map[string]string{"same as the name": "a", "contains a space": "b c"} {
		t.Run(name, func(t *testing.T) {
			job := Job{Name: "a", FormerName: formerName, When: Every(time.Hour), Run: doNothing}
			assert.ErrorContains(t, job.Check(), "former name")
		})
	}
}

// No scheduler has ever had the former name as its own.
func TestReservedFormerNameLinksTwoNames(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		named := func(name string) Job {
			job := Job{Name: name, FormerName: "old", ReserveFormerName: true, When: Every(time.Minute)}
			return runs.track(name, job, time.Second)
		}
		a := startProcess(t, server, "a", noSkew, named("first"))
		defer a.stop()
		b := startProcess(t, server, "b", -time.Second, named("second"))
		defer b.stop()

		time.Sleep(150 * time.Second)
		runs.assertNew(t, "first 1m0s@1m0s, first 2m0s@2m0s")

		require.NoError(t, a.scheduler.Pause(t.Context(), "first", Pause{Reason: "audit"}))
		time.Sleep(2 * time.Minute)
		runs.assertNew(t, "")
		assert.NotEqual(t, jobStatus(t, b.scheduler).Paused, nil)
	})
}

// A tick in a time zone also marks the following hours as done, until a scheduler registers other times.
func TestReservedFormerNameFollowsNewTimeZone(t *testing.T) {
	t.Parallel()
	inZone := func(runs *runLog, hoursEast int) Job {
		when := Cron("0 3 * * *", time.FixedZone(fmt.Sprint("East", hoursEast), hoursEast*3600))
		return runs.track("a", Job{Name: "new", FormerName: "old", ReserveFormerName: true, When: when}, time.Second)
	}

	for _, tt := range []struct {
		name     string
		isPaused bool
		want     string
	}{
		{name: "next tick runs", want: "a 2h0m0s@2h0m0s"},
		{name: "pause is kept", isPaused: true},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, runs *runLog) {
			sleepUntil(59 * time.Minute)
			before := startProcess(t, server, "a", noSkew, inZone(runs, 2))
			sleepUntil(61 * time.Minute)
			before.stop()
			runs.assertNew(t, "a 1h0m0s@1h0m0s")
			if tt.isPaused {
				require.NoError(t, before.scheduler.Pause(t.Context(), "new", Pause{}))
			}

			sleepUntil(119 * time.Minute)
			defer startProcess(t, server, "a", noSkew, inZone(runs, 1)).stop()
			sleepUntil(121 * time.Minute)

			runs.assertNew(t, tt.want)
		})
	}
}

// Editing a named crontab entry changes its former name, and reverting the edit brings the first one back.
func TestReservedFormerNameLearnsTicksThatRanWithoutIt(t *testing.T) {
	t.Parallel()
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		runUntil := func(end time.Duration, name, formerName string) {
			job := Job{Name: name, FormerName: formerName, ReserveFormerName: formerName != "", When: Every(10 * time.Minute)}
			p := startProcess(t, server, "a", noSkew, runs.track(name, job, time.Second))
			sleepUntil(end)
			p.stop()
		}

		runUntil(9*time.Minute, "new", "old")
		runUntil(11*time.Minute, "new", "edited")
		runUntil(12*time.Minute, "new", "old")
		runUntil(21*time.Minute, "old", "")

		runs.assertNew(t, "new 10m0s@10m0s, old 20m0s@20m0s")
	})
}
