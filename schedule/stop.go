package schedule

import (
	"cmp"
	"errors"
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
