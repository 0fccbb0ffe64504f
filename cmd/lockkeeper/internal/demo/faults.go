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
func (d *faultInjector) timeout() time.Duration { return 10*time.Second + 5*d.ttl }

// run injects both faults. It returns an error if either doesn't have the expected effect.
func (d *faultInjector) run(ctx context.Context) error {
	if !d.awaitActive(ctx, "") {
		return d.missed(ctx, "no worker became active")
	}

	d.sleepUntil(ctx, d.total/3)
	if err := d.killActive(ctx); err != nil {
		return err
	}

	d.sleepUntil(ctx, d.total*11/20)
	return d.freezeActive(ctx)
}

// sleepUntil sleeps until the given offset from the start of the demo.
func (d *faultInjector) sleepUntil(ctx context.Context, offset time.Duration) {
	pause(ctx, time.Until(d.board.start.Add(offset)))
}

// awaitActive waits until a worker other than the named one is active.
func (d *faultInjector) awaitActive(ctx context.Context, other string) bool {
	return d.board.wait(ctx, d.timeout(), func() bool { return d.board.active != "" && d.board.active != other })
}

// missed returns an error for an event that didn't occur, or the cause if ctx is canceled.
func (d *faultInjector) missed(ctx context.Context, format string, args ...any) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	return fmt.Errorf(format, args...)
}

// activeProcess waits for an active worker and returns its process, or nil.
func (d *faultInjector) activeProcess(ctx context.Context) *process {
	if !d.awaitActive(ctx, "") {
		return nil
	}

	d.board.mu.Lock()
	defer d.board.mu.Unlock()

	for _, p := range d.fleet.processes {
		if p.name == d.board.active {
			return p
		}
	}

	return nil
}

func (d *faultInjector) killActive(ctx context.Context) error {
	p := d.activeProcess(ctx)
	if p == nil {
		return d.missed(ctx, "there was no active worker to kill")
	}

	err := p.kill()
	now := time.Now()
	if err != nil {
		return fmt.Errorf("kill %s: %w", p.name, err)
	}

	d.board.change(func() {
		d.board.workers[p.name].state = "killed"
		d.board.workers[p.name].since = now
		d.board.markInactive("killed", p.name, now)
		d.board.logLocked(now, "%s is KILLED while it is active (SIGKILL)", p.name)
	})
	if !d.awaitActive(ctx, p.name) {
		return d.missed(ctx, "no worker took over from %s, which was killed", p.name)
	}

	return nil
}

// freezeActive suspends the active worker between reading a batch and writing it. Once the TTL has passed and
// another worker has written, it resumes the first and waits for the database to reject its stale write.
func (d *faultInjector) freezeActive(ctx context.Context) error {
	var p *process
	// On a busy host, a worker can lose its lease before it reads a batch. If so, try its successor.
	for tries := 0; p == nil; tries++ {
		active := d.activeProcess(ctx)
		if active == nil || tries == 5 {
			return d.missed(ctx, "no worker stayed active for long enough to be stopped")
		}

		d.board.log("lock loss detection is now disabled on %s", active.name)
		stopped, err := d.freeze(ctx, active)
		if err != nil {
			return err
		}

		if stopped {
			p = active
		}
	}

	return d.thaw(ctx, p)
}

// freeze suspends a worker once it has read a batch. It returns false if the worker loses its lease first.
func (d *faultInjector) freeze(ctx context.Context, p *process) (bool, error) {
	if err := p.send(cmdFreeze); err != nil {
		return false, fmt.Errorf("tell %s to stop: %w", p.name, err)
	}

	isStopped := func() bool { return d.board.workers[p.name].state == "stopped" }
	d.board.wait(ctx, d.timeout(), func() bool { return isStopped() || d.board.active != p.name })
	var stopped bool
	d.board.change(func() { stopped = isStopped() })
	if !stopped {
		return false, p.send(cmdCancelFreeze)
	}

	if err := stop(p.cmd.Process); err != nil {
		return false, fmt.Errorf("stop %s: %w", p.name, err)
	}

	return true, nil
}

// thaw resumes a suspended worker after it has lost its lease, and waits for its write to be rejected.
func (d *faultInjector) thaw(ctx context.Context, p *process) error {
	frozen := time.Now()
	var batches, refused int
	if !d.awaitActive(ctx, p.name) {
		return d.missed(ctx, "no worker took over from %s, which was stopped", p.name)
	}

	d.board.change(func() { batches, refused = d.board.batches, d.board.refused })
	if !d.board.wait(ctx, d.timeout(), func() bool { return d.board.batches > batches }) {
		return d.missed(ctx, "the worker that took over from %s wrote nothing", p.name)
	}

	pause(ctx, time.Until(frozen.Add(d.ttl+d.ttl/4)))
	d.board.log("%s resumes after %.2f s and tries to write its stale batch", p.name, time.Since(frozen).Seconds())
	if err := errors.Join(resume(p.cmd.Process), p.send(cmdResume)); err != nil {
		return fmt.Errorf("continue %s: %w", p.name, err)
	}

	if !d.board.wait(ctx, d.timeout(), func() bool { return d.board.refused > refused }) {
		return d.missed(ctx, "the stale write from %s was not refused", p.name)
	}

	return nil
}
