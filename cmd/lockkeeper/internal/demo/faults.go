package demo

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A faultInjector kills one active worker, and then suspends the next.
type faultInjector struct {
	board *board
	fleet *fleet
	ttl   time.Duration
	total time.Duration
}

// timeout returns how long to wait for an expected event.
func (i *faultInjector) timeout() time.Duration { return 10*time.Second + 5*i.ttl }

// run injects both faults. It returns an error if either doesn't have the expected effect.
func (i *faultInjector) run(ctx context.Context) error {
	if !i.awaitActive(ctx, "") {
		return i.missed(ctx, "no worker became active")
	}

	i.sleepUntil(ctx, i.total/3)
	if err := i.killActive(ctx); err != nil {
		return err
	}

	i.sleepUntil(ctx, i.total*11/20)
	return i.freezeActive(ctx)
}

// sleepUntil sleeps until the given offset from the start of the demo.
func (i *faultInjector) sleepUntil(ctx context.Context, offset time.Duration) {
	pause(ctx, time.Until(i.board.start.Add(offset)))
}

// awaitActive waits until a worker other than the named one is active.
func (i *faultInjector) awaitActive(ctx context.Context, other string) bool {
	return i.board.wait(ctx, i.timeout(), func() bool { return i.board.active != "" && i.board.active != other })
}

// missed returns an error for an event that didn't occur, or the cause if ctx is canceled.
func (i *faultInjector) missed(ctx context.Context, format string, args ...any) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	return fmt.Errorf(format, args...)
}

// activeProcess waits for an active worker and returns its process, or nil.
func (i *faultInjector) activeProcess(ctx context.Context) *process {
	if !i.awaitActive(ctx, "") {
		return nil
	}

	i.board.mu.Lock()
	defer i.board.mu.Unlock()

	for _, p := range i.fleet.processes {
		if p.name == i.board.active {
			return p
		}
	}

	return nil
}

func (i *faultInjector) killActive(ctx context.Context) error {
	p := i.activeProcess(ctx)
	if p == nil {
		return i.missed(ctx, "there was no active worker to kill")
	}

	err := p.kill()
	now := time.Now()
	if err != nil {
		return fmt.Errorf("kill %s: %w", p.name, err)
	}

	i.board.change(func() {
		i.board.workers[p.name].state = "killed"
		i.board.workers[p.name].since = now
		i.board.markInactive("killed", p.name, now)
		i.board.logLocked(now, "%s is KILLED while it is active (SIGKILL)", p.name)
	})
	if !i.awaitActive(ctx, p.name) {
		return i.missed(ctx, "no worker took over from %s, which was killed", p.name)
	}

	return nil
}

// freezeActive suspends the active worker between reading a batch and writing it. Once the TTL has passed and
// another worker has written, it resumes the first and waits for the database to reject its stale write.
func (i *faultInjector) freezeActive(ctx context.Context) error {
	var p *process
	// On a busy host, a worker can lose its lease before it reads a batch. If so, try its successor.
	for tries := 0; p == nil; tries++ {
		active := i.activeProcess(ctx)
		if active == nil || tries == 5 {
			return i.missed(ctx, "no worker stayed active for long enough to be stopped")
		}

		i.board.log("lock loss detection is now disabled on %s", active.name)
		stopped, err := i.freeze(ctx, active)
		if err != nil {
			return err
		}

		if stopped {
			p = active
		}
	}

	return i.thaw(ctx, p)
}

// freeze suspends a worker once it has read a batch. It returns false if the worker loses its lease first.
func (i *faultInjector) freeze(ctx context.Context, p *process) (bool, error) {
	if err := p.send(cmdFreeze); err != nil {
		return false, fmt.Errorf("tell %s to stop: %w", p.name, err)
	}

	isStopped := func() bool { return i.board.workers[p.name].state == "stopped" }
	i.board.wait(ctx, i.timeout(), func() bool { return isStopped() || i.board.active != p.name })
	var stopped bool
	i.board.change(func() { stopped = isStopped() })
	if !stopped {
		return false, p.send(cmdCancelFreeze)
	}

	if err := stop(p.cmd.Process); err != nil {
		return false, fmt.Errorf("stop %s: %w", p.name, err)
	}

	return true, nil
}

// thaw resumes a suspended worker after it has lost its lease, and waits for its write to be rejected.
func (i *faultInjector) thaw(ctx context.Context, p *process) error {
	frozen := time.Now()
	var batches, refused int
	if !i.awaitActive(ctx, p.name) {
		return i.missed(ctx, "no worker took over from %s, which was stopped", p.name)
	}

	i.board.change(func() { batches, refused = i.board.batches, i.board.refused })
	if !i.board.wait(ctx, i.timeout(), func() bool { return i.board.batches > batches }) {
		return i.missed(ctx, "the worker that took over from %s wrote nothing", p.name)
	}

	pause(ctx, time.Until(frozen.Add(i.ttl+i.ttl/4)))
	i.board.log("%s resumes after %.2f s and tries to write its stale batch", p.name, time.Since(frozen).Seconds())
	if err := errors.Join(resume(p.cmd.Process), p.send(cmdResume)); err != nil {
		return fmt.Errorf("continue %s: %w", p.name, err)
	}

	if !i.board.wait(ctx, i.timeout(), func() bool { return i.board.refused > refused }) {
		return i.missed(ctx, "the stale write from %s was not refused", p.name)
	}

	return nil
}
