package guard

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// This file predicts whether a worker would halt the job, for callers that must not halt it themselves.

// IsEmptied reports whether the job is halted, or will be as soon as a worker notices that Redis has lost its
// data. It writes nothing.
func (g *Guard) IsEmptied(ctx context.Context, db Database) (bool, error) {
	if g.AcceptEmpty {
		return false, nil
	}
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return false, err
	}
	if control.IsHalted() {
		return true, nil
	}
	if !isBound(control) {
		return g.IsLost(ctx, db, control)
	}

	rolledBack, err := g.IsRolledBack(ctx, db, control)
	if err != nil {
		return false, err
	}
	if rolledBack {
		return true, nil
	}
	return g.hasEmptiedPrimary(ctx, control)
}

// IsLost reports whether Redis has lost the job's own keys, and no process has dealt with that yet.
func (g *Guard) IsLost(ctx context.Context, db Database, control ledger.Control) (bool, error) {
	claimed, err := g.wasClaimed(ctx, db)
	if err != nil {
		return false, err
	}
	if !claimed || isBound(control) {
		return false, nil
	}

	// The database has a claim, but Redis names no database. That is no loss if the job's first worker started
	// between the two reads. A worker writes to Redis before it claims the job, so a second read would show it.
	latest, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return false, err
	}
	if isBound(latest) {
		return latest.IsHalted(), nil
	}

	diagnosis, err := g.diagnoseLoss(ctx, db, latest)
	if err != nil {
		return false, err
	}
	return g.Job.Ledger.IsLost(ctx, latest, claimed, diagnosis.evidence)
}

// hasEmptiedPrimary reports whether the canary keys show that a Redis Cluster primary has lost its data.
func (g *Guard) hasEmptiedPrimary(ctx context.Context, control ledger.Control) (bool, error) {
	if !control.HasCanaries() {
		return false, nil
	}
	usesOtherSlots, err := g.Job.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return false, err
	}
	if !usesOtherSlots {
		return false, nil
	}
	return g.Job.Ledger.HasEmptiedPrimary(ctx, control)
}
