package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A worker that flushed a partly loaded Redis could overwrite correct rows. A load therefore holds a lease that stops
// the workers, and only then determines what Redis has lost.

// begin finds out what Redis has lost. Unless this is a dry run, it first stops the workers.
func (l *loader) begin(ctx context.Context) error {
	spansHashSlots, err := l.Job.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return err
	}

	// The control hash holds the job's state in Redis.
	var control ledger.Control
	if l.opts.DryRun {
		control, err = l.Job.Ledger.ReadControl(ctx)
	} else {
		control, err = l.stopWorkers(ctx)
	}
	if err != nil {
		return err
	}

	if err := l.detectLoss(ctx, control); err != nil {
		return err
	}

	needsCanaries := l.halted || control.HasCanaries()
	if spansHashSlots && needsCanaries {
		return l.checkHashSlots(ctx, control)
	}
	return nil
}

// stopWorkers keeps all workers from writing, and returns the control hash as it is afterward.
func (l *loader) stopWorkers(ctx context.Context) (ledger.Control, error) {
	control, err := l.Guard.BindDatabase(ctx, l.Database())
	if err != nil {
		return control, err
	}

	// A job that has never had an active worker has no canary keys yet.
	control, err = l.Job.Ledger.EnsureCanaries(ctx, control, l.Job.Log)
	if err != nil {
		return control, err
	}

	// The lease keeps the workers of later epochs from writing.
	l.lease, err = l.Job.Ledger.BeginLoad(ctx)
	if err != nil {
		return control, err
	}

	// Claiming the job starts a new epoch, so the database rejects any in-flight batch from an earlier epoch.
	epoch, err := l.opts.ClaimJob(ctx)
	if err != nil {
		return control, err
	}
	control, err = l.lease.RecordEpoch(ctx, epoch)
	if err != nil {
		return control, err
	}

	return l.Guard.HaltIfRolledBack(ctx, l.Database(), control)
}

// detectLoss notes in l whether Redis has lost the job's data, and which mappings have been loaded since.
func (l *loader) detectLoss(ctx context.Context, control ledger.Control) error {
	isLost, err := l.Guard.IsLost(ctx, l.Database(), control)
	if err != nil {
		return err
	}
	l.rolledBack, err = l.Guard.IsRolledBack(ctx, l.Database(), control)
	if err != nil {
		return err
	}

	l.halted = control.IsHalted() || isLost || l.rolledBack
	l.loaded = control.LoadedMappings()
	return nil
}

// checkHashSlots finds out which hash slots of a Redis Cluster have lost their data. Each slot has a small canary key,
// which disappears with that data:
//
//	Canary keys    Job       Result
//	some missing   any       a new loss, which halts the job
//	all present    halted    a known loss; their values show which slots it affected
//	all present    running   no loss
func (l *loader) checkHashSlots(ctx context.Context, control ledger.Control) error {
	canaries, err := l.startCanaryCheck(ctx, control)
	if err != nil {
		// If the Redis ACL denies access to canary keys and the job has none, the load continues without them.
		// l.canaries stays nil, so every slot counts as lost.
		if script.Denied(err.Error()) && !control.HasCanaries() {
			return nil
		}
		return err
	}

	if canaries.HasMissing() {
		return l.haltForNewLoss(ctx, control, canaries)
	}
	if l.halted {
		l.canaries = canaries
	}
	return nil
}

// startCanaryCheck reads the canary keys. It first saves how often the primaries have run FLUSHALL and FLUSHDB, which
// endHalt needs to detect a second loss.
func (l *loader) startCanaryCheck(ctx context.Context, control ledger.Control) (ledger.Canaries, error) {
	stats, err := l.Job.Ledger.ReadFlushAllStats(ctx)
	if err != nil {
		return nil, err
	}
	l.flushAllBaseline = stats
	return l.Job.Ledger.ReadCanaries(ctx, control)
}

// haltForNewLoss halts the job because canary keys are missing. A dry run only treats it as halted.
func (l *loader) haltForNewLoss(ctx context.Context, control ledger.Control, canaries ledger.Canaries) error {
	l.halted = true
	l.canaries = canaries
	// The new loss may have erased what earlier loads restored.
	l.loaded = nil
	if l.opts.DryRun {
		return nil
	}

	_, err := l.Job.Ledger.HaltForCanary(ctx, control)
	if err != nil {
		return err
	}

	// Recreate the missing canary keys with the value "lost", so that endHalt can detect a second loss.
	l.canaries, err = l.Job.Ledger.CreateCanaries(ctx, control)
	return err
}

// renewLeaseUnlessDryRun keeps the workers stopped. A dry run has no lease to renew.
func (l *loader) renewLeaseUnlessDryRun(ctx context.Context) error {
	if l.opts.DryRun {
		return nil
	}
	return l.lease.Renew(ctx)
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

	// If this request fails, the worker waits for its next interval.
	_ = l.Job.Ledger.RequestPass(ctx)
}
