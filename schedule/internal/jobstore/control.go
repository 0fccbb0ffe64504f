package jobstore

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"
)

var canceledScript = loadScript("canceled")

// Trigger requests one run of a job, and returns the time of the request on the Redis clock.
func (s *Store) Trigger(ctx context.Context, job string, r Request) (time.Time, error) {
	details, err := json.Marshal(r)
	if err != nil {
		return time.Time{}, err
	}

	return s.control(ctx, job, "trigger", details)
}

// A Cancellation withdraws a pending trigger.
type Cancellation struct {
	Trigger time.Time `json:"trigger"` // Request.At
	Reason  string    `json:"reason,omitempty"`
	By      string    `json:"by,omitempty"`
}

// CancelTrigger deletes a pending trigger. It returns false if that trigger is neither pending nor already canceled.
func (s *Store) CancelTrigger(ctx context.Context, job string, c Cancellation) (bool, error) {
	details, err := json.Marshal(c)
	if err != nil {
		return false, err
	}

	at, err := s.control(ctx, job, "cancel", []byte(digits(c.Trigger.UnixMicro())+" "+string(details)))
	return at.UnixMicro() > 0, err
}

// LastCancellation returns a job's most recent cancellation, or the zero value.
func (s *Store) LastCancellation(ctx context.Context, job string) (Cancellation, error) {
	reply, err := s.eval(ctx, canceledScript, []string{s.Keys(job).State})
	if err != nil {
		return Cancellation{}, err
	}

	var c Cancellation
	text, _ := reply.(string)
	_, details, _ := strings.Cut(text, " ")
	_ = json.Unmarshal([]byte(details), &c) // a malformed field counts as missing
	return c, nil
}

// Pause suspends a job's ticks.
func (s *Store) Pause(ctx context.Context, job string, p Pause) error {
	details, err := json.Marshal(p)
	if err == nil {
		_, err = s.control(ctx, job, "pause", details)
	}

	return err
}

// Resume resumes a paused job.
func (s *Store) Resume(ctx context.Context, job string) error {
	_, err := s.control(ctx, job, "resume", nil)
	return err
}

// SkipTicks marks all ticks of a job up to the given time as done.
func (s *Store) SkipTicks(ctx context.Context, job string, until time.Time) error {
	_, err := s.control(ctx, job, "skip", []byte(digits(until.UnixMilli())))
	return err
}

// RecordMissed keeps all ticks up to the given one from starting. It returns false, and records nothing, if a run has
// started since seen was read.
func (s *Store) RecordMissed(ctx context.Context, job string, tick Millis, seen State) (bool, error) {
	reply, err := s.eval(ctx, missScript, []string{s.Keys(job).State}, tick.arg(), seen.Started.arg())
	return number(reply) == 1, err
}

// Forget deletes the output, the state and the history of a job.
func (s *Store) Forget(ctx context.Context, job string) error {
	if err := s.DeleteOutput(ctx, job); err != nil { // first: without its state, the job can't be found again
		return err
	}

	_, err := s.control(ctx, job, "forget", nil)
	return err
}

// control sends an operator's request, and returns its time on the Redis clock.
func (s *Store) control(ctx context.Context, job, verb string, details []byte) (time.Time, error) {
	k := s.Keys(job)
	reply, err := s.eval(ctx, controlScript, []string{k.State, k.Runs}, verb, string(details), s.channel(), job, millis(stateTTL))
	if err != nil {
		return time.Time{}, err
	}

	return time.UnixMicro(number(reply)).UTC(), nil
}

// ErrRunEnded means that Stop had no effect.
var ErrRunEnded = errors.New("the run is over")

// Stop asks the scheduler that is executing a run to stop it. note is added to the run's history entry.
func (s *Store) Stop(ctx context.Context, job string, run Run, stop Stop, note string) error {
	stop.At = time.Time{}
	details, _ := json.Marshal(stop) // can't fail for this type
	reply, err := s.eval(ctx, stopScript, []string{s.Keys(job).State}, string(run.Kind), digits(run.Number), string(details), note, run.Who, s.channel(), job, millis(stateTTL))
	switch {
	case err != nil, reply == "asked":
		return err
	case reply == "over":
		return ErrRunEnded
	}

	return unexpected(reply)
}
