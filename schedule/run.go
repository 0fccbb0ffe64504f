package schedule

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A Run is one run of a job, in progress or in the history. All times but Scheduled are the server's.
type Run struct {
	Job       string           `json:"job"`
	ID        string           `json:"id"`        // unique among the job's runs and their attempts
	Scheduled time.Time        `json:"scheduled"` // the tick, or the time of the trigger
	Triggered bool             `json:"triggered,omitempty"`
	Started   time.Time        `json:"started"`
	Ended     time.Time        `json:"ended,omitzero"` // zero while it runs; if its process died, when the next claim found that out
	Who       string           `json:"who"`            // the label of its process
	Fence     lockkeeper.Fence `json:"fence,string"`
	Outcome   Outcome          `json:"outcome,omitempty"` // "" while it runs
	Error     string           `json:"error,omitempty"`   // at most about 1000 bytes of it
}

// IsEndKnown reports whether Ended is when the run has ended. It is false for a run in progress, and for a lost
// run whose process never reported its end. The history has no error for such a run, except a request to stop it.
func (r *Run) IsEndKnown() bool {
	isUnreported := r.Outcome == Lost && (r.Error == "" || isStopNote(r.Error))
	return !r.Ended.IsZero() && !isUnreported
}

// runOf returns a stored run of a job as callers see it, and nil for nil.
func runOf(job string, r *jobstore.Run) *Run {
	if r == nil {
		return nil
	}
	return &Run{
		Job:       job,
		ID:        r.ID,
		Scheduled: r.Scheduled(),
		Triggered: r.Kind == jobstore.Trigger,
		Started:   r.Started,
		Ended:     r.Ended,
		Who:       r.Who,
		Fence:     r.Fence,
		Outcome:   Outcome(r.Outcome),
		Error:     r.Error,
	}
}

// Outcome is how a run has ended.
type Outcome string

// The outcomes of runs.
const (
	OK       Outcome = "ok"      // Run returned nil
	Failed   Outcome = "failed"  // it returned an error, or panicked
	TimedOut Outcome = "timeout" // Timeout or MaxHold ended it
	Stopped  Outcome = "stopped" // an operator stopped it, or its process was stopped, before the work was done
	Lost     Outcome = "lost"    // the lock was lost before the work was done, or the process died
	Hanging  Outcome = "hanging" // Run had not returned after MaxHold; the process gave up the job
)

// The limits of the output that Redis keeps.
const (
	// MaxOutput is how many of the last bytes of a run's output are kept.
	MaxOutput = 64 << 10

	// MaxOutputRuns is how many runs of a job keep their output in Redis. Runs without output don't count.
	MaxOutputRuns = 10

	// MaxOutputMemory is how much of Redis's memory the output of a schedule takes at most. Beyond it the
	// output of the oldest runs is deleted, and that of a job's latest run last.
	MaxOutputMemory = 16 << 20
)

// An Absence is the reason why Redis has no output of a run.
type Absence string

// The reasons why Redis has no output of a run.
const (
	OutputEmpty       Absence = "empty"       // the run has written nothing
	OutputDiscarded   Absence = "discarded"   // its job has DiscardOutput
	OutputGone        Absence = "gone"        // it has written something, which Redis has deleted or never got
	OutputUnsupported Absence = "unsupported" // its process has a version of Lockkeeper that sends no output
)

// afterStop returns the outcome and the error of a run that an operator has asked to stop. A run that has
// done its work nevertheless stays a success.
func afterStop(stop *Stop, outcome Outcome, err error) (Outcome, error) {
	cause := &StopError{*stop}
	switch {
	case outcome == OK && err == nil:
		return OK, fmt.Errorf("%w, although %w", ErrDone, cause)
	case outcome == OK:
		return OK, fmt.Errorf("%w; %w", cause, err)
	case errors.Is(err, ErrStopped):
		return Stopped, err
	}
	return Stopped, fmt.Errorf("%w: %w", cause, err)
}

// isCutShort reports whether something other than the run itself has ended it.
func (o Outcome) isCutShort() bool { return o == Stopped || o == Lost }

// isFailure reports whether the run has failed by itself.
func (o Outcome) isFailure() bool { return o == Failed || o == TimedOut }

// ErrNotRepeated is matched by the error that Job.Ended gets for the lost run of another process, and for a leader's
// run that was cut short and that no next leader repeats.
var ErrNotRepeated = errors.New("schedule: no process repeats the run")

// A notRepeatedError matches ErrNotRepeated, and has the text of its cause.
type notRepeatedError struct{ error }

func (e notRepeatedError) Unwrap() []error { return []error{e.error, ErrNotRepeated} }
