package schedule

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A guarded job has no leader. Every scheduler sleeps until the next run is due, and they then race for the job's lock.

// A lockedStep is work that needs the job's lock, such as runIfDue. It reports whether it has executed a run.
type lockedStep func(ctx, leaseCtx context.Context, lease *lockkeeper.Lease) (ran bool, err error)

// runGuarded either sleeps until a guarded job's next run, or competes for the run that is due.
func (r *runner) runGuarded(ctx context.Context) error {
	run, err := r.readPlan(ctx)
	switch {
	case err != nil:
		return err
	case run.isDormant:
		return r.idleWhileDormant(ctx, run)
	case !run.due(r.cfg.Now()):
		wait, err := r.watch(ctx, run)
		if err != nil {
			return err
		}

		return r.sleepUntilDue(ctx, run, wait)
	case r.hasSemaphore():
		return r.competeWithSlot(ctx, run)
	}

	return r.compete(ctx, r.runGuardedIfDue)
}

// competeWithSlot competes for the run of a job with a semaphore. It waits for the slot before the lock, unless the
// previous run has to be settled first.
func (r *runner) competeWithSlot(ctx context.Context, run plannedRun) error {
	switch {
	case !run.unsettledFormer.IsZero(): // settling it needs both locks, so the run gets its slot afterwards
		return r.compete(ctx, r.runGuardedIfDue)
	case !run.unsettled.IsZero(): // wait for the previous run now, and for a slot in the next call
		return r.compete(ctx, r.settleOnly)
	}

	defer r.releaseSlot(ctx)

	if err := r.awaitSlot(ctx, run, r.isDueAndSettled); err != nil {
		return err
	}

	if r.needsSlot() { // the plan changed during the wait
		return nil
	}

	return r.compete(ctx, r.runGuardedIfDue)
}

// settleOnly is a lockedStep that settles the previous run, but starts none.
func (r *runner) settleOnly(_, leaseCtx context.Context, lease *lockkeeper.Lease) (ran bool, err error) {
	_, err = r.settle(leaseCtx, lease)
	return false, err
}

// compete acquires the job's lock for a run that is due, and calls step. It backs off if no run took place here.
func (r *runner) compete(ctx context.Context, step lockedStep) error {
	lease, err := r.acquireIfDue(ctx)
	if err != nil {
		return err
	}

	if lease == nil {
		return sleep(ctx, lostRaceDelay)
	}

	leaseCtx, cancel := lease.Bind(ctx)
	ran, err := step(ctx, leaseCtx, lease)
	cancel()
	r.release(ctx, lease)
	if err != nil || ran {
		return err
	}

	return sleep(ctx, lostRaceDelay)
}

// acquireIfDue acquires the job's lock. It returns a nil lease if another scheduler has claimed the run in the
// meantime, or the catch-up deadline has passed.
func (r *runner) acquireIfDue(ctx context.Context) (*lockkeeper.Lease, error) {
	lease, err := r.lock.Try(ctx)
	r.logFailoverPause(err)
	if !errors.Is(err, lockkeeper.ErrHeld) {
		return lease, err
	}

	r.releaseSlot(ctx) // the holder may be waiting for it

	// The holder is usually running this same tick, so check before joining the wait queue.
	run, err := r.readPlan(ctx)
	if err != nil || !run.due(r.cfg.Now()) {
		return nil, err
	}

	if run.Kind == jobstore.Tick && r.startDeadline() > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, run.startAt.Add(r.startDeadline()).Sub(r.cfg.Now()))
		defer cancel()
	}

	stopWatching := r.watchAble(ctx)
	defer stopWatching()

	lease, err = r.lock.Acquire(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, nil // the tick is dropped
	}

	return lease, err
}

// logFailoverPause logs once per failover pause that the job is delayed. err is the result of Try.
func (r *runner) logFailoverPause(err error) {
	var held *lockkeeper.HeldError
	isPaused := errors.As(err, &held) && held.Paused
	if isPaused && !r.inFailoverPause {
		r.log.Info("a job is waiting for the failover pause to end", "left", held.Left)
	}

	r.inFailoverPause = isPaused
}
