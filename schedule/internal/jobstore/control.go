package jobstore

import (
	"context"
	"encoding/json"
	"errors"
	"time"
)

// Trigger asks for one run of a job, and returns the time of the request by the server's clock.
func (s *Store) Trigger(ctx context.Context, job string, r Request) (time.Time, error) {
	details, err := json.Marshal(r)
	if err != nil {
		return time.Time{}, err
	}
	return s.control(ctx, job, "trigger", details)
}

// Pause stops the ticks of a job.
func (s *Store) Pause(ctx context.Context, job string, p Pause) error {
	details, err := json.Marshal(p)
	if err == nil {
		_, err = s.control(ctx, job, "pause", details)
	}
	return err
}

// Resume ends the pause of a job.
func (s *Store) Resume(ctx context.Context, job string) error {
	_, err := s.control(ctx, job, "resume", nil)
	return err
}

// SkipTicks marks all ticks of a job up to the given time as done.
func (s *Store) SkipTicks(ctx context.Context, job string, until time.Time) error {
	_, err := s.control(ctx, job, "skip", []byte(digits(until.UnixMilli())))
	return err
}

// Forget deletes the output, the state and the history of a job.
func (s *Store) Forget(ctx context.Context, job string) error {
	if err := s.DeleteOutput(ctx, job); err != nil { // first: without its state, the job can't be found again
		return err
	}
	_, err := s.control(ctx, job, "forget", nil)
	return err
}

// control sends an operator's request, and returns its time by the server's clock.
func (s *Store) control(ctx context.Context, job, verb string, details []byte) (time.Time, error) {
	k := s.Keys(job)
	reply, err := s.eval(ctx, controlScript, []string{k.State, k.Runs}, verb, string(details), s.channel(), job, millis(stateLife))
	if err != nil {
		return time.Time{}, err
	}
	return time.UnixMicro(number(reply)).UTC(), nil
}

// The reasons for which Stop changes nothing.
var (
	ErrOver = errors.New("the run is over")
	ErrDeaf = errors.New("the process of the run does not look for requests to stop")
)

// Stop asks the process that has a run to end it. note is the line that the history gets.
func (s *Store) Stop(ctx context.Context, job string, run Run, stop Stop, note string) error {
	stop.At = time.Time{}
	details, _ := json.Marshal(stop) // every field can be JSON
	reply, err := s.eval(ctx, stopScript, []string{s.Keys(job).State}, string(run.Kind), digits(run.Number), string(details), note, run.Who, s.channel(), job, millis(stateLife))
	switch {
	case err != nil, reply == "asked":
		return err
	case reply == "over":
		return ErrOver
	case reply == "deaf":
		return ErrDeaf
	}
	return unexpected(reply)
}
