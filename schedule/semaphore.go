package schedule

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A job with a semaphore acquires a slot before each claim. A waiting tick is therefore still pending in Redis, and any
// scheduler can run it.
//
// The lock order is the job's lock, its former name's lock, and the slot. A guarded job normally waits for the slot
// first, because holding its lock would cost renewals and polls for every waiting job. It then only tries the locks, and
// releases the slot before it waits for one.

// errSlotLost makes a leader resign. Fencing tokens identify attempts, so it can't rerun the tick in the same term.
var errSlotLost = errors.New("schedule: the run has lost its semaphore slot")

// A Semaphore limits concurrent runs across jobs, schedules and hosts. It is the lock that
// [lockkeeper.Client.Semaphore] returns for the same name and number of slots, so other programs can share the limit.
// The zero value means no limit.
type Semaphore struct {
	Name  string // 1 to 100 bytes, with no braces, whitespace or control characters
	Slots int    // 1 to lockkeeper.MaxSlots; must be the same in all of a scheduler's jobs with this Name
}

func (s Semaphore) check() error {
	switch {
	case s == Semaphore{}:
		return nil
	case s.Slots < 1 || s.Slots > lockkeeper.MaxSlots:
		return fmt.Errorf("semaphore %q with %d slots: must have 1 to %d", s.Name, s.Slots, lockkeeper.MaxSlots)
	case core.IsDerived(s.Name):
		return fmt.Errorf("semaphore %q: names that end in %s, %s or %s are reserved", s.Name, core.FenceSuffix, core.LineSuffix, core.PlacesSuffix)
	}

	return checkName("semaphore", s.Name, "{}")
}

// checkSemaphoreSizes rejects jobs that disagree on a semaphore's size, because only the largest size would hold.
func checkSemaphoreSizes(jobs []Job) error {
	sizes := make(map[string]int)
	for i := range jobs {
		s := jobs[i].Semaphore
		if size, isKnown := sizes[s.Name]; isKnown && s.Name != "" && size != s.Slots {
			return fmt.Errorf("schedule: job %q: semaphore %q with %d slots: another job gives it %d", jobs[i].Name, s.Name, s.Slots, size)
		}

		sizes[s.Name] = s.Slots
	}

	return nil
}

func (j *Job) hasSemaphore() bool { return j.Semaphore.Name != "" }

// needsSlot reports whether the runner must call awaitSlot before it claims a run.
func (r *runner) needsSlot() bool {
	return r.hasSemaphore() && (r.slot == nil || r.slot.Err() != nil)
}

// awaitSlot waits for a slot, and stores it in r.slot. It returns nil without one if the runner is woken, and isWanted
// rejects the job's state or a reload has resized the semaphore. The runner keeps its queue position when a later tick
// supersedes run, because a frequent job would otherwise starve.
func (r *runner) awaitSlot(ctx context.Context, run plannedRun, isWanted func(jobstore.State) bool) error {
	r.releaseSlot(ctx) // it may have a lost one
	defer r.awaited.Store(nil)

	waitCtx, giveUp := context.WithCancel(ctx)
	defer giveUp()

	size := r.semaphoreSize()
	semaphore := r.locks.Semaphore(r.Semaphore.Name, size, lockkeeper.WithLabel(r.slotLabel()))
	began := r.cfg.Now()
	var slot *lockkeeper.Lease
	done := make(chan error)
	go func() {
		var err error
		slot, err = semaphore.Acquire(waitCtx)
		done <- err
	}()

	for {
		queued := run
		queued.isQueued = true
		r.awaited.Store(&queued) // refresh wakes this goroutine if the plan changes
		select {
		case <-r.wake:
		case err := <-done:
			r.slot = slot
			r.skips.noteQueued(began, r.cfg.Now())
			if hasGivenUp := waitCtx.Err() != nil && ctx.Err() == nil; hasGivenUp {
				return nil
			}

			return err
		}

		st, err := r.join(ctx)
		if err != nil { // the next refresh wakes the runner again
			continue
		}

		run = r.next(st, r.cfg.Now())
		if !isWanted(st) || r.semaphoreSize() != size {
			giveUp()
		}
	}
}

// semaphoreSize returns the number of slots as of the last reload. A retry otherwise keeps its old definition, but a
// larger size would exceed the new limit, and a smaller one would block every job behind it in the wait queue.
func (r *runner) semaphoreSize() int {
	if !r.isRetired() {
		return r.Semaphore.Slots
	}

	for _, current := range r.set.Load().runners {
		if current.Semaphore.Name == r.Semaphore.Name {
			return current.Semaphore.Slots
		}
	}

	return r.Semaphore.Slots
}

// slotLabel names the job as well as the scheduler, which can hold several slots. The job's full name always fits.
func (r *runner) slotLabel() string {
	job := ":" + r.cfg.Name + "/" + r.Name
	scheduler := r.cfg.Label
	if room := core.MaxLabelBytes - len(job); len(scheduler) > room {
		scheduler = strings.ToValidUTF8(scheduler[:room], "")
	}

	return scheduler + job
}

// isDue reports whether a job in this state has a run to start.
func (r *runner) isDue(st jobstore.State) bool {
	now := r.cfg.Now()
	run := r.next(st, now)
	return run.due(now)
}

// isDueAndSettled is like isDue, but returns false while the previous run is in progress or its loss is unreported.
func (r *runner) isDueAndSettled(st jobstore.State) bool {
	return r.isDue(st) && r.unsettled(st, r.cfg.Now()).IsZero()
}

// bindSlot returns a context that is also canceled if the runner's slot is lost. Until unbind is called, the slot has
// the same TTL as the job's lock.
func (r *runner) bindSlot(leaseCtx context.Context, following time.Time) (_ context.Context, unbind func()) {
	if r.slot == nil {
		return leaseCtx, func() {}
	}

	ctx, cancel := r.slot.Bind(leaseCtx)
	if r.Leader {
		return ctx, cancel
	}

	stopLengthening := r.lengthenTTL(ctx, r.slot, following)
	return ctx, func() {
		stopLengthening()
		cancel()
	}
}

func (r *runner) releaseSlot(ctx context.Context) {
	if r.slot != nil {
		r.release(ctx, r.slot)
		r.slot = nil
	}
}

// semaphoreJobs describes the jobs that have a semaphore, for the heartbeat.
func (set *jobSet) semaphoreJobs() map[string]jobstore.SemaphoreJob {
	jobs := make(map[string]jobstore.SemaphoreJob)
	for _, r := range set.runners {
		if r.hasSemaphore() {
			jobs[r.Name] = jobstore.SemaphoreJob{Semaphore: r.Semaphore.Name, Leader: r.Leader, Jitter: r.Jitter, MinHold: r.MinHold}
		}
	}

	return jobs
}

// isWaitingForSlot reports whether only its semaphore can be delaying a job's next attempt. Redis has no record of the
// wait, so this relies on the settings that the schedulers report.
func (j *Job) isWaitingForSlot(s *JobStatus, st jobstore.State, schedulers []jobstore.SchedulerInfo) bool {
	hasForeignLock := s.Holder != nil && s.Holder.Fence == 0
	if !j.hasSemaphore() || s.Running != nil || hasForeignLock || !st.IsKnown() {
		return false
	}

	now := st.Now
	if !s.Retry.IsZero() {
		return s.Retry.Before(now)
	}

	for _, m := range schedulers {
		reported, hasJob := m.Semaphores[j.Name]
		if !hasJob || m.Unable[j.Name] != "" {
			continue
		}

		job := *j
		job.Jitter = reported.Jitter
		job.MinHold = reported.MinHold
		if run := job.next(st, now); run.due(now) {
			return true
		}
	}

	return false
}
