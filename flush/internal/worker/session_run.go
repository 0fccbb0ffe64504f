package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// ErrSteppedDown ends a session so that a standby can take over. Package flush exports it under the same name.
var ErrSteppedDown = errors.New("flush: asked to step down")

// ErrLoadClaimed ends a session because a load has claimed the job. The worker rejoins the election immediately.
var ErrLoadClaimed = fmt.Errorf("a load has claimed the job: %w", sqlfence.ErrFenced)

// stepDownAfter is how long passes must keep failing before the worker hands over to a standby that can reach the
// database.
const stepDownAfter = 30 * time.Second

// Run runs passes until ctx is canceled, the lease is lost, or a pass returns an error that ends the session. Other
// failed passes keep their marks and are retried with backoff, until a standby is ready to take over.
func (s *Session) Run(ctx, work context.Context) error {
	defer s.reader.storeHandoff(work)
	s.isPaced = true

	var failures failureStreak
	var blocked lockStreak
	halted := false
	for {
		began := time.Now()
		_, passErr := s.pass(ctx, work, stopAfter(maxPassTime))
		s.reporter.RecordPass(passErr)
		s.reporter.RecordHeld(s.parents.Held())
		hasLockedRows := passErr == nil && s.writer.hasLockedRows(s.consumer)
		s.reporter.RecordLockedRows(hasLockedRows)
		blocked.update(s.job.Log, hasLockedRows, s.total)
		halted = s.guard.LogHalt(halted, passErr) // logs only when a halt begins or ends

		var delay time.Duration
		switch {
		case !isFailure(passErr): // the pass succeeded, or the job is paused or halted
			failures.end(s.job.Log)
			delay = s.delayAfterPass(passErr)
		case endsSession(passErr):
			return passErr
		case work.Err() != nil:
			return context.Cause(work)
		default:
			delay = backoff.Delay(failures.count)
			failures.add(s.job.Log, began, passErr)
			if time.Since(failures.since) >= stepDownAfter && s.reporter.StandbyIsReady() {
				return ErrSteppedDown
			}
		}

		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if turn := s.writer.takeTurn(); turn > 0 {
			if err := backoff.Sleep(ctx, turn, nil); err != nil {
				return err
			}
			delay -= turn
		}
		if err := s.awaitNextPass(ctx, delay); err != nil {
			return err
		}
	}
}

// endsSession reports whether err means that another worker should take over. That includes a request that Redis
// refused, because another worker may have the permissions for it.
func endsSession(err error) bool {
	return errors.Is(err, sqlfence.ErrFenced) || errors.Is(err, ErrSteppedDown) || source.IsRefusal(err)
}

// delayAfterPass returns how long to sleep after a pass that succeeded, or found the job paused or halted.
func (s *Session) delayAfterPass(passErr error) time.Duration {
	isPaused := errors.Is(passErr, guard.ErrPaused)
	if (s.passIsDue || s.passTimedOut) && !isPaused {
		return 0
	}
	if delay, isHeld := s.parents.OrderDelay(); isHeld && !isPaused {
		return min(s.job.Interval, delay)
	}
	if s.writer.hasLockedRows(s.consumer) || s.parents.HasWaiting() {
		return min(s.job.Interval, retry.MinDelay)
	}
	return s.job.Interval
}

// awaitNextPass sleeps for delay. It returns early if a scan finds changes, an operator makes a request, or Redis
// recovers from an outage.
func (s *Session) awaitNextPass(ctx context.Context, delay time.Duration) error {
	deadline := time.Now().Add(delay)
	poller := requestPoller{ledger: s.job.Ledger, seen: s.reader.operatorRequests()}

	// Poll once per ControlInterval. The sleep after the loop covers the remainder.
	for time.Until(deadline) > job.ControlInterval {
		if passIsDue := poller.poll(ctx); passIsDue {
			return nil
		}
		select {
		case <-s.wake:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(job.ControlInterval):
		}
	}
	return backoff.Sleep(ctx, max(0, time.Until(deadline)), s.wake)
}

// requestsNotRead stands for operator requests that haven't been read yet. Control.OperatorRequests never returns it.
const requestsNotRead = ""

// A requestPoller watches Redis for operator requests between two passes.
type requestPoller struct {
	ledger       *ledger.Ledger
	seen         string // the requests that are already known
	redisWasDown bool
}

// poll reads the operator requests. A pass is due if they have changed, or if Redis has recovered from an outage.
func (p *requestPoller) poll(ctx context.Context) (passIsDue bool) {
	requests, err := p.ledger.ReadOperatorRequests(ctx)
	if err != nil {
		// Reporting the outage is left to the next pass.
		p.redisWasDown = true
		return false
	}
	if p.seen == requestsNotRead {
		// The last pass failed before it read the requests.
		p.seen = requests
	}
	return p.redisWasDown || requests != p.seen
}

// A failureStreak tracks consecutive failed passes, so that a repeated error is logged only once.
type failureStreak struct {
	count     int
	since     time.Time // when the first failed pass began
	lastError string
}

func (f *failureStreak) add(log *slog.Logger, began time.Time, err error) {
	if f.count == 0 {
		f.since = began
	}
	f.count++
	if text := err.Error(); text != f.lastError {
		f.lastError = text
		log.Warn("pass failed; trying again", "error", err)
	}
}

func (f *failureStreak) end(log *slog.Logger) {
	if f.count > 0 {
		log.Info("passes succeed again", "after", time.Since(f.since).Round(time.Millisecond))
	}
	*f = failureStreak{}
}

// logBlockedAfter is how long locked rows must prevent all writes before the worker logs it.
const logBlockedAfter = 10 * time.Second

// A lockStreak tracks consecutive passes that leave changes for locked rows, so that a blocked job is logged only once.
// A job that writes other rows meanwhile isn't logged, because a busy application always has some rows locked.
type lockStreak struct {
	idleSince time.Time // when the streak began, or a pass last wrote a row
	isLogged  bool
}

func (l *lockStreak) update(log *slog.Logger, hasLockedRows bool, pass Stats) {
	switch {
	case !hasLockedRows:
		*l = lockStreak{}
	case l.idleSince.IsZero() || pass.Upserts+pass.Deletes > 0:
		l.idleSince = time.Now()
	case !l.isLogged && time.Since(l.idleSince) >= logBlockedAfter:
		l.isLogged = true
		log.Warn("changes are waiting for locked rows; look for a long transaction in the database")
	}
}
