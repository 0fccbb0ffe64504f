package schedule

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// resignAfter is the number of consecutive errors after which a leader resigns, so that a standby can try.
const resignAfter = 3

// campaign waits to be elected, and runs the job for as long as this scheduler is its leader.
func (r *runner) campaign(ctx context.Context) error {
	if !r.joined.Load() || r.isOneOff() { // register first, so that ticks without a leader count as missed
		run, err := r.readPlan(ctx)
		if err != nil {
			return err
		}

		if run.isDormant {
			return r.idleWhileDormant(ctx, run)
		}
	}

	stopWatching := r.watchAble(ctx)
	defer func() { stopWatching() }()

	return r.election.Run(ctx, func(leaseCtx context.Context, lease *lockkeeper.Lease) error {
		stopWatching()
		defer func() { stopWatching = r.watchAble(ctx) }() // after a lost term, Run stands by again

		r.log.Info("leads a job", "fence", lease.Fence())
		if r.former != nil {
			return r.leadUnderBothNames(ctx, leaseCtx, lease)
		}

		return r.lead(ctx, leaseCtx, lease)
	})
}

// lead runs the job's ticks until the term ends or the leader must resign.
func (r *runner) lead(ctx, leaseCtx context.Context, lease *lockkeeper.Lease) error {
	failures := 0
	for leaseCtx.Err() == nil {
		_, err := r.runIfDue(ctx, leaseCtx, lease)
		switch {
		case r.isRetired():
			return errRetired
		case errors.Is(err, errDormant):
			return nil
		case err == nil:
			failures = 0
			continue
		}

		failures++
		isLeading := leaseCtx.Err() == nil
		if isLeading && (endsTerm(err) || failures >= resignAfter) {
			return fmt.Errorf("resigned as the leader: %w", err)
		}

		_ = sleep(leaseCtx, backoff.Delay(failures)) // the loop checks leaseCtx
	}

	return context.Cause(leaseCtx)
}

// endsTerm reports whether a leader must resign the first time that it gets this error.
func endsTerm(err error) bool {
	return errors.Is(err, errNoProgress) || errors.Is(err, errUnrecorded) || errors.Is(err, errUnable) ||
		errors.Is(err, errFailedHere) || errors.Is(err, errSlotLost)
}
