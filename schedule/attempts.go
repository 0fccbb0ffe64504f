package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// attempts does a claimed run, and repeats it after a failure as often as the job allows. It records the
// end of each attempt on Redis, and tells Ended the end of the last one.
func (r *runner) attempts(ctx, bound context.Context, lease *lockkeeper.Lease, w work) error {
	for n := 1; ; n++ {
		t := Tick{Job: r.Name, Scheduled: w.scheduled, Triggered: w.Kind == jobstore.Trigger, Attempt: n, Lease: lease}
		outcome, problem := r.attempt(ctx, bound, lease, &w, t)
		if outcome == Hanging {
			return errNoProgress
		}
		isUnable := outcome == Failed && !r.isAble()
		again := n <= r.Retries && !isUnable && w.stop == nil && outcome.isFailure() && !errors.As(problem, new(elsewhereError))
		err := r.finish(bound, &w, outcome, problem, again)
		if again {
			fence := w.Fence
			if err == nil {
				if again, err = r.retry(bound, lease, &w); again {
					continue
				}
			}
			w.Fence = fence
			if w.stop != nil {
				outcome, problem = afterStop(w.stop, outcome, problem)
				err = r.finish(bound, &w, Stopped, fmt.Errorf("%w before attempt %d of %d", &StopError{*w.stop}, n+1, r.Retries+1), false)
			} else {
				outcome = outcomeWithoutRetry(ctx, bound, outcome, problem, err)
				err = cmp.Or(err, r.finish(bound, &w, outcome, problem, false)) // it calls the retry off
			}
		}
		resigns := r.conclude(bound, w, t, outcome, problem)
		switch {
		case err == nil && isUnable:
			return errUnable
		case err == nil && resigns:
			return errFailedHere
		}
		return err
	}
}

// outcomeWithoutRetry returns the outcome of a failed run whose next attempt does not begin. err is that of Redis.
func outcomeWithoutRetry(ctx, bound context.Context, outcome Outcome, problem, err error) Outcome {
	switch {
	case bound.Err() != nil:
		return outcomeOf(ctx, bound, problem)
	case err != nil:
		return Lost
	}
	return outcome
}

// conclude tells Ended the outcome of a run, unless another process has told of it. After a failure, the next run is
// for another process; resigns is true if a leader has to resign for that.
func (r *runner) conclude(bound context.Context, w work, t Tick, outcome Outcome, problem error) (resigns bool) {
	if errors.As(problem, new(elsewhereError)) || w.isReported && outcome.isCutShort() {
		return false
	}
	if r.Leader && outcome.isCutShort() && (!w.isOpen || outcome == Stopped && r.isRemoved(bound)) {
		problem = notRepeatedError{problem}
	}
	r.tell(t, outcome, problem)
	if outcome == OK {
		r.failure = failure{}
	}
	if !outcome.isFailure() {
		return false
	}
	r.failure = failure{w.RunName, r.cfg.Now()}
	r.updateRoster(bound)
	return r.Leader && r.ablePeers(r.Name).exist
}

// attempt runs the job once, and logs the outcome.
func (r *runner) attempt(ctx, bound context.Context, lease *lockkeeper.Lease, w *work, t Tick) (Outcome, error) {
	log := r.cfg.Logger.With("schedule", r.cfg.Name, "job", r.Name, "scheduled", w.scheduled, "fence", w.Fence)
	log.Debug("run begins")
	began := time.Now()
	outcome, err := r.perform(ctx, bound, lease, w, t)
	if outcome == Hanging {
		log.Error("a run that was given up has returned", "took", time.Since(began), "error", err)
		return outcome, err
	}
	if w.stop != nil {
		outcome, err = afterStop(w.stop, outcome, err)
	}
	if r.Retries > 0 && (outcome != OK || t.Attempt > 1) {
		err = ofAttempt(t.Attempt, r.Retries+1, err)
	}
	log = log.With("took", time.Since(began), "outcome", outcome)
	switch {
	case err == nil:
		log.Info("run ended")
	case outcome == OK:
		log.Warn("run ended", "note", err)
	default:
		log.Warn("run ended", "error", err)
	}
	return outcome, err
}

// ofAttempt adds the number of the attempt to an error. A success after a failure gets a message too.
func ofAttempt(n, most int, err error) error {
	if err == nil {
		return fmt.Errorf("%w in %s", ErrDone, schedulerules.FormatAttempt(n, most))
	}
	return fmt.Errorf("%s: %w", schedulerules.FormatAttempt(n, most), err)
}

// retry waits for the next attempt, and claims it. The attempt has a fence of its own, so anything left
// over from the last one can't write any more. again is false if there is no next attempt: the job was
// paused, an operator has stopped the run, or bound has ended.
func (r *runner) retry(bound context.Context, lease *lockkeeper.Lease, w *work) (again bool, err error) {
	if err := r.awaitRetry(bound, w); err != nil || w.stop != nil {
		return false, nil
	}
	w.failed = w.Fence
	for failures := 0; ; failures++ {
		err := lease.RaiseFence(bound, w.failed)
		if err == nil {
			if again, err = r.claim(bound, lease, w); !again && err == nil {
				w.stop = r.readStop(bound, w)
			}
			return again, err
		}
		if jobstore.IsRefusal(err) || errors.Is(err, lockkeeper.ErrLost) {
			return false, err
		}
		if rest(bound, backoff.Delay(failures)) != nil {
			return false, nil
		}
	}
}

// awaitRetry waits until the pause before the next attempt is over, or an operator stops the run or
// triggers one. A trigger stays on Redis for a run of its own, so w notes that it has ended a pause.
func (r *runner) awaitRetry(bound context.Context, w *work) error {
	defer r.awaited.Store(nil)
	for until := time.Now().Add(r.RetryPause); ; {
		if st, err := r.join(bound); err == nil {
			if w.stop = (*Stop)(st.StopOf(w.RunName)); w.stop != nil {
				return nil
			}
			if st.Request != nil && st.Request.Name().Number != w.hurried {
				w.hurried = st.Request.Name().Number
				return nil
			}
			next := r.Job.next(st, r.cfg.Now())
			r.awaited.Store(&next) // refresh wakes this goroutine when the work changes
		}
		left := time.Until(until)
		if left <= 0 {
			return bound.Err()
		}
		if err := backoff.Sleep(bound, left, r.wake); err != nil {
			return err
		}
	}
}

// tell tells Ended the outcome of a run.
func (r *runner) tell(t Tick, outcome Outcome, err error) {
	if r.Ended != nil {
		r.Ended(t, outcome, err)
	}
}
