package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Flush carries out users' requests about the job of a flush.
type Flush struct {
	*flush.Engine
	Hints
	Job string

	// Look returns the present state of the job, and of its lock. Its errors are explained
	// already.
	Look func(context.Context) (flush.Status, lockkeeper.State, error)
}

// Now asks the active process for a pass at once.
func (f *Flush) Now(ctx context.Context) (string, error) {
	s, lock, err := f.Look(ctx)
	if err != nil {
		return "", err
	}
	if s.Emptied != nil {
		return "", f.HoldError()
	}
	if p := PauseOf(s, ""); p != nil {
		return "", refuse("%s is paused %s: nothing is flushed until %s", f.Job, monitor.PausedBy(p.By, p.Since, time.Since(p.Since)), f.Command("resume"))
	}
	if !lock.Held {
		return "", refuse("no process of %s is active; the next one begins with a pass anyway; start one: %s", f.Job, f.Command("run"))
	}
	if err := f.Engine.Now(ctx); err != nil {
		return "", f.explain(err)
	}
	return fmt.Sprintf("%s is asked for a pass; %s", nameOf(lock), text.Count(s.Dirty, "key waits", "keys wait")), nil
}

// HoldError returns the refusal for a job that holds, with the ways to end the hold.
func (f *Flush) HoldError() error {
	return refuse("Redis has lost the data of %s, and the job changes no row until you decide; %s", f.Job, monitor.WaysOutOfHold(f.Command))
}

// AcceptEmpty ends the hold of a job whose data Redis has lost, and the pause of the job.
func (f *Flush) AcceptEmpty(ctx context.Context) (string, error) {
	s, _, err := f.Look(ctx)
	if err != nil {
		return "", err
	}
	if err := errors.Join(f.Engine.AcceptEmpty(ctx), f.Engine.Resume(ctx, ""), f.Engine.Now(ctx)); err != nil {
		return "", f.explain(err)
	}
	said := f.Job + " goes on with what Redis has now: keys that the application writes replace their rows"
	if s.Emptied == nil {
		said += "; no process had reported a loss"
	}
	return said, nil
}

// PauseOf returns the pause of the job, or of the mapping of a table, or nil.
func PauseOf(s flush.Status, table string) *flush.Pause {
	for i := range s.Pauses {
		if s.Pauses[i].Table == table {
			return &s.Pauses[i]
		}
	}
	return nil
}

// nameOf returns the name of a lock's holder.
func nameOf(lock lockkeeper.State) string {
	if lock.Holder.Foreign || lock.Holder.Label == "" {
		return lock.Holder.String()
	}
	return text.Line(lock.Holder.Label)
}

// part names the job, or the mapping of a table.
func (f *Flush) part(table string) string {
	if table == "" {
		return f.Job
	}
	return fmt.Sprintf("the table %s of %s", table, f.Job)
}

// Pause stops the job, or the mapping of a table, until it is resumed.
func (f *Flush) Pause(ctx context.Context, p flush.Pause) (string, error) {
	s, _, err := f.Look(ctx)
	if err != nil {
		return "", err
	}
	if err := f.Engine.Pause(ctx, p); err != nil {
		return "", f.explain(err)
	}
	resume := "resume"
	if p.Table != "" {
		resume += " --table " + p.Table
	}
	said := fmt.Sprintf("%s is paused; its changes are kept until %s", f.part(p.Table), f.Command(resume))
	if old := PauseOf(s, p.Table); old != nil {
		said += wasPaused(old.By, old.Reason)
	}
	return said, nil
}

// Resume ends the pause of the job, or of the mapping of a table.
func (f *Flush) Resume(ctx context.Context, table string) (string, error) {
	s, _, err := f.Look(ctx)
	if err != nil {
		return "", err
	}
	if err := f.Engine.Resume(ctx, table); err != nil {
		return "", f.explain(err)
	}
	if s.Emptied != nil {
		return "", refuse("%s has no pause now, but %s", f.part(table), f.HoldError())
	}
	said := f.part(table) + " goes on"
	if PauseOf(s, table) == nil {
		said = f.part(table) + " was not paused"
	}
	for _, p := range s.Pauses {
		if p.Table != table {
			said += fmt.Sprintf("; %s is still paused by %s: %s", f.part(p.Table), text.Line(p.By), text.Line(p.Reason))
		}
	}
	return said, nil
}

// A StepDown is the request to an active process to hand over.
type StepDown struct {
	Who   string // the process
	Epoch int64  // in which it is active

	flush  *Flush
	before lockkeeper.State
}

// StepDown asks the active process to hand over to a standby. With a fence, it only asks the
// process whose lock has that fence.
func (f *Flush) StepDown(ctx context.Context, fence lockkeeper.Fence) (*StepDown, error) {
	s, lock, err := f.Look(ctx)
	switch {
	case err != nil:
		return nil, err
	case !lock.Held:
		return nil, refuse("no process of %s is active, so none can step down", f.Job)
	case fence.Valid() && lock.Holder.Fence != fence:
		return nil, refuse("%s is active meanwhile, and was not asked to step down", nameOf(lock))
	case lock.Holder.Foreign || s.Epoch == 0:
		return nil, refuse("%s has the lock of %s, but has not begun to work: it can't be asked to step down", nameOf(lock), f.Job)
	}
	return &StepDown{nameOf(lock), s.Epoch, f, lock}, f.explain(f.Engine.StepDown(ctx, s.Epoch))
}

// Wait waits until another epoch is active, or until no process is active and none stands by. It
// returns a sentence that says which of the two has happened.
func (d *StepDown) Wait(ctx context.Context, interval time.Duration) (string, error) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-ticker.C:
		}
		s, lock, err := d.flush.Look(ctx)
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case err != nil:
			return "", err
		case lock.Held && lock.Holder.Fence != d.before.Holder.Fence && s.Epoch > d.Epoch:
			return fmt.Sprintf("%s has stepped down; %s is active (epoch %d)", d.Who, nameOf(lock), s.Epoch), nil
		case !lock.Held && !HasStandby(s, d.Who):
			return d.Who + " has stepped down; no process is active, and no other one stands by", nil
		}
	}
}

// HasStandby reports whether a process with another label could become active.
func HasStandby(s flush.Status, label string) bool {
	return slices.ContainsFunc(s.Members, func(m flush.Member) bool {
		return m.Label != label && m.Ready && m.Age < flush.MemberTimeout
	})
}

// AllParked returns all parked keys, or those of a table, in the order in which they were parked.
func (f *Flush) AllParked(ctx context.Context, table string) ([]flush.Parked, error) {
	byName := make(map[string]flush.Parked) // a key can come twice
	err := f.EachParked(ctx, func(p flush.Parked) bool {
		if table == "" || p.Table == table {
			byName[p.Name()] = p
		}
		return true
	})
	if err != nil {
		return nil, f.explain(err)
	}
	list := make([]flush.Parked, 0, len(byName))
	for _, p := range byName {
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b flush.Parked) int {
		return cmp.Or(a.First.Compare(b.First), cmp.Compare(a.Name(), b.Name()))
	})
	return list, nil
}

// Retried describes the result of RetryParked, which has marked n keys of a list.
func Retried(n, of int) string {
	said := text.Count(n, "key is marked again; it stays parked until it is flushed", "keys are marked again; each stays parked until it is flushed")
	if marked := of - n; marked > 0 {
		said += fmt.Sprintf("; %s already", text.Count(marked, "was marked", "were marked"))
	}
	return said
}
