package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Flush performs operator actions on a flush job.
type Flush struct {
	*flush.Engine
	Hints
	Job   string
	Locks *lockkeeper.Client // on the same Redis as the Engine

	// Inspect returns the current state of the job and its lock. Its errors aren't passed through Hints.Explain.
	Inspect func(context.Context) (flush.Status, lockkeeper.State, error)

	// NamesOf returns the names of a table's mappings. It is required only for actions on a table.
	NamesOf func(table string) []string

	// IsObserver means that Engine is from flush.NewObserver, and so knows the mappings' names but not their tables.
	IsObserver bool
}

// forTable calls action with each name that the engine needs in order to select a table's mappings, or the whole job if
// table is "".
func (f *Flush) forTable(table string, action func(name string) error) error {
	if table == "" || !f.IsObserver {
		return action(table)
	}

	var errs []error
	for _, name := range f.NamesOf(table) {
		errs = append(errs, action(name))
	}

	return errors.Join(errs...)
}

// sendRequest calls sendConfirmed for the job, passing send's error through Hints.Explain.
func (f *Flush) sendRequest(ctx context.Context, send func() error) error {
	return sendConfirmed(ctx, f.Locks, flush.LockName(f.Job), func() error { return f.explain(send()) })
}

// selects reports whether an action on table applies to the mapping called name. For both, "" means the whole job.
func (f *Flush) selects(table, name string) bool {
	return name == table || (table != "" && slices.Contains(f.NamesOf(table), name))
}

// Now asks the active worker to start a pass immediately.
func (f *Flush) Now(ctx context.Context) (string, error) {
	s, lock, err := f.Inspect(ctx)
	if err != nil {
		return "", err
	}

	progress := monitor.JudgeProgress(s, lock)
	halt := progress.Halt()
	if halt != nil && halt.Reason.StopsWholeJob() {
		return "", f.HaltError(s, halt.Reason)
	}

	if pause := progress.Find(flushstate.JobPaused); pause != nil {
		p := s.Pauses[pause.Index]
		return "", refuse("%s was paused %s: nothing is flushed until %s", f.Job, monitor.PausedBy(p.By, p.Since, time.Since(p.Since)), f.untilResumed("resume"))
	}

	if progress.Vacancy() != nil {
		return "", refuse("%s has no active worker; a new worker flushes immediately, so start one: %s", f.Job, f.Command("run"))
	}

	if err := f.sendRequest(ctx, func() error { return f.Engine.Now(ctx) }); err != nil {
		return "", err
	}

	message := holderName(lock) + " was asked to flush now"
	if s.Dirty > 0 || !s.Polls {
		message += "; " + text.Count(s.Dirty, "key is pending", "keys are pending")
	}

	if halt != nil {
		return "", f.haltErrorAfter(message+", but ", s, halt.Reason)
	}

	return message, nil
}

// HaltError returns a [monitor.DecisionError] with the recovery options of a halted job.
func (f *Flush) HaltError(s flush.Status, reason flushstate.Reason) error {
	return f.haltErrorAfter("", s, reason)
}

// haltErrorAfter is HaltError for an action that took partial effect, which prefix describes.
func (f *Flush) haltErrorAfter(prefix string, s flush.Status, reason flushstate.Reason) error {
	summary := prefix + monitor.SummarizeHalt(reason, f.Job, s.Gap)
	if reason == flushstate.RedisEmptied {
		summary += "\n  " + monitor.CheckRedisURL
	}

	return &monitor.DecisionError{Message: summary, Choices: monitor.ListChoices(reason, s, f.Command)}
}

// An Acceptance specifies which kinds of data loss an operator accepts.
type Acceptance struct {
	Empty    bool // Redis has lost the job's data
	Restored bool // consumed entries may be written twice or stay lost
}

// covers reports whether the acceptance may end a halt. A restart from an older snapshot is a loss of both kinds.
func (a Acceptance) covers(halt flushstate.Reason) bool {
	switch halt {
	case flushstate.RedisEmptied:
		return a.Empty
	case flushstate.Restored:
		return a.Restored
	}

	return a.Empty || a.Restored
}

// Accept resumes a job that halted after data loss, even if it is also paused. It refuses if the job is halted for
// another kind of loss. A restore is never accepted in advance, because that could hide one that the operator doesn't
// know about.
func (f *Flush) Accept(ctx context.Context, accepted Acceptance) (string, error) {
	s, lock, err := f.Inspect(ctx)
	if err != nil {
		return "", err
	}

	halt := monitor.JudgeProgress(s, lock).Halt()
	if halt == nil && !accepted.Empty {
		return "", refuse("%s is not halted by a restore, so there is nothing to accept (only an active worker can detect one); see %s", f.Job, f.Command("status"))
	}

	if halt != nil && !accepted.covers(halt.Reason) {
		return "", f.HaltError(s, halt.Reason)
	}

	accept := f.AcceptEmpty // ends both halts if the job has both
	if halt != nil && halt.Reason == flushstate.Restored {
		accept = f.AcceptRestored
	}

	err = f.sendRequest(ctx, func() error { return errors.Join(accept(ctx), f.Engine.Resume(ctx, ""), f.Engine.Now(ctx)) })
	if err != nil {
		return "", err
	}

	return f.describeAccepted(s), nil
}

// describeAccepted describes the consequences of Accept for a job that had the status s.
func (f *Flush) describeAccepted(s flush.Status) string {
	entries := "entries that reappeared in Redis are written a second time, and entries missing from the database stay lost; " +
		"any in-doubt entries are parked; see " + f.Command("status")
	keys := f.Job + " resumed with the current contents of Redis"
	if s.Mappings.NeedLoad > 0 {
		keys += ": keys that the application writes will overwrite their rows"
	}

	isEmptied := s.Emptied != nil
	isRestored := !s.Restored.IsZero()
	switch {
	case isEmptied && isRestored:
		return keys + "; " + entries
	case isEmptied:
		return keys
	case isRestored:
		return f.Job + " resumed consuming: " + entries
	}

	return f.Job + " was not halted on this Redis, so there was no halt to end; any data loss that no worker has reported yet is now accepted"
}

// PauseOf returns the pause for a table, or for the whole job if table is "". It returns nil if there is none.
func PauseOf(s flush.Status, table string) *flush.Pause {
	for i := range s.Pauses {
		if s.Pauses[i].Table == table {
			return &s.Pauses[i]
		}
	}

	return nil
}

// holderName returns the name of a lock's holder.
func holderName(lock lockkeeper.State) string {
	if lock.Holder.Foreign || lock.Holder.Label == "" {
		return lock.Holder.String()
	}

	return text.Line(lock.Holder.Label)
}

// DescribeScope names a table of the job, or the job itself if table is "".
func (f *Flush) DescribeScope(table string) string {
	if table == "" {
		return f.Job
	}

	return fmt.Sprintf("table %s of job %s", table, f.Job)
}

// Pause suspends the job, or a table's mappings, until it is resumed.
func (f *Flush) Pause(ctx context.Context, p flush.Pause) (string, error) {
	s, _, err := f.Inspect(ctx)
	if err != nil {
		return "", err
	}

	pause := func(name string) error {
		named := p
		named.Table = name
		return f.Engine.Pause(ctx, named)
	}

	if err := f.sendRequest(ctx, func() error { return f.forTable(p.Table, pause) }); err != nil {
		return "", err
	}

	resume := f.untilResumed("resume")
	if p.Table != "" {
		resume = f.untilResumed("resume --table", p.Table)
	}

	message := fmt.Sprintf("%s is paused", f.DescribeScope(p.Table))
	if i := slices.IndexFunc(s.Pauses, func(old flush.Pause) bool { return f.selects(p.Table, old.Table) }); i >= 0 {
		message += wasPaused(s.Pauses[i].By, s.Pauses[i].Reason)
	}

	return message + "; changes stay in Redis until " + resume, nil
}

// Resume resumes a table's mappings, or the job if table is "".
func (f *Flush) Resume(ctx context.Context, table string) (string, error) {
	s, lock, err := f.Inspect(ctx)
	if err != nil {
		return "", err
	}

	resume := func(name string) error { return f.Engine.Resume(ctx, name) }
	if err := f.sendRequest(ctx, func() error { return f.forTable(table, resume) }); err != nil {
		return "", err
	}

	if halt := monitor.JudgeProgress(s, lock).Halt(); halt != nil {
		return "", f.haltErrorAfter(f.DescribeScope(table)+" is not paused now, but ", s, halt.Reason)
	}

	message, others := " was not paused", ""
	for _, p := range s.Pauses {
		if !f.selects(table, p.Table) {
			others += fmt.Sprintf("; %s is still paused by %s: %s", f.DescribeScope(p.Table), text.Line(p.By), text.Line(p.Reason))
			continue
		}

		message = " resumed"
		if p.ChangesMeaning {
			others += fmt.Sprintf("; confirmed the change in how %s interprets its Redis keys", p.Table)
		}
	}

	return f.DescribeScope(table) + message + others, nil
}

// A StepDown is a pending request for the active worker to step down.
type StepDown struct {
	Who   string // the worker's label
	Epoch int64  // the worker's current epoch

	flush  *Flush
	before lockkeeper.State
}

// StepDown asks the active worker to hand off to a standby. If fence is set, it must match that worker's fencing token.
func (f *Flush) StepDown(ctx context.Context, fence lockkeeper.Fence) (*StepDown, error) {
	s, lock, err := f.Inspect(ctx)
	switch {
	case err != nil:
		return nil, err
	case !lock.Held:
		return nil, refuse("%s has no active worker to step down", f.Job)
	case fence.Valid() && lock.Holder.Fence != fence:
		return nil, refuse("%s has since become the active worker, and was not asked to step down", holderName(lock))
	case lock.Holder.Foreign || s.Epoch == 0:
		return nil, refuse("%s holds the lock for %s but has not started flushing, so it can't step down", holderName(lock), f.Job)
	}

	return &StepDown{holderName(lock), s.Epoch, f, lock}, f.sendRequest(ctx, func() error { return f.Engine.StepDown(ctx, s.Epoch) })
}

// Wait blocks until a new epoch is active, or until there is neither an active worker nor another standby. It returns a
// message that describes the outcome.
func (d *StepDown) Wait(ctx context.Context, interval time.Duration) (string, error) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-ticker.C:
		}

		s, lock, err := d.flush.Inspect(ctx)
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case err != nil:
			return "", err
		case lock.Held && lock.Holder.Fence != d.before.Holder.Fence && s.Epoch > d.Epoch:
			return fmt.Sprintf("%s has stepped down; %s is active (epoch %d)", d.Who, holderName(lock), s.Epoch), nil
		case !lock.Held && !hasOtherStandby(s, d.Who):
			return d.Who + " has stepped down; no worker is active, and there is no other standby", nil
		}
	}
}

// hasOtherStandby reports whether a worker with a different label could take over.
func hasOtherStandby(s flush.Status, label string) bool {
	return slices.ContainsFunc(s.Members, func(m flush.Member) bool {
		return m.Label != label && m.Ready && m.Age < flush.MemberTimeout
	})
}
