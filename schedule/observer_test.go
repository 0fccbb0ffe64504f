package schedule

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// yearly is a custom When, whose ticks an observer can't compute.
type yearly struct{}

func (yearly) Next(after time.Time) time.Time { return after.AddDate(1, 0, 0) }
func (yearly) String() string                 { return "once a year" }

// An observer knows only the names of the jobs.
func TestObserverSeesSameStatusAsScheduler(t *testing.T) {
	testcost.Long(t, "the comparison of an observer with a scheduler")
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		const interval = 10 * time.Second
		var isFixed atomic.Bool
		failUntilFixed := func(context.Context, Tick) error {
			if isFixed.Load() {
				return nil
			}
			return errNoDisk
		}
		a := startProcess(t, server, "a", noSkew,
			Job{Name: "quick", When: Every(interval), Run: doNothing},
			runs.track("a", Job{Name: "slow", When: Every(interval)}, 25*time.Second),
			Job{Name: "held", When: Every(time.Second), MinHold: 30 * time.Second, Run: doNothing},
			Job{Name: "zoned", When: Cron("* * * * *", loadZone(t, "Europe/Berlin")), Run: doNothing},
			Job{Name: "leader", When: Every(interval), Leader: true, Run: doNothing},
			Job{Name: "custom", When: yearly{}, Run: doNothing},
			Job{Name: "broken", When: Every(interval), Run: failUntilFixed})
		time.Sleep(1050 * time.Millisecond) // so that no sample coincides with a tick
		observer, err := NewObserver(a.locks, testSchedule, "quick", "slow", "held", "zoned", "leader", "custom", "broken")
		require.NoError(t, err)

		overran := make(map[string]bool)
		lateJobs := func() (names []string) {
			for _, job := range compareStatus(t, observer, a.scheduler) {
				if job.Overruns {
					overran[job.Name] = true
				}
				if job.Late() {
					names = append(names, job.Name)
				}
			}
			return names
		}

		for range 200 { // sample all phases of the interval
			time.Sleep(1700 * time.Millisecond)
			if late := lateJobs(); len(late) > 0 {
				require.SliceEqual(t, late, []string{"broken"}, time.Since(clockStart))
				require.GreaterOrEqual(t, time.Since(clockStart), 2*interval, "no job is late before its second tick")
			}
		}
		assert.SliceEqual(t, slices.Sorted(maps.Keys(overran)), []string{"slow"})

		isFixed.Store(true)
		time.Sleep(interval)
		assert.Len(t, lateJobs(), 0, "after a success")

		assert.NoError(t, observer.Pause(t.Context(), "quick", Pause{Reason: "a test"}))
		time.Sleep(time.Hour)
		assert.Len(t, lateJobs(), 0, "during a pause")

		assert.NoError(t, observer.Resume(t.Context(), "quick"))
		time.Sleep(time.Second)
		assert.Len(t, lateJobs(), 0, "after a pause")

		a.stop()
		time.Sleep(time.Minute)
		status := requireStatus(t, observer)
		assert.True(t, status.Jobs[0].Late(), "a job without a scheduler becomes late")
		assert.Equal(t, status.Time.Sub(status.Jobs[0].Seen).Round(interval), time.Minute)

		assert.ErrorIs(t, observer.Run(t.Context()), errObserver)
		_, err = NewObserver(observer.locks, testSchedule, "a{b")
		require.Error(t, err)
		assert.NotContains(t, err.Error(), "When", "an observer validates only the names")
	})
}

// compareStatus checks that an observer agrees with the only scheduler, and returns the observer's view of the jobs.
func compareStatus(t *testing.T, observer, scheduler *Scheduler) []JobStatus {
	actual := requireStatus(t, scheduler)
	observed := requireStatus(t, observer)
	require.False(t, observed.Differs, "an observer must not count as another version")
	require.Len(t, observed.Members, 1)

	for i, want := range actual.Jobs {
		got := observed.Jobs[i]
		assert.Equal(t, got.When, want.When, want.Name)
		assert.Equal(t, got.Late(), want.Late(), want.Name)
		if want.Name != "custom" {
			assert.Equal(t, got.Next, want.Next, want.Name)
			assert.Equal(t, got.Due, want.Due, want.Name)
			assert.Equal(t, got.Overruns, want.Overruns, want.Name)
		}
	}
	return observed.Jobs
}

func TestObserverSeesJobSource(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		jobAt := func(source string) Job {
			return Job{Name: "report", When: Every(time.Hour), Source: source, Run: doNothing}
		}
		first := startProcess(t, server, "b", noSkew, jobAt("crontab:1"))
		defer first.stop()
		observer := newReportObserver(t, server)
		assertSource := func(want, step string) {
			t.Helper()
			time.Sleep(time.Second)
			status := requireStatus(t, observer)
			assert.Equal(t, status.Jobs[0].Source, want, step)
			assert.False(t, status.Differs, "Source is not a setting", step)
		}
		assertSource("crontab:1", "one scheduler")

		require.NoError(t, first.scheduler.Reload(jobAt("crontab:2")))
		assertSource("crontab:2", "a reload moves the line")

		defer startProcess(t, server, "c", noSkew, jobAt("")).stop()
		assertSource("crontab:2", "a scheduler reports no sources")

		defer startProcess(t, server, "a", noSkew, jobAt("crontab:3")).stop()
		assertSource("crontab:3", "a deploy moves the line")
	})
}

func TestObserverExpectsNoRunsOfRemovedJob(t *testing.T) {
	other := Job{Name: "other", When: Every(time.Hour), Run: doNothing}
	blocked := Job{Name: "report", When: Every(time.Minute), Run: doNothing, Able: func() error { return errNoDisk }}

	for _, tt := range []struct {
		name       string
		schedulers []Job // each has one job
		wantLate   bool
	}{
		{name: "removed", schedulers: []Job{other}},
		{name: "one scheduler still has it", schedulers: []Job{blocked, other}, wantLate: true},
		{name: "no scheduler", wantLate: true},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog) {
			old := startProcess(t, server, "old", noSkew, Job{Name: "report", When: Every(time.Minute), Run: doNothing})
			sleepUntil(61 * time.Second)
			old.stop()
			for _, job := range tt.schedulers {
				defer startProcess(t, server, job.Name, noSkew, job).stop()
			}

			time.Sleep(3 * time.Minute)

			assert.Equal(t, jobStatus(t, newReportObserver(t, server)).Late(), tt.wantLate)
		})
	}
}

func TestObserverCallsOnlySchedulersLeaders(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
		p := startProcess(t, server, "a", noSkew, Job{Name: "report", When: Every(time.Hour), Leader: isLeader, Run: doNothing})
		defer p.stop()
		time.Sleep(time.Second)
		observer := newReportObserver(t, server)
		if !isLeader { // like lockkeeper run
			lease, err := observer.locks.Mutex(LockName(testSchedule, "report")).Try(t.Context())
			require.NoError(t, err)
			defer func() { assert.NoError(t, lease.Release(context.Background())) }()
		}

		status := jobStatus(t, observer)

		assert.NotEqual(t, status.Holder, nil)
		assert.Equal(t, status.Leader, isLeader)
	})
}
