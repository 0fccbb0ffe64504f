package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A worker that flushed a partly loaded Redis could overwrite correct rows. A load therefore holds a lease that stops
// the workers, and only then determines what Redis has lost.

// begin finds out what Redis has lost. Unless this is a dry run, it keeps the workers from writing.
func (l *loader) begin(ctx context.Context) error {
	j := l.Job
	spansHashSlots, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return err
	}
	// Both functions return the control hash, which holds the job's state in Redis.
	readControl := l.stopWorkers
	if l.opts.DryRun {
		readControl = j.Ledger.ReadControl
	}
	c, err := readControl(ctx)
	if err != nil {
		return err
	}
	isLost, err := l.Guard.IsLost(ctx, l.Database(), c)
	if err != nil {
		return err
	}
	l.rolledBack, err = l.Guard.IsRolledBack(ctx, l.Database(), c)
	if err != nil {
		return err
	}
	l.halted = c.IsHalted() || isLost || l.rolledBack
	l.loaded = c.LoadedTables()
	// In a Redis Cluster, canary keys show which hash slots a known loss affects, and can also reveal a new loss.
	needsCanaries := l.halted || c.HasCanaries()
	if spansHashSlots && needsCanaries {
		return l.recordLostSlots(ctx, c)
	}
	return nil
}

// stopWorkers acquires the load lease, which keeps later epochs from writing. It then claims the job, so that the
// database rejects any in-flight batch from an earlier epoch.
func (l *loader) stopWorkers(ctx context.Context) (c ledger.Control, err error) {
	j := l.Job
	c, err = l.Guard.BindDatabase(ctx, l.Database())
	if err != nil {
		return c, err
	}
	// A job that has never had an active worker has no canary keys yet.
	c, err = j.Ledger.EnsureCanaries(ctx, c, j.Log)
	if err != nil {
		return c, err
	}
	l.lease, err = j.Ledger.BeginLoad(ctx)
	if err != nil {
		return c, err
	}
	epoch, err := l.opts.ClaimJob(ctx)
	if err != nil {
		return c, err
	}
	c, err = l.lease.RecordEpoch(ctx, epoch)
	if err != nil {
		return c, err
	}
	return l.Guard.HaltIfRolledBack(ctx, l.Database(), c)
}

// releaseWorkers lets the workers resume, even if ctx is canceled. If it fails, they resume when the lease expires.
func (l *loader) releaseWorkers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.RequestTimeout)
	defer cancel()
	if l.lease == nil {
		return
	}
	if err := l.lease.Release(ctx); err != nil {
		return
	}
	_ = l.Job.Ledger.RequestPass(ctx) // on failure, the worker waits for its next interval
}

func (l *loader) renewLease(ctx context.Context) error {
	if l.opts.DryRun {
		return nil
	}
	return l.lease.Renew(ctx)
}

// recordLostSlots determines which hash slots of a Redis Cluster have lost their data, as shown by a missing canary key.
// It recreates the missing canary keys with the value "lost", so that endHalt can detect a second loss during the load.
func (l *loader) recordLostSlots(ctx context.Context, c ledger.Control) (err error) {
	j := l.Job
	canaries, err := l.readCanaries(ctx, c)
	if err != nil {
		if script.Denied(err.Error()) && !c.HasCanaries() {
			return nil // the workers lack the permission for canary keys too, so every slot counts as lost
		}
		return err
	}
	isNewLoss := canaries.HasMissing()
	if isNewLoss {
		l.halted = true
		l.loaded = nil // the new loss may have erased what earlier loads restored
	}
	if l.halted {
		l.canaries = canaries
	}
	if !isNewLoss || l.opts.DryRun {
		return nil
	}
	if _, err := j.Ledger.HaltForCanary(ctx, c); err != nil {
		return err
	}
	l.canaries, err = j.Ledger.CreateCanaries(ctx, c)
	return err
}

// readCanaries reads the canary keys. It first saves the FLUSHALL statistics, which endHalt needs to confirm them.
func (l *loader) readCanaries(ctx context.Context, c ledger.Control) (ledger.Canaries, error) {
	stats, err := l.Job.Ledger.ReadFlushAllStats(ctx)
	if err != nil {
		return nil, err
	}
	l.flushAllStats = stats
	return l.Job.Ledger.ReadCanaries(ctx, c)
}
