package jobstore

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A Claim is a request to start an attempt.
type Claim struct {
	Attempt
	Owner     string // the owner ID of the job's lock
	Who       string // the scheduler's label
	Leader    bool   // the tick is done when it finishes, rather than when it is claimed
	ZonedTick cron.ZonedTick
	Previous  Millis           // the tick before this one; may be 0 if that is done
	RetryOf   lockkeeper.Fence // the fencing token of the failed attempt, or 0 for a first attempt

	MinHold  time.Duration
	MaxEarly time.Duration // how far a tick may be ahead of the Redis clock
	MaxLost  int           // consecutive lost runs after which a leader job's tick is abandoned
}

// Claim records the start of an attempt and returns its ID, or "" if the run is done, paused or not yet due. The error
// matches lockkeeper.ErrLost if the owner doesn't hold the lock. Claim is idempotent.
func (s *Store) Claim(ctx context.Context, job string, c Claim) (id string, err error) {
	k := s.Keys(job)
	kind := "guarded"
	if c.Leader {
		kind = "leader"
	}

	reply, err := s.claims.run(ctx, []string{k.Lock, k.State, k.Runs},
		c.Owner, c.Fence.String(), string(c.Kind), digits(c.Number), kind,
		millis(c.MinHold), millis(c.MaxEarly), c.Who,
		strconv.Itoa(s.history), millis(stateTTL), strconv.Itoa(c.MaxLost),
		c.ZonedTick.String(), fenceOrNone(c.RetryOf), c.Previous.arg())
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

// A Finish describes how an attempt ended.
type Finish struct {
	Attempt
	ID             string
	Outcome, Error string
	Absence        string // the reason to show if its output is missing; "" if it never started
	IsDone         bool   // the tick counts as done
	ZonedTick      cron.ZonedTick
	Previous       Millis // see Claim
	IsRetried      bool   // the scheduler will retry after RetryPause
	RetryPause     time.Duration
	Failure        *Failure // set if the attempt didn't succeed, and won't be retried
}

// A Failure has what Finish needs to record an attempt whose claim Redis has lost.
type Failure struct {
	Who  string // the scheduler's label
	Took time.Duration
}

// Started returns when the attempt started, on the Redis clock.
func (f *Finish) Started() Millis { return MillisOf(time.UnixMicro(number(f.ID))) }

// A Receipt is the result of Store.Finish.
type Receipt int64

// The possible receipts.
const (
	Superseded Receipt = iota // a later attempt has started, or Redis has lost this one
	Recorded
	ReportedLost // another scheduler has reported the attempt as lost
)

// Finish records the end of an attempt, unless a later one has started. It is idempotent.
func (s *Store) Finish(ctx context.Context, job string, f Finish) (Receipt, error) {
	var pause, output, failure string
	if f.IsRetried {
		pause = millis(f.RetryPause)
	}

	if f.Absence != "" {
		output = f.ID + " " + f.Absence
	}

	if f.Failure != nil {
		endedUs := number(f.ID) + f.Failure.Took.Microseconds()
		failure = f.ID + " " + digits(endedUs) + " " + f.Failure.Who
	}

	k := s.Keys(job)
	reply, err := s.finishes.run(ctx, []string{k.State, k.Runs}, f.Fence.String(), string(f.Kind), digits(f.Number), f.Outcome, f.Error,
		flag(f.IsDone), strconv.Itoa(s.history), millis(stateTTL), f.ZonedTick.String(), pause, output, failure, f.Previous.arg())
	return Receipt(number(reply)), err
}

// ReportLoss elects one scheduler to raise the alert for a lost attempt, and reports whether it is the caller.
func (s *Store) ReportLoss(ctx context.Context, job string, a Attempt, schedulerID string) (isChosen bool, err error) {
	reply, err := s.eval(ctx, reportLossScript, []string{s.Keys(job).State}, a.Fence.String(), string(a.Kind), digits(a.Number), schedulerID, millis(stateTTL))
	return reply == int64(1), err
}
