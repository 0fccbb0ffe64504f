package schedule

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Despite random faults, retries and a rename, the limit holds, no tick is lost while it waits, and nothing deadlocks.
func TestFleetWithSemaphore(t *testing.T) {
	t.Parallel()
	ticks := 30
	if testing.Short() {
		ticks = 5
	}

	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		f := &semaphoreFleet{fleet: newFleet(t, server), holders: make(map[int]*process), started: make(map[jobTick]int)}
		f.jobsOf = f.jobs

		f.run(time.Duration(ticks+1) * semaphoreFleetInterval)
		f.checkTicks(ticks)

		f.assertNoViolations()
		assert.Equal(t, len(f.holders), semaphoreFleetSlots, "every slot must be used, and no others")
	})
}

const (
	semaphoreFleetInterval = 4 * time.Minute // long enough to empty the wait queue, so only a deadlock supersedes a tick
	semaphoreFleetJobs     = 8
	semaphoreFleetSlots    = 2
)

// A semaphoreFleet is a fleet whose jobs are all due at the same time, and share a semaphore.
type semaphoreFleet struct {
	*fleet
	holders map[int]*process // by slot number; nil if the slot is free
	started map[jobTick]int  // counts first attempts
}

type jobTick struct {
	job  string // the original name
	tick int64
}

// jobs returns a process's jobs. Half of the processes have renamed a guarded job and a leader job.
func (f *semaphoreFleet) jobs(p *process) (jobs []Job) {
	hasRenamed := f.randomInt(2) == 0
	for i := range semaphoreFleetJobs {
		name := fmt.Sprint("job", i)
		job := Job{
			Name: name, When: Every(semaphoreFleetInterval), Leader: i%4 == 0, Retries: 1, RetryPause: 3 * time.Second,
			Semaphore: Semaphore{Name: "exports", Slots: semaphoreFleetSlots},
			Run:       func(ctx context.Context, tick Tick) error { return f.useSlot(ctx, p, name, tick) },
		}
		if hasRenamed && i < 2 {
			job.Name = "renamed-" + name
			job.FormerName = name
		}
		jobs = append(jobs, job)
	}
	return jobs
}

// useSlot is the Run of all jobs. It takes a random time, and fails a quarter of its attempts.
func (f *semaphoreFleet) useSlot(ctx context.Context, p *process, job string, tick Tick) error {
	slot := tick.Slot.Slot()
	f.mu.Lock()
	if p.dead.Load() {
		f.mu.Unlock()
		return errDead
	}
	if other := f.holders[slot]; other != nil && !other.dead.Load() {
		f.reportf("slot %d: got concurrent runs on %s and %s, want one at a time", slot, other.name, p.name)
	}
	f.holders[slot] = p
	if tick.Attempt == 1 {
		f.started[jobTick{job, tick.Scheduled.UnixMilli()}]++
	}
	f.mu.Unlock()

	err := sleep(ctx, f.randomDuration(2*fleetMaxRunTime))

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.holders[slot] == p {
		f.holders[slot] = nil
	}
	if err == nil && f.rng.IntN(4) == 0 {
		return errNoDisk
	}
	return err
}

// checkTicks checks that each tick has started, unless a crash or a partition interrupted its claim.
func (f *semaphoreFleet) checkTicks(ticks int) {
	reader := newProcess(f.t, f.server, "reader", noSkew)
	defer reader.closeClient()

	lostClaims := 0
	for i, job := range f.jobs(reader) {
		name := fmt.Sprint("job", i)
		var history []Run
		for _, alias := range []string{name, "renamed-" + name} {
			observer, err := NewObserver(reader.locks, testSchedule, alias)
			require.NoError(f.t, err)
			runs, err := observer.History(f.t.Context(), alias, MaxRuns)
			require.NoError(f.t, err)
			history = append(history, runs...)
		}

		for n := 1; n <= ticks; n++ {
			tick := clockStart.Add(time.Duration(n) * semaphoreFleetInterval)
			wasLost := slices.ContainsFunc(history, func(run Run) bool { return run.Scheduled.Equal(tick) && run.Outcome == Lost })
			switch starts := f.started[jobTick{name, tick.UnixMilli()}]; {
			case starts == 1, starts > 1 && job.Leader:
			case starts == 0 && wasLost && !job.Leader:
				lostClaims++
			default:
				f.reportf("%s, tick %d: got %d starts, want 1", name, n, starts)
			}
		}
	}
	assert.LessOrEqual(f.t, lostClaims, 2)
}
