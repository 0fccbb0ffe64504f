package schedule

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A one-off job raises an alert if Redis has recorded its tick as missed. That happens only to a pending tick, so a job
// that was added late, or whose tick a pause has skipped, raises none.
//
// The alert is recorded by marking the millisecond after the tick as missed. Schedulers, including those of release
// 0.12, carry that value through data loss and renames.

var errMissed = errors.New("the job has missed its time, and Redis has no record of a run; trigger it if it never ran")

// A missState says whether a one-off job needs an alert.
type missState int

const (
	missNone        missState = iota // the job has run, can still run, or needs no further alert
	missUnconfirmed                  // the tick is too late for this scheduler, but Redis doesn't confirm that yet
	missConfirmed
)

// missOf returns the missState of a job with this plan, given its state under its current and former names.
func (j *Job) missOf(run plannedRun, st, former jobstore.State) missState {
	o, isOneOff := j.When.(oneOff)
	if !isOneOff || !run.isDormant || st.Paused != nil || o.hasRun(st) || o.hasRun(former) {
		return missNone
	}

	isRecorded := st.LastMissed == o.at
	isPending := run.missed.after.Before(o.time())
	isRecovering := st.Now.Sub(st.Restored.Time()).Abs() < recoveryWindow
	switch {
	case isRecorded && !isRecovering:
		return missConfirmed
	case isRecorded, isPending:
		return missUnconfirmed
	}

	return missNone
}

// idleWhileDormant sleeps until a dormant job may have changed, and raises its alert if it needs one.
func (r *runner) idleWhileDormant(ctx context.Context, run plannedRun) error {
	if run.miss == missNone {
		return r.sleepUntilDue(ctx, run, maxSleep)
	}

	if err := r.checkMissed(ctx, run); err != nil {
		return err
	}

	return r.sleepUntilDue(ctx, run, pollInterval)
}

// checkMissed raises the alert for a tick that has looked missed for a poll interval. If Redis was restored from an
// older snapshot, that gives a scheduler that remembers the run time to repair it. Call it until the state is missNone.
func (r *runner) checkMissed(ctx context.Context, run plannedRun) error {
	if run.miss == missNone {
		return nil
	}

	if r.missNoticed.IsZero() {
		r.missNoticed = time.Now()
	}

	if run.miss != missConfirmed || time.Since(r.missNoticed) < pollInterval {
		return nil
	}

	err := r.lock.TryDo(ctx, func(leaseCtx context.Context, lease *lockkeeper.Lease) error {
		if r.former == nil {
			return r.reportMissed(leaseCtx, lease)
		}

		return r.former.lock.TryDo(leaseCtx, func(leaseCtx context.Context, _ *lockkeeper.Lease) error {
			return r.reportMissed(leaseCtx, lease)
		})
	})
	if errors.Is(err, lockkeeper.ErrSkipped) {
		return nil
	}

	return err
}

// reportMissed calls Job.Ended, unless another scheduler has. The caller must hold the locks of the job's names.
func (r *runner) reportMissed(leaseCtx context.Context, lease *lockkeeper.Lease) error {
	run, err := r.readPlan(leaseCtx)
	if err != nil || run.miss != missConfirmed {
		return err
	}

	o := r.When.(oneOff)
	reported := o.at + 1
	r.memory.learnMissed(reported) // if a request below fails, the next poll stores it

	ctx := context.WithoutCancel(leaseCtx)
	err = r.storeMissed(ctx, reported)
	if r.former != nil {
		err = errors.Join(err, r.former.storeMissed(ctx, reported))
	}

	r.log.Error("a one-off job has missed its time", "scheduled", o.time())
	r.callEnded(Tick{Job: r.Name, Scheduled: o.time(), Lease: lease}, Lost, notRepeatedError{errMissed})
	return err
}

// storeMissed records a missed tick under this runner's name, if Redis knows that name.
func (r *runner) storeMissed(ctx context.Context, tick jobstore.Millis) error {
	found, err := r.inspect(ctx, 1, 0)
	if err != nil {
		return err
	}

	_, err = r.store.RecordMissed(ctx, r.Name, tick, found.State)
	return err
}
