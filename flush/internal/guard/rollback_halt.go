package guard

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// HaltIfRolledBack halts the job if a Redis rollback requires it, and returns the updated control hash.
func (g *Guard) HaltIfRolledBack(ctx context.Context, db Database, c ledger.Control) (ledger.Control, error) {
	rollbacks, err := g.readRollbacks(ctx, db, c)
	if err != nil {
		return c, err
	}
	return g.haltForRollbacks(ctx, c, rollbacks)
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
