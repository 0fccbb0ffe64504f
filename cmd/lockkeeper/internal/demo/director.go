package demo

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A director causes the faults, one after the other.
type director struct {
	board *board
	fleet *fleet
	ttl   time.Duration
	total time.Duration
}

// patience returns how long the director waits for an expected event.
func (d *director) patience() time.Duration { return 10*time.Second + 5*d.ttl }

// run causes both faults and waits for their effects. It returns an error if one is missing.
func (d *director) run(ctx context.Context) error {
	if !d.someActive(ctx, "") {
		return d.missed(ctx, "no worker became active")
	}

	d.at(ctx, d.total/3)
	if err := d.killActive(ctx); err != nil {
		return err
	}

	d.at(ctx, d.total*11/20)
	return d.freezeActive(ctx)
}

// at waits until a time since the start of the show.
func (d *director) at(ctx context.Context, offset time.Duration) {
	pause(ctx, time.Until(d.board.start.Add(offset)))
}

// someActive waits until a worker other than the named one is active.
func (d *director) someActive(ctx context.Context, other string) bool {
	return d.board.wait(ctx, d.patience(), func() bool { return d.board.active != "" && d.board.active != other })
}

// missed returns an error about a missing event, or the reason why the show has ended.
func (d *director) missed(ctx context.Context, format string, args ...any) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	return fmt.Errorf(format, args...)
}

// activeProcess waits for an active worker and returns its process, or nil.
func (d *director) activeProcess(ctx context.Context) *process {
	if !d.someActive(ctx, "") {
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

func (d *director) killActive(ctx context.Context) error {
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
		d.board.workers[p.name].what = "killed"
		d.board.workers[p.name].since = now
		d.board.out("killed", p.name, now)
		d.board.say(now, "%s is KILLED while it is active (SIGKILL)", p.name)
	})
	if !d.someActive(ctx, p.name) {
		return d.missed(ctx, "no worker took over from %s, which was killed", p.name)
	}

	return nil
}

// freezeActive stops the active worker between reading a batch and writing it. It continues the worker
// after more than a TTL, when another one has written, and waits until the database refuses the stale
// write.
func (d *director) freezeActive(ctx context.Context) error {
	var p *process
	// On a busy machine, a worker can lose its lease before it has read a batch. Then the next one is
	// stopped.
	for tries := 0; p == nil; tries++ {
		active := d.activeProcess(ctx)
		if active == nil || tries == 5 {
			return d.missed(ctx, "no worker stayed active for long enough to be stopped")
		}

		d.board.tell("lock loss detection is now disabled on %s", active.name)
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

// freeze stops a worker that has read a batch. It returns false if the worker has lost its lease before.
func (d *director) freeze(ctx context.Context, p *process) (bool, error) {
	if err := p.tell(cmdFreeze); err != nil {
		return false, fmt.Errorf("tell %s to stop: %w", p.name, err)
	}

	isStopped := func() bool { return d.board.workers[p.name].what == "stopped" }
	d.board.wait(ctx, d.patience(), func() bool { return isStopped() || d.board.active != p.name })
	var stopped bool
	d.board.change(func() { stopped = isStopped() })
	if !stopped {
		return false, p.tell(cmdNeverMind)
	}

	if err := stop(p.cmd.Process); err != nil {
		return false, fmt.Errorf("stop %s: %w", p.name, err)
	}

	return true, nil
}

// thaw continues a stopped worker after it has lost its lease, and waits for the refused write.
func (d *director) thaw(ctx context.Context, p *process) error {
	frozen := time.Now()
	var batches, refused int
	if !d.someActive(ctx, p.name) {
		return d.missed(ctx, "no worker took over from %s, which was stopped", p.name)
	}

	d.board.change(func() { batches, refused = d.board.batches, d.board.refused })
	if !d.board.wait(ctx, d.patience(), func() bool { return d.board.batches > batches }) {
		return d.missed(ctx, "the worker that took over from %s wrote nothing", p.name)
	}

	pause(ctx, time.Until(frozen.Add(d.ttl+d.ttl/4)))
	d.board.tell("%s resumes after %.2f s and tries to write its stale batch", p.name, time.Since(frozen).Seconds())
	if err := errors.Join(resume(p.cmd.Process), p.tell(cmdGoOn)); err != nil {
		return fmt.Errorf("continue %s: %w", p.name, err)
	}

	if !d.board.wait(ctx, d.patience(), func() bool { return d.board.refused > refused }) {
		return d.missed(ctx, "the stale write from %s was not refused", p.name)
	}

	return nil
}
