package main

import (
	"context"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

const (
	// callAgainAfter is the pause of a user who waits for a lock, and whose library has returned an error.
	callAgainAfter = 100 * time.Millisecond

	// steadyFor is how long all calls must work before a client counts as recovered.
	steadyFor = time.Second
)

// outageResult is a worker's result for an outage under load.
type outageResult struct {
	Recovery       time.Duration `json:"recovery"` // from the return of Redis to the end of the last moment with failing calls
	CatchUp        time.Duration `json:"catch_up"` // until all earlier calls have returned
	HasRecovered   bool          `json:"has_recovered"`
	FailedCommands int           `json:"failed_commands"` // since Redis was back
	Healthy        rig.Usage     `json:"healthy"`
	Peak           rig.Usage     `json:"peak"`
}

// useOnce takes the n-th lock as the job says, and releases it.
func (j job) useOnce(ctx context.Context, s session, n int) error {
	if j.Deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, j.Deadline)
		defer cancel()
	}

	m := s.mutex(j.Name + ":" + strconv.Itoa(n))
	if j.Try {
		if err := m.try(ctx); err != nil {
			return err
		}

		return m.unlock(ctx)
	}

	if d, ok := m.(doer); ok {
		return d.do(ctx, func(context.Context) {})
	}

	for m.lock(ctx) != nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(callAgainAfter):
		}
	}

	return m.unlock(ctx)
}

// workCapacity finds out how many locks a healthy client can take and release in a second, each with a new name.
func workCapacity(ctx context.Context, l *link, j job, sys system) error {
	s, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}

	l.say("ready", nil)
	var names, done atomic.Int64
	var isOver atomic.Bool
	var callers sync.WaitGroup
	for range j.Goroutines {
		callers.Go(func() {
			for !isOver.Load() {
				if j.useOnce(ctx, s, int(names.Add(1))) == nil {
					done.Add(1)
				}
			}
		})
	}

	time.Sleep(j.For) // for the connections
	before := done.Load()
	time.Sleep(j.For)
	rate := float64(done.Load()-before) / j.For.Seconds()
	isOver.Store(true)
	callers.Wait()
	l.say("result", rate)
	return nil
}

// workOutage runs a load generator. The coordinator tells when Redis fails, and when it is back.
func workOutage(ctx context.Context, l *link, j job, sys system) error {
	s, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}

	generator := &rig.LoadGenerator{
		Rate: j.Rate, Command: s.(sharedSession).ownCommand,
		Call: func(ctx context.Context, n int) error { return j.useOnce(ctx, s, n) },
	}
	go generator.Run(ctx) // it ends with the process, because a library that has not recovered may never return
	l.say("ready", nil)
	var failed, back time.Time
	if err := l.hear(ctx, "fails", &failed); err != nil {
		return err
	}

	if err := l.hear(ctx, "back", &back); err != nil {
		return err
	}

	var r outageResult
	for catchUp := time.Duration(0); !r.HasRecovered && time.Since(back) < j.For; {
		time.Sleep(rig.Moment)
		tallies := generator.Tallies()
		if hasPendingBefore(tallies, back) {
			catchUp = time.Since(back)
		}

		r = judgeOutage(tallies, failed, back, time.Now())
		r.CatchUp = catchUp
		r.HasRecovered = time.Since(back) > max(r.Recovery+rig.SuccessTimeout, catchUp)+steadyFor
	}

	l.say("result", r)
	os.Exit(0) // the goroutine that waits for the end of the input may get no CPU if the library has not recovered
	return nil
}

func hasPendingBefore(tallies []rig.Tally, at time.Time) bool {
	for _, t := range tallies {
		if t.Pending > 0 && t.From.Add(rig.Moment).Before(at) {
			return true
		}
	}

	return false
}

// judgeOutage sums up the tallies of a load generator.
func judgeOutage(tallies []rig.Tally, failed, back, now time.Time) (r outageResult) {
	for _, t := range tallies {
		end := t.From.Add(rig.Moment)
		r.Peak = r.Peak.Max(t.Usage)
		if end.Before(failed) {
			r.Healthy = r.Peak
		}

		if !t.From.Before(back) {
			r.FailedCommands += t.FailedCommands
		}

		if isFinal := now.Sub(end) > rig.SuccessTimeout; isFinal && !t.Works() {
			r.Recovery = max(0, end.Sub(back))
		}
	}

	return r
}
