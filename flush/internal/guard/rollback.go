package guard

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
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

// describeLostWrites returns the report of a rollback that doesn't halt the whole job. The text is also a log message
// that alerts may match, so it must not change.
func describeLostWrites(r *flushstate.Rollback) string {
	size := ""
	if lost := r.Lost(); lost > 0 {
		roundedUp := lost.Truncate(time.Second) + time.Second
		size = ", those of at most " + roundedUp.String()
	}
	return "Redis has lost its last writes" + size + ", as in a failover or a power cut; " +
		flushstate.JobContinuesClause + "some rows are newer than their keys until these change"
}

// haltForRollbacks halts the job if one of the rollbacks calls for it, and returns the control hash as it is afterwards.
func (g *Guard) haltForRollbacks(ctx context.Context, c ledger.Control, rollbacks []rollback) (ledger.Control, error) {
	first := slices.IndexFunc(rollbacks, rollback.haltsJob)
	if first < 0 {
		return c, nil
	}
	cause := &rollbacks[first]
	if cause.needsCanaryCheck(c) {
		// The primary may have lost all of its data, and not just recent writes.
		const onlyTakes = false // the job must halt either way, so the exemption for take-only jobs doesn't apply
		updated, err := g.Job.Ledger.HaltIfSlotIsLost(ctx, c, []uint16{uint16(cause.slot)}, onlyTakes)
		if err != nil {
			return updated, err
		}
		if updated.IsHalted() {
			return updated, nil
		}
	}
	return g.haltAndInvalidate(ctx, c, cause, rollbacks)
}

// needsCanaryCheck reports whether the job is still running, and a canary key can show that r's primary was emptied.
func (r rollback) needsCanaryCheck(c ledger.Control) bool {
	return !r.affectsControl() && c.HasCanaries() && !c.IsHalted()
}

// haltAndInvalidate halts the job for cause. If the halt takes effect, it invalidates what the rollbacks made stale.
func (g *Guard) haltAndInvalidate(ctx context.Context, c ledger.Control, cause *rollback, rollbacks []rollback) (ledger.Control, error) {
	updated, err := g.Job.Ledger.HaltForRollback(ctx, c, &cause.Rollback)
	if err != nil {
		return updated, err
	}
	if !updated.IsHalted() {
		return updated, nil
	}
	return updated, g.invalidateRolledBack(ctx, c, rollbacks)
}

// invalidateRolledBack marks the hash slots that a load must repair, and removes digests that can't be trusted.
func (g *Guard) invalidateRolledBack(ctx context.Context, c ledger.Control, rollbacks []rollback) error {
	if c.HasCanaries() {
		if err := g.markLostPrimaries(ctx, c, rollbacks); err != nil {
			return err
		}
	}
	if !hasHaltingControlRollback(rollbacks) {
		return nil
	}
	// The digests were rolled back too, so they don't match the rows.
	return g.Job.Ledger.ForgetAllDigests(ctx)
}

// hasHaltingControlRollback reports whether the server with the control hash has a rollback that halts the job.
func hasHaltingControlRollback(rollbacks []rollback) bool {
	return slices.ContainsFunc(rollbacks, func(r rollback) bool {
		return r.affectsControl() && r.haltsJob()
	})
}

// markLostPrimaries marks the slots whose keys are older than their rows, for a later load. If the control hash was rolled
// back, its record of the anchors is stale too, so every primary that may have restarted since then counts as lost.
func (g *Guard) markLostPrimaries(ctx context.Context, c ledger.Control, rollbacks []rollback) error {
	primaryOfSlot := g.Job.Redis.ReadPrimaries(ctx)
	isLost := make(map[string]bool) // by primary
	for _, r := range rollbacks {
		if !r.haltsJob() {
			continue
		}
		if r.affectsControl() {
			isLost[primaryOfSlot[script.Slot(g.Job.Keys.Control)]] = true
		} else {
			isLost[primaryOfSlot[r.slot]] = true
		}
	}
	controlRolledBack := hasHaltingControlRollback(rollbacks)
	var slots []uint16
	for slot, primary := range primaryOfSlot {
		if _, decided := isLost[primary]; !decided && controlRolledBack {
			server, err := g.Job.Ledger.ReadServer(ctx, c, slot)
			if err != nil {
				return err
			}
			isLost[primary] = server.MayHaveRestartedSince(c.Position().At)
		}
		if isLost[primary] {
			slots = append(slots, uint16(slot))
		}
	}
	return g.Job.Ledger.MarkSlotsLost(ctx, slots)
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

// HaltIfRolledBack halts the job if a Redis rollback requires it, and returns the updated control hash.
func (g *Guard) HaltIfRolledBack(ctx context.Context, db Database, c ledger.Control) (ledger.Control, error) {
	rollbacks, err := g.readRollbacks(ctx, db, c)
	if err != nil {
		return c, err
	}
	return g.haltForRollbacks(ctx, c, rollbacks)
}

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
