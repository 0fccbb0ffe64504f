package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A scheduler that acquires a job's lock and finds an unsettled run (see Job.unsettled) knows that the run is lost. The
// exception is when Redis has lost the lock, and the run's scheduler still confirms that it is alive.
//
// The standbys of a leader job are already waiting for the lock. For a guarded job, the other schedulers watch the lock
// during each run.

const (
	// reconnectTime is how long other schedulers get to restore their state to Redis after an outage.
	reconnectTime = 3 * time.Second

	// alivePoll is how often a scheduler checks on a run that is alive but has no lock.
	alivePoll = 500 * time.Millisecond

	// maxSleep is how long an idle runner goes without reading its job itself.
	maxSleep = time.Hour
)

// A liveAttempt is an attempt that this scheduler is running.
type liveAttempt struct {
	id    string
	lease *lockkeeper.Lease
}

// alive returns the confirmation that this runner's attempt is still running, if there is one. It expires before the
// lock does, so it doesn't delay the detection of a crash.
func (r *runner) alive() jobstore.Alive {
	current := r.current.Load()
	if current == nil || current.lease.Err() != nil {
		return jobstore.Alive{}
	}

	return jobstore.Alive{ID: current.id, For: time.Until(current.lease.Deadline())}
}

// watch reports the job's last run if it is lost, and returns when to check again.
func (r *runner) watch(ctx context.Context, run plannedRun) (time.Duration, error) {
	switch {
	case !run.unsettled.IsZero() && run.watchIn > 0:
		return run.watchIn, nil
	case !run.unsettled.IsZero():
		return r.watchLock(ctx, r)
	case !run.unsettledFormer.IsZero():
		return r.watchLock(ctx, r.former)
	}

	return maxSleep, nil
}

// watchLock reports an unsettled run if its lock is free, and returns when to check again. named is r or r.former.
func (r *runner) watchLock(ctx context.Context, named *runner) (time.Duration, error) {
	lock, err := r.locks.Inspect(ctx, jobstore.LockName(r.cfg.Name, named.Name))
	afterExpiry := max(lock.Left+lostRaceDelay, time.Second) // check again just after the lock would expire
	if err != nil || lock.Held {
		return afterExpiry, err
	}

	lease, err := named.lock.Try(ctx)
	if errors.Is(err, lockkeeper.ErrHeld) {
		return time.Second, nil
	}

	if err != nil {
		return 0, err
	}

	defer r.release(ctx, lease)

	leaseCtx, cancel := lease.Bind(ctx)
	defer cancel()

	if err := sleep(leaseCtx, r.reconnectLeft()); err != nil {
		return 0, err
	}

	return alivePoll, r.reportLoss(leaseCtx, named, lease)
}

// reconnectLeft returns how much of reconnectTime is left after the last outage.
func (r *runner) reconnectLeft() time.Duration {
	outage := r.store.LastOutage()
	if !outage.Began.IsZero() && outage.Ended.IsZero() {
		return reconnectTime
	}

	return max(0, time.Until(outage.Ended.Add(reconnectTime)))
}

// awaitsLateReports reports whether to let other schedulers reconnect after an outage. They may know the previous run's
// outcome, or that this tick has already run. It returns false if waiting would skip the tick.
func (r *runner) awaitsLateReports(run plannedRun) bool {
	now := r.cfg.Now()
	waitWouldDropTick := run.due(now) && !r.canDelay(run, now.Add(r.reconnectLeft()))
	if r.reconnectLeft() == 0 || waitWouldDropTick {
		return false
	}

	sinceOutage := time.Since(r.store.LastOutage().Began)
	wasDueBeforeOutage := run.Kind == jobstore.Tick && now.Sub(run.startAt) > sinceOutage+lostRaceDelay
	return wasDueBeforeOutage || run.isForgotten || !run.unsettled.IsZero()
}

// reportLoss logs an unsettled run and calls Job.Ended, unless another scheduler does. The caller must hold the lock of
// named, which is r or r.former.
func (r *runner) reportLoss(ctx context.Context, named *runner, lease *lockkeeper.Lease) error {
	found, err := named.inspect(ctx, min(r.Retries+1, historyPageSize), 0) // enough records for the attempts of one run
	lost := r.unsettled(found.State, r.cfg.Now())
	if err != nil || lost.IsZero() {
		return err
	}

	// This scheduler may have the outcome that Redis is missing.
	if end, isMissing := named.memory.missingEnd(found.State); isMissing && end.IsDone {
		_, err := r.store.Finish(ctx, named.Name, end)
		return err
	}

	if found.IsRunAlive() {
		return nil
	}

	if r.isReplaced(lost, found.State, r.cfg.Now()) && (r.isAble() || r.mayHaveStandby(ctx)) {
		return nil
	}

	// Check this before the request, or a concurrent refresh could learn of our own report.
	wasSettled := named.memory.isSettled(lost)
	if !r.isChosenToReport(ctx, named, lost) || wasSettled {
		return nil
	}

	if named.former != nil { // the run may have begun under both names
		former, _ := r.former.inspect(ctx, 1, 0) // after an error, two alerts are better than none
		if isRunByAnother(former, found.Running) {
			return nil
		}

		// The twin is the same run under the former name. It must not get a second alert from another scheduler.
		if twin, _ := former.Unfinished(); twin.RunName == lost.RunName && !r.isChosenToReport(ctx, r.former, twin) {
			return nil
		}
	}

	attempts, outcome, problem := describeLoss(found, lost)
	r.log.Error("a run was lost and will not be rerun", "scheduled", lost.Scheduled(), "error", problem)
	t := Tick{
		Job:       r.Name,
		Scheduled: lost.Scheduled(),
		Triggered: lost.Kind == jobstore.Trigger,
		Attempt:   attempts,
		Lease:     lease,
	}
	r.releaseSlot(ctx) // a blocked callback must not delay other jobs
	r.callEnded(t, outcome, notRepeatedError{problem})
	return nil
}

// isRunByAnother reports whether run was only waiting for another scheduler, which ran its tick under the former name.
func isRunByAnother(former jobstore.Snapshot, run *jobstore.Run) bool {
	twin := former.Running
	if twin == nil && len(former.Runs) > 0 {
		twin = &former.Runs[0]
	}

	return run != nil && twin != nil && twin.RunName == run.RunName && twin.Who != run.Who
}

// isChosenToReport asks Redis to elect the scheduler that reports a loss. If the request fails, this one reports it
// once: it may have been elected, in which case no other scheduler would.
func (r *runner) isChosenToReport(ctx context.Context, named *runner, lost jobstore.Attempt) bool {
	isChosen, err := r.store.ReportLoss(context.WithoutCancel(ctx), named.Name, lost, r.id)
	isNew := named.reported != lost
	named.reported = lost
	return isNew && (isChosen || err != nil)
}

// describeLoss returns how many attempts a lost run has had, and what became of the last one.
func describeLoss(found jobstore.Snapshot, lost jobstore.Attempt) (attempts int, _ Outcome, _ error) {
	for attempts < len(found.Runs) && found.Runs[attempts].RunName == lost.RunName {
		attempts++
	}

	switch {
	case found.Running != nil:
		return attempts + 1, Lost, fmt.Errorf("%s died or lost the lock during the run", found.Running.Who)
	case attempts == 0:
		return 1, Lost, errors.New("the run was cut short")
	}

	last := found.Runs[0]
	if outcome := Outcome(last.Outcome); outcome.isInterrupted() {
		return attempts, outcome, fmt.Errorf("the run was cut short on %s, and is not repeated: %s", last.Who, last.Error)
	}

	return attempts, Lost, fmt.Errorf("%s ended or lost the lock before it could repeat %s", last.Who, last.Error)
}

// isRemoved reports whether a deploy or a reload has removed a leader job, so that no scheduler is left to repeat or
// report its run.
func (r *runner) isRemoved(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()

	roster, err := r.store.Roster(ctx)
	if err != nil {
		return false
	}

	lists, err := r.store.JobLists(ctx)
	if err != nil {
		return false
	}

	own := r.set.Load()
	isInOwnSet := own.find(r.Name) != nil
	others := slices.DeleteFunc(roster.Schedulers, func(m jobstore.SchedulerInfo) bool { return m.ID == r.id })
	if len(others) == 0 { // a single scheduler is presumably restarting with the same jobs
		return !isInOwnSet
	}

	hasJob := func(m jobstore.SchedulerInfo) bool {
		return lists[m.Hash].Names[r.Name] || isInOwnSet && m.Hash == own.hash
	}
	return !slices.ContainsFunc(others, hasJob) && !r.mayHaveStandby(ctx)
}

// mayHaveStandby returns false only if the wait queue of the job's lock is known to be empty.
func (r *runner) mayHaveStandby(ctx context.Context) bool {
	queue, err := r.locks.Queue(ctx, jobstore.LockName(r.cfg.Name, r.Name), 1)
	return err != nil || len(queue.Waiters) > 0
}
