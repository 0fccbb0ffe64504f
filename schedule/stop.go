package schedule

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
)

var (
	// ErrStopped is matched by the cause of a run's context, and by the error that Job.Ended gets, after
	// Scheduler.Stop. It is not matched when the run ends because its process does.
	ErrStopped = errors.New("schedule: an operator has stopped the run")

	// ErrNoRun is returned for a run that the job does not have, and by Stop also for one that is over.
	ErrNoRun = errors.New("schedule: no such run")

	// ErrUnstoppable is returned by Stop for a run whose process has a version of Lockkeeper that does
	// not look for such requests.
	ErrUnstoppable = errors.New("schedule: the process of the run is too old to hear a request to stop")
)

// A Stop asks the process that has a run to end it.
type Stop struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at,omitzero"` // by the server's clock; Scheduler.Stop sets it
}

// maxStopNote is how many bytes of the user and the reason the history keeps.
const maxStopNote = 400

// stopWords follow the user in the line that the history has about a request.
const stopWords = " asked to stop it"

// isStopNote reports whether the error of a run has only the line of Stop.String.
func isStopNote(text string) bool {
	_, reason, found := strings.Cut(text, stopWords)
	return found && (reason == "" || strings.HasSuffix(reason, ")") || strings.HasSuffix(reason, " ..."))
}

// String returns the line that the history has about the request.
func (s Stop) String() string {
	note := cmp.Or(s.By, "an operator") + stopWords
	if s.Reason != "" {
		note += " (" + s.Reason + ")"
	}
	note = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, note)
	if len(note) > maxStopNote {
		note = strings.ToValidUTF8(note[:maxStopNote], "") + " ..."
	}
	return note
}

// A StopError is the cause of the context of a run that an operator has stopped. It matches ErrStopped.
type StopError struct{ Stop }

func (e *StopError) Error() string      { return e.String() }
func (*StopError) Is(target error) bool { return target == ErrStopped }

// Stop asks the process that has a run to end it, and does not wait for that. run is the ID of any attempt
// of the run, see JobStatus.Current. The process hears of the request at once, or within seconds, and ends
// the context of the run with a StopError. No further attempt begins, and no leader repeats the run, even
// if its process dies. Other ticks and requests of the job run as usual. The history names By and Reason.
//
// The error matches ErrNoRun if that run is over, and ErrUnstoppable if its process can't hear the request.
// Nothing has changed then.
func (s *Scheduler) Stop(ctx context.Context, job, run string, stop Stop) error {
	r, err := s.findJob(job)
	if err != nil {
		return err
	}
	if run == "" {
		return fmt.Errorf("%w: Stop needs the ID of a run", ErrNoRun)
	}
	meant, err := r.findRun(ctx, run)
	if err != nil {
		return err
	}
	stop.At = time.Time{}
	details, _ := json.Marshal(stop) // every field can be JSON
	name := meant.name()
	reply, err := s.eval(ctx, stopScript, []string{r.keys.state}, name.kind, strconv.FormatInt(name.number, 10), string(details), stop.String(),
		meant.Who, channelOf(s.locks.Prefix(), s.cfg.Name), job, millis(stateLife))
	switch {
	case err != nil, reply == "asked":
		return err
	case reply == "over":
		return fmt.Errorf("%w: the run %s of %q is over", ErrNoRun, run, job)
	case reply == "deaf":
		return fmt.Errorf("%w: %s", ErrUnstoppable, meant.Who)
	}
	return unexpected(reply)
}

// A runName is what all attempts of a run have in common.
type runName struct {
	kind   string
	number int64
}

func (w *work) name() runName { return runName{w.kind, w.number} }

func (r *Run) name() runName {
	if r.Triggered {
		return runName{trigger, r.Scheduled.UnixMicro()}
	}
	return runName{tick, r.Scheduled.UnixMilli()}
}

// parseStop reads KIND NUMBER US JSON, and ignores the line after it. It returns nil for any other text.
func parseStop(text string) (runName, *Stop) {
	text, _, _ = strings.Cut(text, "\n")
	part, stop := strings.SplitN(text, " ", 4), &Stop{}
	if len(part) != 4 || json.Unmarshal([]byte(part[3]), stop) != nil {
		return runName{}, nil
	}
	stop.At = time.UnixMicro(number(part[2])).UTC()
	return runName{part[0], number(part[1])}, stop
}

// stopOf returns the request to stop a run, or nil.
func (st *state) stopOf(run runName) *Stop {
	if st.stopped != run {
		return nil
	}
	return st.stop
}

// readStop asks Redis whether an operator has stopped a run. After an error it returns nil: refresh wakes
// the runner again.
func (r *runner) readStop(ctx context.Context, w *work) *Stop {
	st, err := r.s.join(ctx, r)
	if err != nil {
		return nil
	}
	if st.stopOf(w.name()) == nil && r.former != nil { // operators see the run under its former name too
		if found, err := r.former.look(ctx, 1, 0); err == nil {
			st = found.state
		}
	}
	return st.stopOf(w.name())
}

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
