package jobstore

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A Join is what a process that runs a job tells Redis whenever it reads the job.
type Join struct {
	When   string
	Begins bool // the process has not joined before
	Known  Known
	Settle time.Duration // for how long processes can report their last tick after Redis has lost the job
	Mark   cron.Mark     // for a last tick that has none on Redis
}

// Known is what a process gives back to a Redis that has lost it.
type Known struct {
	Done    cron.Mark // the last tick that counts as done; without a time zone, it has no local time
	Started int64     // see State
	Switch  Switch
	Running *Run  // of the tick that is done, if it had no end
	Taken   int64 // the number of the last request for which a run has begun
}

// Join returns the state of a job to a process that runs it.
func (s *Store) Join(ctx context.Context, job string, j Join) (State, error) {
	if err := s.CheckTags(ctx); err != nil {
		return State{}, err
	}
	doneMark := ""
	if j.Known.Done.Local != 0 {
		doneMark = j.Known.Done.String()
	}
	k := s.Keys(job)
	reply, err := s.joins.run(ctx, []string{k.State, k.Runs}, j.When, flag(j.Begins), millis(stateLife), digits(j.Known.Done.Last), millis(j.Settle), j.Mark.String(),
		doneMark, digits(j.Known.Started), j.Known.Switch.field, j.Known.Switch.pause, digits(j.Known.Taken), formatRunning(j.Known.Running))
	if err != nil {
		return State{}, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 3 {
		return State{}, unexpected(reply)
	}
	st := parseState(v[0], v[1])
	st.IsSwitchRestored = v[2] == int64(1)
	return st, nil
}
