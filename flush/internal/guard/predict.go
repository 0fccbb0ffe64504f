package guard

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file predicts whether a worker would halt the job or refuse its database, for callers that must write nothing.

// PreviewBinding fails with ErrOtherDatabase if a worker would refuse db, now or after the migration. db must keep
// checkpoints. Unlike CheckBinding, it doesn't challenge the active worker, so it can mistake a replica for a copy.
func (g *Guard) PreviewBinding(ctx context.Context, db Database) error {
	if g.AdoptDatabase {
		return nil
	}
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil || !isBound(control) {
		return err
	}

	known := control.Locations()
	binding, err := g.verifyIdentity(ctx, db, control)
	if errors.Is(err, sqlfence.ErrNoTable) {
		location, err := db.Store.ReadLocation(ctx, known.Current)
		if err != nil || known.IsHome(location) { // the job's own database has lost Lockkeeper's tables
			return err
		}
		return g.checkIdentity(ctx, control, ledger.Binding{Identity: noIdentity})
	}
	if err != nil {
		return err
	}
	if !known.Admits(*binding.Location) {
		return copyError(known, *binding.Location)
	}
	return nil
}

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
