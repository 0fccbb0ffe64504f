package jobstore

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A Claim asks to begin an attempt.
type Claim struct {
	Attempt
	Owner  string // of the job's lock
	Who    string // the label of the process
	Leader bool   // the tick counts as done at its end, and not at once
	Mark   cron.Mark
	Failed lockkeeper.Fence // of the last attempt, if this one repeats it; or 0

	MinHold  time.Duration
	MaxEarly time.Duration // how far a tick may be ahead of the server's clock
	MaxLost  int           // after how many unfinished runs in a row a leader's tick counts as done
}

// Claim records the start of an attempt, and returns its ID. That is "" if the run is done, paused or not due. The
// error matches lockkeeper.ErrLost if the owner does not have the lock. Repeating the request is harmless.
func (s *Store) Claim(ctx context.Context, job string, c Claim) (id string, err error) {
	k := s.Keys(job)
	kind := "guarded"
	if c.Leader {
		kind = "leader"
	}
	reply, err := s.claims.run(ctx, []string{k.Lock, k.State, k.Runs}, c.Owner, c.Fence.String(), string(c.Kind), digits(c.Number), kind,
		millis(c.MinHold), millis(c.MaxEarly), c.Who, strconv.Itoa(s.history), millis(stateLife), strconv.Itoa(c.MaxLost), c.Mark.String(), fenceOrNone(c.Failed))
	if err != nil {
		return "", err
	}
	switch v := script.Texts(reply); {
	case len(v) == 0:
		return "", unexpected(reply)
	case v[0] == "lost":
		return "", fmt.Errorf("schedule: job %q: %w: %s", job, lockkeeper.ErrLost, script.NotOurs)
	case v[0] == "run" && len(v) > 1:
		return v[1], nil
	}
	return "", nil
}

// A Finish is the end of an attempt.
type Finish struct {
	Attempt
	ID             string
	Outcome, Error string
	Absence        string // why Redis would have no output of the attempt; "" if it did not begin
	IsDone         bool   // the tick counts as done
	Mark           cron.Mark
	IsRetried      bool // the process begins another attempt after RetryPause
	RetryPause     time.Duration
}

// A Receipt is the answer to a Finish.
type Receipt int64

// The answers to a Finish.
const (
	Superseded Receipt = iota // another attempt has begun since, or Redis has forgotten this one
	Recorded
	ReportedLost // another process has reported the attempt as lost
)

// Finish records the end of an attempt, unless another one has begun since. Repeating the request is harmless.
func (s *Store) Finish(ctx context.Context, job string, f Finish) (Receipt, error) {
	var pause, output string
	if f.IsRetried {
		pause = millis(f.RetryPause)
	}
	if f.Absence != "" {
		output = f.ID + " " + f.Absence
	}
	k := s.Keys(job)
	reply, err := s.finishes.run(ctx, []string{k.State, k.Runs}, f.Fence.String(), string(f.Kind), digits(f.Number), f.Outcome, f.Error,
		flag(f.IsDone), strconv.Itoa(s.history), millis(stateLife), f.Mark.String(), pause, output)
	return Receipt(number(reply)), err
}

// ReportLoss reports whether this process is the one that has to tell of an unfinished attempt.
func (s *Store) ReportLoss(ctx context.Context, job string, a Attempt, process string) (isChosen bool, err error) {
	reply, err := s.eval(ctx, reportLossScript, []string{s.Keys(job).State}, a.Fence.String(), string(a.Kind), digits(a.Number), process, millis(stateLife))
	return reply == int64(1), err
}
