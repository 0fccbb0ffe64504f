package schedule

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// Schedulers publish the results of Job.Able in their heartbeats. A host that can't run a job gives up its retries for
// a trigger that a peer can run, so the peers keep their results current while a trigger is pending.

const (
	// ablePoll is how often a scheduler that is waiting for a job's lock calls Able while a trigger is pending.
	ablePoll = 500 * time.Millisecond

	// ableReportTime is how long peers get to publish the result, once they have been notified of the trigger.
	ableReportTime = 2 * time.Second
)

// isAble reports whether this scheduler can run the job, and logs when that changes.
func (r *runner) isAble() bool {
	if r.Able == nil {
		return true
	}

	why := ""
	if err := usableError("Able", r.Able()); err != nil {
		why = err.Error()
	}

	before := r.unable.Swap(&why)
	if before == nil && why == "" || before != nil && *before == why {
		return why == ""
	}

	if why == "" {
		r.log.Info("this host can now run a job")
	} else {
		r.log.Warn("this host can't run a job and leaves it to others", "error", why)
	}

	nudge(r.heartbeatNow) // report it to the other schedulers
	return why == ""
}

// recheckAble repeats a failed Able check while this scheduler holds or awaits the job's lock, so that a recovered
// host stops failing health checks. It returns wait, shortened to the poll interval if it still fails.
func (r *runner) recheckAble(wait time.Duration) time.Duration {
	if why := r.unable.Load(); why == nil || *why == "" || r.isAble() {
		return wait
	}

	return min(wait, pollInterval)
}

// watchAble keeps the result of Able current while the runner is blocked in the wait queue of the job's lock. The
// runner stays in the queue even if the check fails, so that some scheduler attempts the run and raises an alert.
func (r *runner) watchAble(ctx context.Context) (stop func()) {
	if r.Able == nil {
		return func() {}
	}

	return goUntilStopped(ctx, func(ctx context.Context) {
		for ctx.Err() == nil {
			wait := ablePoll
			if r.hasTrigger.Load() {
				r.isAble()
			} else {
				wait = r.recheckAble(maxSleep)
			}

			_ = backoff.Sleep(ctx, wait, r.triggerSeen) // the loop checks ctx
		}
	})
}

// triggerNeedsPeer reports whether a trigger is pending that another scheduler can run, but this one can't. It waits
// for the peers to repeat their checks, because a deploy may have removed the program from all hosts.
func (r *runner) triggerNeedsPeer(ctx context.Context) bool {
	r.updateRoster(ctx)
	if !r.ablePeers(r.Name).exist {
		return false
	}

	wait := ableReportTime
	if !r.isListening.Load() { // the peers presumably rely on polling too
		wait += pollInterval
	}

	if sleep(ctx, wait) != nil {
		return false
	}

	r.updateRoster(ctx)
	st, err := r.join(ctx)
	return err == nil && st.Request != nil && r.ablePeers(r.Name).exist && !r.isAble()
}
