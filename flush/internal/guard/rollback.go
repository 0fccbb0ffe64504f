package guard

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file detects Redis servers that have returned to an earlier state, as after loading an old snapshot. Their keys
// may then be older than their rows. Each server stores a position that only increases, and a copy is kept elsewhere: a
// primary's anchor is copied to the control hash, and the control hash's position to the database. A server that is
// behind its copy was rolled back.

// A rollback describes a Redis server that is behind its expected position.
type rollback struct {
	flushstate.Rollback
	slot    int // the slot of its anchor, or source.OwnSlot for the server that has the control hash
	verdict flushstate.Verdict
}

func (r rollback) haltsJob() bool { return r.verdict == flushstate.HaltJob }

func (r rollback) needsReport() bool { return r.verdict == flushstate.Report }

// affectsControl reports whether the control hash was rolled back, as opposed to an anchor.
func (r rollback) affectsControl() bool { return r.slot == source.OwnSlot }

// IsRolledBack reports whether the job is halted because Redis was rolled back, or will be as soon as a worker
// notices that. It writes nothing.
func (g *Guard) IsRolledBack(ctx context.Context, db Database, c ledger.Control) (bool, error) {
	if c.IsHalted() {
		return c.IsRolledBack(), nil
	}
	rollbacks, err := g.readRollbacks(ctx, db, c)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(rollbacks, rollback.haltsJob), nil
}

// readRollbacks reads the database's checkpoint, and returns the Redis servers that have lost writes. It returns none for
// a job that has never run.
func (g *Guard) readRollbacks(ctx context.Context, db Database, c ledger.Control) ([]rollback, error) {
	if !db.keepsCheckpoints() || !isBound(c) {
		return nil, nil
	}
	claimed, err := g.wasClaimed(ctx, db)
	if err != nil {
		return nil, err
	}
	if !claimed {
		return nil, nil
	}
	checkpoint, err := db.Store.ReadCheckpoint(ctx, g.Job.Name)
	if err != nil {
		return nil, err
	}
	c, err = g.Job.Ledger.ReadControl(ctx) // a worker may have advanced both positions
	if err != nil {
		return nil, err
	}
	return g.findRollbacks(ctx, c, flushstate.ParsePosition(checkpoint.Position))
}

// findRollbacks returns the Redis servers that have lost writes, with a verdict for each. It compares each primary's
// anchor with the position that the control hash records for it, and the control hash's own position with written, the
// position in the database's checkpoint.
func (g *Guard) findRollbacks(ctx context.Context, c ledger.Control, written flushstate.RedisPosition) (rollbacks []rollback, err error) {
	anchors := c.Anchors()
	for _, slot := range slices.Sorted(maps.Keys(anchors)) {
		found, err := g.Job.Ledger.ReadAnchor(ctx, slot)
		if err != nil {
			continue // an unresponsive primary is reported by the batches that need it
		}
		if found.IsBehind(anchors[slot]) {
			rollbacks = append(rollbacks, rollback{slot: slot, Rollback: flushstate.Rollback{Found: found, Expected: anchors[slot], IsOfAnchor: true}})
		}
	}
	if c.Position().IsBehind(written) {
		rollbacks = append(rollbacks, rollback{slot: source.OwnSlot, Rollback: flushstate.Rollback{Found: c.Position(), Expected: written}})
	}
	for i := range rollbacks {
		r := &rollbacks[i]
		r.applyAcceptedLoss(c)
		r.Server, err = g.Job.Ledger.ReadServer(ctx, c, r.slot)
		if err != nil {
			return nil, err
		}
		r.verdict = g.verdictFor(c, r)
	}
	return rollbacks, nil
}

// applyAcceptedLoss updates r with the most recently accepted data loss.
func (r *rollback) applyAcceptedLoss(c ledger.Control) {
	r.IsAccepted = c.AcceptedAt() > r.Expected.At // a loss was accepted after that position was written
	if r.affectsControl() {
		// After a loss, the control hash has no position until the next batch, so the time of the acceptance stands in.
		r.Found.At = max(r.Found.At, c.AcceptedAt())
	}
}

// verdictFor decides whether a rollback halts the job.
func (g *Guard) verdictFor(c ledger.Control, r *rollback) flushstate.Verdict {
	// Redis has to be reloaded from the database if stale keys could overwrite newer rows, or hide a config change.
	needsLoad := slices.ContainsFunc(g.Job.Routes, (*route.Route).NeedsLoad) || meaning.WouldChange(c, g.Job.Routes)
	return flushstate.JudgeLoss(flushstate.LossEvidence{NeedsLoad: needsLoad, Rollback: &r.Rollback})
}
