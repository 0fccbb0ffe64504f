package guard

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// This file predicts whether a worker would halt the job, for callers that must not halt it themselves.

// IsEmptied reports whether the job is halted, or will be as soon as a worker notices that Redis has lost its data.
// It writes nothing.
func (g *Guard) IsEmptied(ctx context.Context, db Database) (bool, error) {
	if g.AcceptEmpty {
		return false, nil
	}
	c, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return false, err
	}
	if c.IsHalted() {
		return true, nil
	}
	if !isBound(c) {
		return g.IsLost(ctx, db, c)
	}
	rolledBack, err := g.IsRolledBack(ctx, db, c)
	if err != nil {
		return false, err
	}
	if rolledBack {
		return true, nil
	}
	return g.hasEmptiedPrimary(ctx, c)
}

// IsLost reports whether Redis has lost the job's own keys, and no process has dealt with that yet.
func (g *Guard) IsLost(ctx context.Context, db Database, c ledger.Control) (bool, error) {
	claimed, err := g.wasClaimed(ctx, db)
	if err != nil {
		return false, err
	}
	if !claimed || isBound(c) {
		return false, nil
	}
	// The job's first worker may have begun since c was read. It writes to Redis before it claims the job.
	c, err = g.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return false, err
	}
	if isBound(c) {
		return c.IsHalted(), nil
	}
	evidence, _, err := g.gatherFlushEvidence(ctx, db, c)
	if err != nil {
		return false, err
	}
	return g.Job.Ledger.IsLost(ctx, c, claimed, evidence)
}

// hasEmptiedPrimary reports whether the canary keys show that a Redis Cluster primary has lost its data.
func (g *Guard) hasEmptiedPrimary(ctx context.Context, c ledger.Control) (bool, error) {
	if !c.HasCanaries() {
		return false, nil
	}
	remote, err := g.Job.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return false, err
	}
	if !remote {
		return false, nil
	}
	return g.Job.Ledger.HasEmptiedPrimary(ctx, c)
}
