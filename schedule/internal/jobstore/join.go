package jobstore

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A Join is what a process that runs a job tells Redis whenever it reads the job.
type Join struct {
	When     string
	Begins   bool          // the process has not joined before
	LastTick int64         // the last done tick that the process knows, in ms; 0 is none
	Settle   time.Duration // for how long processes can report that tick after Redis has lost the job
	Mark     cron.Mark     // for a last tick that has none on Redis
}

// Join returns the state of a job to a process that runs it.
func (s *Store) Join(ctx context.Context, job string, j Join) (State, error) {
	if err := s.CheckTags(ctx); err != nil {
		return State{}, err
	}
	k := s.Keys(job)
	reply, err := s.joins.run(ctx, []string{k.State, k.Runs}, j.When, flag(j.Begins), millis(stateLife), digits(j.LastTick), millis(j.Settle), j.Mark.String())
	if err != nil {
		return State{}, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 2 {
		return State{}, unexpected(reply)
	}
	return parseState(v[0], v[1]), nil
}
