package flush

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// LockName returns the name of a job's election. Its key shares the cluster slot of
// the job's other keys.
func LockName(job string) string { return "flush:{" + job + "}" }

const (
	// refusedRest is how long a process leaves the job to others after Redis refused its
	// request, or after it stepped down.
	refusedRest = 5 * time.Second

	// writeMost is the timeout of one transaction.
	writeMost = 30 * time.Second

	// finishMost is how long the current batch may take after the process was asked to end.
	finishMost = 10 * time.Second

	// evalMost is the timeout of one request to Redis.
	evalMost = 5 * time.Second

	// pausedRest is the time until a mapping that was paused because of its table is tried
	// again. It doubles each time, up to mostPausedRest.
	pausedRest     = 5 * time.Second
	mostPausedRest = time.Minute

	// waitingRest is the shortest time until rows that wait for others are tried again.
	waitingRest = time.Second

	// controlRest is how often a resting active process looks for requests of operators.
	controlRest = time.Second

	// spareBytes are allocated, and never touched, while a process flushes. A worker has
	// little live memory, and each batch makes about 2 MiB of garbage. Without them, the
	// collector, which runs when the heap has doubled, would run after nearly every batch.
	spareBytes = 8 << 20
)

// Run stands by, and flushes whenever this process is elected, until ctx ends. Then it
// finishes and acknowledges the current batch, and releases the lock. A process whose
// database can't be reached or is not ready does not stand for election. Run returns
// ctx's error, or an error that waiting can't mend.
func (e *Engine) Run(ctx context.Context, locks *lockkeeper.Client, opts ...lockkeeper.Option) error {
	if e.observes {
		return errObserver
	}
	stop := e.reportAlways(ctx)
	defer stop()
	election := locks.Election(LockName(e.cfg.Job), opts...)
	logged := "" // why this process is not ready
	for failures := 0; ; failures++ {
		led := false
		err := e.check(ctx)
		switch {
		case err == nil:
			if logged != "" {
				e.cfg.Logger.Info("ready to become active", "job", e.cfg.Job)
				logged = ""
			}
			err = e.stand(ctx, election, func(ctx context.Context, lease *lockkeeper.Lease) error {
				led, failures = true, 0
				return e.Lead(ctx, lease)
			})
		case ctx.Err() == nil && err.Error() != logged:
			logged = err.Error()
			e.cfg.Logger.Warn("not ready to become active; trying again", "job", e.cfg.Job, "error", err)
		}
		if ctx.Err() == nil && !led && isHopeless(err) { // an error of the database never is
			return err
		}
		pause := script.Backoff(failures)
		if isRefusal(err) || errors.Is(err, ErrSteppedDown) {
			pause = refusedRest
		}
		if err := rest(ctx, pause); err != nil {
			return err
		}
	}
}

// stand stands for election until this process has led, or until it can't reach its
// database while it stands by.
func (e *Engine) stand(ctx context.Context, election *lockkeeper.Election, lead func(context.Context, *lockkeeper.Lease) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var leads atomic.Bool
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		for rest(ctx, checkEvery) == nil {
			if leads.Load() {
				continue
			}
			if err := e.check(ctx); err != nil && !leads.Load() {
				cancel(err)
			}
		}
	}()
	err := election.Run(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		leads.Store(true)
		defer leads.Store(false)
		return lead(ctx, lease)
	})
	cancel(nil)
	<-watched
	return err
}

// isHopeless reports whether standing by is useless, because the lock can't be had or the job
// can't work on this Redis.
func isHopeless(err error) bool {
	return errors.Is(err, ErrCluster) || errors.Is(err, lockkeeper.ErrClosed) || errors.Is(err, lockkeeper.ErrInvalid) ||
		errors.Is(err, lockkeeper.ErrUnavailable)
}

// Lead flushes under a lease until ctx ends, or the database refuses this term. Run calls
// it while this process is elected.
func (e *Engine) Lead(ctx context.Context, lease *lockkeeper.Lease) error {
	// The current batch is finished after ctx ends, but never beyond the lease.
	work, cancel := lease.Bind(context.WithoutCancel(ctx))
	defer finishSoon(ctx, work, cancel)()
	session, err := e.Begin(work, lease)
	if err != nil {
		level := slog.LevelWarn
		if isRefusal(err) {
			level = slog.LevelError
		}
		e.cfg.Logger.Log(ctx, level, "elected, but the job could not be claimed", "job", e.cfg.Job, "error", err)
		e.self.passed(err)
		return err
	}
	e.self.lead(session.Epoch())
	defer e.self.lead(0)
	stopScans := e.startScans(ctx)
	spare := make([]byte, spareBytes)
	err = session.run(ctx, work)
	runtime.KeepAlive(spare)
	stopScans()
	if e.cfg.Trace.Ended != nil {
		e.cfg.Trace.Ended(err)
	}
	asked := ctx.Err() != nil && !errors.Is(err, sqlfence.ErrFenced) || errors.Is(err, ErrSteppedDown)
	level := slog.LevelInfo
	switch {
	case isRefusal(err):
		level = slog.LevelError // it will fail again, until an operator mends it
	case !asked && !errors.Is(err, errLoadClaimed):
		level = slog.LevelWarn
	}
	e.cfg.Logger.Log(ctx, level, "term ended", "job", e.cfg.Job, "epoch", session.term.Epoch(), "error", err)
	if asked && !errors.Is(err, ErrSteppedDown) {
		return nil
	}
	return err
}

// finishSoon ends work at most finishMost after ctx has ended. The function that it returns
// ends work at once, and waits for the goroutine.
func finishSoon(ctx, work context.Context, cancel context.CancelFunc) (end func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-ctx.Done():
			_ = rest(work, finishMost)
			cancel()
		case <-work.Done():
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// run makes passes until ctx ends, the lease behind work is lost, or the database refuses the
// term. It also returns if Redis refuses a request, which another process may be allowed to
// make. After other errors it tries again, until a standby could do better: marks are kept.
func (s *Session) run(ctx, work context.Context) error {
	e := s.engine
	var troubled time.Time // when the current row of failures began
	var logged string      // its last cause in the log
	var holds bool
	for failures := 0; ; {
		pause := e.cfg.Interval
		began := time.Now()
		_, err := s.pass(ctx, work)
		e.self.passed(err)
		holds = e.logHold(holds, err)
		switch {
		case err == nil || errors.Is(err, ErrPaused):
			if failures > 0 {
				e.cfg.Logger.Info("passes succeed again", "job", e.cfg.Job, "after", time.Since(troubled).Round(time.Millisecond))
			}
			failures, logged = 0, ""
			if err == nil && s.again {
				pause = 0
			}
		case errors.Is(err, sqlfence.ErrFenced), errors.Is(err, ErrSteppedDown), isRefusal(err):
			return err
		case work.Err() != nil:
			return context.Cause(work)
		default:
			if failures == 0 {
				troubled = began
			}
			pause = script.Backoff(failures)
			failures++
			if cause := err.Error(); cause != logged {
				logged = cause
				e.cfg.Logger.Warn("pass failed; trying again", "job", e.cfg.Job, "error", err)
			}
			if time.Since(troubled) >= giveWay && e.self.standbyIsReady() {
				return ErrSteppedDown
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := s.rest(ctx, pause); err != nil {
			return err
		}
	}
}

// settle prepares a pass: it finds the paused mappings, resumes those that are due, and brings
// back marks that were put aside.
func (s *Session) settle(ctx context.Context, p *page) error {
	e := s.engine
	if p.stranded > 0 {
		if err := e.recoverMarks(ctx); err != nil {
			return err
		}
		s.again = true
	}
	if p.aside[0] > 0 && time.Since(s.freed) >= waitingRest {
		if err := e.unhold(ctx, e.keys.Waiting); err != nil {
			return err
		}
		s.freed, s.again = time.Now(), true
	}
	s.paused = make(map[string]bool)
	for _, pause := range pausesOf(p.control) {
		s.paused[pause.Table] = true
		at, known := s.retryAt[pause.Table]
		switch {
		case !pause.Retries:
		case !known: // an earlier term has paused the mapping
			s.retryLater(pause.Table)
		case time.Now().After(at):
			delete(s.retryAt, pause.Table)
			e.cfg.Logger.Info("trying a paused mapping again", "job", e.cfg.Job, "table", pause.Table)
			if err := e.Resume(ctx, pause.Table); err != nil {
				return err
			}
			s.again = true
		}
	}
	for i, r := range e.routes {
		if p.aside[1+i] == 0 || s.paused[r.Table] {
			continue
		}
		if err := e.unhold(ctx, e.keys.Held(r.Table)); err != nil {
			return err
		}
		s.again = true
	}
	return nil
}

// rest waits for the next pass. It returns early if an operator asks for something, or Redis answers again.
func (s *Session) rest(ctx context.Context, d time.Duration) error {
	before, failed := "", false
	for end := time.Now().Add(d); ; {
		left := time.Until(end)
		if left <= controlRest {
			return rest(ctx, max(0, left))
		}
		now, err := s.engine.wanted(ctx)
		switch {
		case err != nil: // the next pass reports it
			failed = true
		case failed:
			return nil
		case before == "":
			before = now
		case now != before:
			return nil
		}
		if err := rest(ctx, controlRest); err != nil {
			return err
		}
	}
}

// wanted returns a text that changes when an operator asks for a pass or a step-down.
func (e *Engine) wanted(ctx context.Context) (string, error) {
	reply, err := e.eval(ctx, pickScript, []string{e.keys.Control}, "get", fieldNow, fieldStepDown)
	if err != nil {
		return "", err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 2 {
		return "", unexpected(reply)
	}
	now, _ := v[0].(string)
	stepDown, _ := v[1].(string)
	return "now " + now + " step-down " + stepDown, nil
}

// rest sleeps, or returns ctx's error.
func rest(ctx context.Context, d time.Duration) error { return script.Sleep(ctx, d, nil) }

// eval runs a script. Its errors name the job.
func (e *Engine) eval(ctx context.Context, s *script.Script, keys []string, args ...string) (any, error) {
	if err := e.checkCluster(ctx); err != nil {
		return nil, err
	}
	return e.runScript(ctx, s, keys, args...)
}

func (e *Engine) runScript(ctx context.Context, s *script.Script, keys []string, args ...string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, evalMost)
	defer cancel()
	reply, err := s.Run(ctx, e.conn, &e.dialect, keys, args)
	if err != nil {
		return nil, fmt.Errorf("flush: job %q: Redis: %w", e.cfg.Job, err)
	}
	return reply, nil
}

func unexpected(reply any) error {
	return fmt.Errorf("flush: unexpected reply from Redis: %v (%T)", reply, reply)
}

// isRefusal reports whether Redis has refused a request in a way that waiting can't mend.
func isRefusal(err error) bool {
	var reply *lockkeeper.ReplyError
	return errors.As(err, &reply) && !reply.Transient()
}

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func number(reply any) int64 { return script.Number(reply) }

var _ sqlfence.Holder = (*lockkeeper.Lease)(nil)
