package schedule

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A Run describes a current or past run of a job. All times except Scheduled come from the Redis clock.
type Run struct {
	Job       string           `json:"job"`
	ID        string           `json:"id"`        // unique among the job's runs and their attempts
	Scheduled time.Time        `json:"scheduled"` // time of the tick or trigger
	Triggered bool             `json:"triggered,omitempty"`
	Started   time.Time        `json:"started"`
	Ended     time.Time        `json:"ended,omitzero"` // zero while running; after a crash, when the next claim detected it
	Who       string           `json:"who"`            // the scheduler's label
	Fence     lockkeeper.Fence `json:"fence,string"`
	Outcome   Outcome          `json:"outcome,omitempty"` // empty while running
	Error     string           `json:"error,omitempty"`   // truncated to about 1000 bytes
}

// IsEndKnown reports whether Ended is the run's actual end time. It returns false for a run in progress, and
// for a lost run whose scheduler never recorded a result. The Error of such a run is empty unless it
// describes a stop request.
func (r *Run) IsEndKnown() bool {
	isUnreported := r.Outcome == Lost && (r.Error == "" || isStopNote(r.Error))
	return !r.Ended.IsZero() && !isUnreported
}

// runOf converts a stored run to the public type. It returns nil if r is nil.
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

// An Outcome is the result of a run.
type Outcome string

// Possible outcomes of a run.
const (
	OK       Outcome = "ok"      // Run returned nil
	Failed   Outcome = "failed"  // Run returned an error or panicked
	TimedOut Outcome = "timeout" // the run exceeded Timeout or MaxHold
	Stopped  Outcome = "stopped" // an operator or a shutdown stopped the run before it completed
	Lost     Outcome = "lost"    // the lock was lost before the run completed, or the scheduler crashed
	Hanging  Outcome = "hanging" // Run did not return within MaxHold, so the scheduler gave up the job
)

// Limits on the run output stored in Redis.
const (
	// MaxOutput is the number of bytes kept from the end of a run's output.
	MaxOutput = 64 << 10

	// MaxOutputRuns is the number of runs per job whose output is kept. Runs without output don't count.
	MaxOutputRuns = 10

	// MaxOutputMemory limits the Redis memory, in bytes, that a schedule's output uses. Above the limit, the
	// oldest output is evicted first, and the output of each job's latest run is evicted last.
	MaxOutputMemory = 16 << 20
)

// An Absence explains why Redis has no output for a run.
type Absence string

// Possible reasons for missing output.
const (
	OutputEmpty     Absence = "empty"     // the run wrote nothing
	OutputDiscarded Absence = "discarded" // the job sets DiscardOutput
	OutputGone      Absence = "gone"      // the output was deleted or never reached Redis
)

// afterStop returns a run's outcome and error after a stop request. A run that completed anyway remains a success.
func afterStop(stop *Stop, outcome Outcome, err error) (Outcome, error) {
	cause := &StopError{*stop}
	if outcome == OK {
		if err != nil {
			return OK, fmt.Errorf("%w; %w", cause, err)
		}

		return OK, fmt.Errorf("%w, although %w", ErrDone, cause)
	}

	if errors.Is(err, ErrStopped) {
		return Stopped, err
	}

	return Stopped, fmt.Errorf("%w: %w", cause, err)
}

// isInterrupted reports whether something other than the run itself has ended it.
func (o Outcome) isInterrupted() bool { return o == Stopped || o == Lost }

// isFailure reports whether the run has failed by itself.
func (o Outcome) isFailure() bool { return o == Failed || o == TimedOut }

// ErrNotRepeated indicates that an interrupted run won't be rerun. The error passed to Job.Ended matches it
// for another scheduler's lost run, for a leader's interrupted run that no successor will rerun, and for a
// missed one-off job.
var ErrNotRepeated = errors.New("schedule: the run will not be repeated")

// A notRepeatedError matches ErrNotRepeated, and has the text of its cause.
type notRepeatedError struct{ error }

func (e notRepeatedError) Unwrap() []error { return []error{e.error, ErrNotRepeated} }
