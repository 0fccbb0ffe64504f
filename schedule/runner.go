package schedule

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/replication"
)

// A runner runs one job in this process.
type runner struct {
	Job
	s        *Scheduler
	keys     keys
	lock     *lockkeeper.Lock
	election *lockkeeper.Election
	wake     chan struct{} // gets a value when the job may have new work
	joined   atomic.Bool   // Redis knows of the job
	apart    bool          // machines have different times for it; only report uses this

	former *runner // of the job's FormerName; nil is none

	// known is the last done tick that this process knows, in ms, for a Redis that has lost it; 0 is
	// none.
	known atomic.Int64

	awaited atomic.Pointer[work] // the work for which the process waits; nil while it does not wait

	told atomic.Pointer[When] // only for an observer: the When that Redis returned last

	unable atomic.Pointer[string] // the last error of Able; nil or "" is none

	inFailoverPause atomic.Bool // the last Try has met one
}

func newRunner(s *Scheduler, j Job) *runner {
	name, label := LockName(s.cfg.Name, j.Name), lockkeeper.WithLabel(s.cfg.Label)
	r := &runner{
		Job:      j,
		s:        s,
		keys:     keysOf(s.locks.Prefix(), s.cfg.Name, j.Name),
		lock:     s.locks.Mutex(name, label),
		election: s.locks.Election(name, label),
		wake:     make(chan struct{}, 1),
	}
	r.linkFormer()
	return r
}

// nudge wakes the goroutine that waits on wake, or the next one that waits.
func nudge(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

const (
	// resignAfter is after how many failures in a row a leader resigns, so that another process can try.
	resignAfter = 3

	// resignedRest is how long it leaves the job to others then.
	resignedRest = 5 * time.Second

	// raceRest is how long a process leaves a job alone after another process was faster.
	raceRest = 100 * time.Millisecond
)

// run runs the job until ctx ends. It returns an error only if waiting can't mend it.
func (r *runner) run(ctx context.Context) error {
	step := r.guard
	if r.Leader {
		step = r.stand
	}
	for failures := 0; ctx.Err() == nil; {
		if !r.isAble() {
			if !r.joined.Load() { // so that operators see the job, and its ticks count as missed
				_, _ = r.s.join(ctx, r)
			}
			_ = rest(ctx, lookEvery) // the loop sees the end of ctx
			continue
		}
		joined := r.joined.Load()
		err := step(ctx)
		switch {
		case err == nil:
			failures = 0
			continue
		case errors.Is(err, lockkeeper.ErrClosed), errors.Is(err, lockkeeper.ErrInvalid), !joined && isRefusal(err):
			return err
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errUnable): // isAble has logged it
			continue
		case errors.Is(err, lockkeeper.ErrLost):
			r.log("lock lost", err)
		case errors.Is(err, lockkeeper.ErrUnavailable) && !isRefusal(err) && !errors.Is(err, errUntold) && !errors.Is(err, replication.ErrNotReplicated):
			r.s.cfg.Logger.Debug("a job waits for Redis", "schedule", r.s.cfg.Name, "job", r.Name, "error", err)
		default:
			r.log("it can't go on here; trying again", err)
		}
		pause := resignedRest
		if !r.Leader {
			pause = min(pause, backoff.Delay(failures))
		}
		if rest(ctx, pause) != nil {
			return nil
		}
		failures++
	}
	return nil
}

// isAble reports whether this process can run the job, and logs when that changes.
func (r *runner) isAble() bool {
	if r.Able == nil {
		return true
	}
	why := ""
	if err := r.Able(); err != nil {
		why = err.Error()
	}
	before := r.unable.Swap(&why)
	if before == nil && why == "" || before != nil && *before == why {
		return why == ""
	}
	log := r.s.cfg.Logger.With("schedule", r.s.cfg.Name, "job", r.Name)
	if why == "" {
		log.Info("this machine can run a job now")
	} else {
		log.Warn("this machine can't run a job, and leaves it to others", "error", why)
	}
	nudge(r.s.heard) // report it to the other processes
	return why == ""
}

func (r *runner) log(what string, err error) {
	r.s.cfg.Logger.Warn("job: "+what, "schedule", r.s.cfg.Name, "job", r.Name, "error", err)
}

// guard waits for the next run, and does it if this process is the first.
func (r *runner) guard(ctx context.Context) error {
	w, err := r.next(ctx)
	if err != nil {
		return err
	}
	if !w.due(r.s.cfg.Now()) {
		return r.rest(ctx, w)
	}
	lease, err := r.take(ctx, w)
	if lease == nil {
		if err == nil {
			err = rest(ctx, raceRest)
		}
		return err
	}
	bound, cancel := lease.Bind(ctx)
	ran, err := r.turn(ctx, bound, lease)
	cancel()
	if rerr := lease.Release(ctx); rerr != nil && !errors.Is(rerr, lockkeeper.ErrLost) {
		r.log("lock not released; its TTL frees it", rerr)
	}
	if err == nil && !ran {
		return rest(ctx, raceRest)
	}
	return err
}

// take takes the job's lock for a run that is due. It returns nil if the run is no longer due: another
// process has done it, or it is too late.
func (r *runner) take(ctx context.Context, w work) (*lockkeeper.Lease, error) {
	lease, err := r.lock.Try(ctx)
	r.logFailoverPause(err)
	if !errors.Is(err, lockkeeper.ErrHeld) {
		return lease, err
	}
	// Most processes learn here that the holder of the lock is running this very tick.
	if w, err = r.next(ctx); err != nil || !w.due(r.s.cfg.Now()) {
		return nil, err
	}
	if w.kind == tick && r.CatchUp == CatchUpNone {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.at.Add(lateMost).Sub(r.s.cfg.Now()))
		defer cancel()
	}
	lease, err = r.lock.Acquire(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil // the tick is dropped
	}
	return lease, err
}

// logFailoverPause says once for each failover pause that the job waits for it. err is the result of Try.
func (r *runner) logFailoverPause(err error) {
	var held *lockkeeper.HeldError
	isPaused := errors.As(err, &held) && held.Paused
	if wasPaused := r.inFailoverPause.Swap(isPaused); isPaused && !wasPaused {
		r.s.cfg.Logger.Info("a job waits for the end of the failover pause", "schedule", r.s.cfg.Name, "job", r.Name, "left", held.Left)
	}
}

// stand stands for election, and runs the job while this process leads.
func (r *runner) stand(ctx context.Context) error {
	if !r.joined.Load() { // before there is a leader, so that a tick without one counts as missed
		if _, err := r.s.join(ctx, r); err != nil {
			return err
		}
	}
	return r.election.Run(ctx, func(bound context.Context, lease *lockkeeper.Lease) error {
		r.s.cfg.Logger.Info("leads a job", "schedule", r.s.cfg.Name, "job", r.Name, "fence", lease.Fence())
		return r.lead(ctx, bound, lease)
	})
}

// lead runs the job until the term ends, or there is no progress.
func (r *runner) lead(ctx, bound context.Context, lease *lockkeeper.Lease) error {
	for failures := 0; bound.Err() == nil; {
		_, err := r.turn(ctx, bound, lease)
		switch {
		case err == nil:
			failures = 0
			continue
		case bound.Err() != nil:
		case errors.Is(err, errNoProgress), errors.Is(err, errUntold), errors.Is(err, errUnable), failures+1 >= resignAfter:
			return fmt.Errorf("resigned as the leader: %w", err)
		}
		failures++
		if rest(bound, backoff.Delay(failures)) != nil {
			break
		}
	}
	return context.Cause(bound)
}

// next reads the job's state from Redis, and returns the next run.
func (r *runner) next(ctx context.Context) (work, error) {
	if err := r.followFormer(ctx); err != nil {
		return work{}, err
	}
	st, err := r.s.join(ctx, r)
	if err != nil {
		return work{}, err
	}
	return r.Job.next(st, r.s.cfg.Now()), nil
}

// rest waits until w is due, or the state may have changed. refresh finds changes that no message told
// r.wake of.
func (r *runner) rest(ctx context.Context, w work) error {
	r.awaited.Store(&w)
	defer r.awaited.Store(nil)
	d := time.Hour
	if w.kind != "" {
		d = min(d, w.at.Sub(r.s.cfg.Now()))
	}
	return backoff.Sleep(ctx, d, r.wake)
}

// rest sleeps, or returns ctx's error.
func rest(ctx context.Context, d time.Duration) error { return backoff.Sleep(ctx, d, nil) }
