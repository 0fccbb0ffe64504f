package schedule

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"time"
)

// This file calls Job.Run for one attempt, and enforces its time limits and stop requests. ctx is canceled on shutdown,
// and leaseCtx is also canceled when the lock is lost.

// stopPoll is how often a scheduler polls for stop requests during shutdown, when it is no longer subscribed.
const stopPoll = time.Second

var (
	errTimeout    = errors.New("schedule: the timeout of the run has passed")
	errMaxHold    = errors.New("schedule: the run has had the job for as long as it may")
	errNoProgress = errors.New("schedule: the run does not return")
	errGoexit     = errors.New("schedule: Run has ended its goroutine")
)

// perform runs the job, and returns the outcome once Run has returned.
func (e *execution) perform(ctx, leaseCtx context.Context, t Tick) (Outcome, error) {
	leaseCtx, unbind := e.bindSlot(leaseCtx, e.plan.following)
	defer unbind()

	// A lease may have ended since the claim; Err checks its clock.
	startsDespiteShutdown := ctx.Err() != nil && e.startsDuringShutdown() && e.lease.Err() == nil && !e.needsSlot()
	if leaseCtx.Err() != nil && !startsDespiteShutdown {
		err := context.Cause(leaseCtx)
		return outcomeOf(ctx, leaseCtx, err), err
	}

	limited, cancel := e.withTimeLimit(leaseCtx)
	defer cancel()

	runCtx, cancelRun := context.WithCancelCause(limited)
	defer cancelRun(nil)

	output := &outputBuffer{uploader: &e.uploader, job: e.Name, run: e.runID}
	stopped := make(chan struct{})
	t.Output = output
	t.Stopped = stopped
	t.Slot = e.slot
	if e.DiscardOutput {
		t.Output = io.Discard
	}

	e.current.Store(&liveAttempt{id: e.runID, lease: e.lease})
	defer e.current.Store(nil)

	done := make(chan error, 1)
	go e.runner.call(runCtx, t, done)
	hasReturned, err := e.awaitReturn(ctx, done, func() {
		close(stopped)
		cancelRun(&StopError{*e.stop})
	})
	outcome := outcomeOf(ctx, runCtx, err) // decide now: a timeout could expire while the output is uploaded
	output.close()
	e.output = output
	e.absence = e.absenceOf(output)
	if !hasReturned {
		e.abandon(ctx, leaseCtx, t)
		return Hanging, <-done // wait, so that this scheduler never runs the job concurrently
	}

	return outcome, err
}

// awaitReturn waits for Run's result on done, for at most MaxHold. If an operator stops the run in the meantime, it
// sets e.stop and calls onStop.
func (e *execution) awaitReturn(ctx context.Context, done <-chan error, onStop func()) (hasReturned bool, err error) {
	var deadline, poll <-chan time.Time // a nil channel blocks forever
	if maxHold := e.maxHold(); maxHold > 0 {
		deadline = time.After(maxHold)
	}

	for shutdown := ctx.Done(); ; {
		select {
		case err := <-done:
			return true, err
		case <-deadline:
			if len(done) == 0 { // Run may have returned during readStop
				return false, nil
			}

			continue
		case <-shutdown:
			shutdown = nil
			poll = time.Tick(stopPoll)
			continue
		case <-e.wake:
		case <-poll:
		}

		if e.stop == nil {
			e.stop = e.readStop(context.WithoutCancel(ctx))
			if e.stop != nil {
				onStop()
			}
		}
	}
}

// readStop returns an operator's request to stop the run, if any. It ignores errors, because the next refresh wakes the
// runner again.
func (e *execution) readStop(ctx context.Context) *Stop {
	st, err := e.join(ctx)
	if err != nil {
		return nil
	}

	if st.StopOf(e.plan.RunName) == nil && e.former != nil { // operators see the run under its former name too
		if found, err := e.former.inspect(ctx, 1, 0); err == nil {
			st = found.State
		}
	}

	return (*Stop)(st.StopOf(e.plan.RunName))
}

// abandon records that Run is hung, and releases the job to other schedulers.
func (e *execution) abandon(ctx, leaseCtx context.Context, t Tick) {
	if err := e.finish(leaseCtx, Hanging, errNoProgress, noRetry); err != nil {
		e.warn("failed to record a run's result", err)
	}

	e.warn("a run is hung; giving up the job", errNoProgress)
	if err := e.lease.Release(ctx); err != nil {
		e.warn("lock not released; it will expire after its TTL", err)
	}

	e.releaseSlot(ctx)
	if e.formerLease != nil {
		e.release(ctx, e.formerLease)
	}

	e.callEnded(t, Hanging, errNoProgress)
}

// withTimeLimit returns a run's context. It expires at Timeout, or shortly before MaxHold so that Run can return before
// it is considered hung.
func (j *Job) withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := j.Timeout
	why := errTimeout
	if maxHold := j.maxHold(); maxHold > 0 {
		end := maxHold - min(maxHold/10, time.Second)
		if limit == 0 || end < limit {
			limit = end
			why = errMaxHold
		}
	}

	if limit == 0 {
		return context.WithCancel(ctx)
	}

	return context.WithTimeoutCause(ctx, limit, why)
}

// call calls Job.Run, and converts a panic to an error. Otherwise, the panic would take down the other jobs, and then
// each scheduler that reruns the tick.
func (r *runner) call(ctx context.Context, t Tick, done chan<- error) {
	err := errGoexit // stays if Run calls runtime.Goexit
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
			r.log.Error("a job has panicked", "panic", p, "stack", string(debug.Stack()))
		}

		done <- err
	}()

	err = usableError("Run", r.Run(ctx, t))
}

// usableError returns the error that a job's function has returned, or a description of it if its methods panic. That
// is typical of a nil pointer, which is a non-nil error.
func usableError(function string, err error) (usable error) {
	if err == nil {
		return nil
	}

	defer func() {
		if p := recover(); p != nil {
			usable = fmt.Errorf("%s returned an error of type %T that panics (%v); "+
				"if it is or wraps a nil pointer, return a literal nil instead", function, err, p)
		}
	}()

	_ = err.Error()
	_ = errors.Is(err, errGoexit) // matches nothing, so it visits every wrapped error
	return err
}

// outcomeOf returns the outcome of a run that returned err.
func outcomeOf(ctx, runCtx context.Context, err error) Outcome {
	cause := context.Cause(runCtx)
	switch {
	case err == nil, errors.Is(err, ErrDone):
		return OK
	case cause == nil:
		return Failed
	case errors.Is(cause, errTimeout), errors.Is(cause, errMaxHold):
		return TimedOut
	case ctx.Err() != nil:
		return Stopped
	}

	return Lost
}
