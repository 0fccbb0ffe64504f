package schedule

import (
	"cmp"
	"errors"
	"strings"
	"time"
	"unicode"
)

var (
	// ErrStopped indicates that a run was stopped with Scheduler.Stop. Both the cause of the run's context and
	// the error passed to Job.Ended match it. They don't match it when a shutdown ends the run.
	ErrStopped = errors.New("schedule: an operator has stopped the run")

	// ErrNoRun is returned when a job has no such run. Scheduler.Stop also returns it if the run has ended.
	ErrNoRun = errors.New("schedule: no such run")
)

// A Stop is a request to stop a run. See [Scheduler.Stop].
type Stop struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at,omitzero"` // set by Scheduler.Stop from the Redis clock
}

// maxStopNote limits the bytes of a stop request's user and reason that are stored in the history.
const maxStopNote = 400

// stopWords follows the user's name in the history entry for a stop request.
const stopWords = " asked to stop it"

// isStopNote reports whether a run's error consists only of the result of Stop.String.
func isStopNote(text string) bool {
	_, reason, found := strings.Cut(text, stopWords)
	return found && (reason == "" || strings.HasSuffix(reason, ")") || strings.HasSuffix(reason, " ..."))
}

// String describes the request as it appears in the job's history.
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

// A StopError is the cancellation cause of a run's context when an operator stops the run. It matches
// [ErrStopped].
type StopError struct{ Stop }

func (e *StopError) Error() string      { return e.String() }
func (*StopError) Is(target error) bool { return target == ErrStopped }
