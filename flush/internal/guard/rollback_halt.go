package guard

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file halts the job after a Redis rollback. On Redis Cluster (HasCanaries), it also marks the hash slots of the
// affected primaries, so that a load knows which ones to repair.

// HaltIfRolledBack halts the job if a Redis rollback requires it, and returns the updated control hash.
func (g *Guard) HaltIfRolledBack(
	ctx context.Context, db Database, control ledger.Control,
) (ledger.Control, error) {
	rollbacks, err := g.readRollbacks(ctx, db, control)
	if err != nil {
		return control, err
	}
	return g.haltForRollbacks(ctx, control, rollbacks)
}

// haltForRollbacks halts the job if one of the rollbacks calls for it, and returns the updated control hash.
func (g *Guard) haltForRollbacks(
	ctx context.Context, control ledger.Control, rollbacks []rollback,
) (ledger.Control, error) {
	halting := lists.Filter(rollbacks, rollback.haltsJob)
	if len(halting) == 0 {
		return control, nil
	}
	cause := halting[0]

	// A primary whose anchor is behind may have lost all of its data, and not just recent writes. Its canary
	// key shows that, and the job is then halted for an emptied primary instead.
	if !cause.affectsControl() && control.HasCanaries() && !control.IsHalted() {
		const onlyTakes = false // the rollback requires a halt in any case, so a take-only job is treated like any other
		updated, err := g.Job.Ledger.HaltIfSlotIsLost(ctx, control, []uint16{uint16(cause.slot)}, onlyTakes)
		if err != nil {
			return updated, err
		}
		if updated.IsHalted() {
			return updated, nil
		}
	}

	updated, err := g.Job.Ledger.HaltForRollback(ctx, control, &cause.Rollback)
	if err != nil {
		return updated, err
	}
	if !updated.IsHalted() {
		// An operator has accepted a loss since control was read, or the control hash is gone.
		return updated, nil
	}
	return updated, g.invalidateRolledBack(ctx, control, halting)
}

// invalidateRolledBack marks the hash slots that a load must repair, and removes digests that can't be trusted.
func (g *Guard) invalidateRolledBack(ctx context.Context, control ledger.Control, rollbacks []rollback) error {
	if control.HasCanaries() {
		if err := g.markLostSlots(ctx, control, rollbacks); err != nil {
			return err
		}
	}

	// Scans compare Redis keys with the digests of their flushed values. Those digests are rolled back along
	// with the control hash, and then don't match the rows.
	if slices.ContainsFunc(rollbacks, rollback.affectsControl) {
		return g.Job.Ledger.ForgetAllDigests(ctx)
	}
	return nil
}

// markLostSlots marks every hash slot of the primaries that were rolled back, for a later load.
func (g *Guard) markLostSlots(ctx context.Context, control ledger.Control, rollbacks []rollback) error {
	primaryOfSlot := g.Job.Redis.ReadPrimaries(ctx)
	isLost, err := g.findLostPrimaries(ctx, control, rollbacks, primaryOfSlot)
	if err != nil {
		return err
	}

	var slots []uint16
	for slot, primary := range primaryOfSlot {
		if isLost[primary] {
			slots = append(slots, uint16(slot))
		}
	}
	return g.Job.Ledger.MarkSlotsLost(ctx, slots)
}

// findLostPrimaries reports, by primary, whether its Redis keys may be older than their rows.
func (g *Guard) findLostPrimaries(
	ctx context.Context, control ledger.Control, rollbacks []rollback, primaryOfSlot []string,
) (map[string]bool, error) {
	isLost := make(map[string]bool)
	for _, r := range rollbacks {
		slot := r.slot
		if r.affectsControl() {
			slot = int(script.Slot(g.Job.Keys.Control))
		}
		isLost[primaryOfSlot[slot]] = true
	}
	if !slices.ContainsFunc(rollbacks, rollback.affectsControl) {
		return isLost, nil
	}

	// The control hash was rolled back, which can hide other rollbacks: if an anchor went from position 90 back to 60,
	// and the hash now expects 50, the anchor looks fine. So count every primary as lost that may have restarted since
	// the hash's own position.
	for slot, primary := range primaryOfSlot {
		if _, decided := isLost[primary]; decided {
			continue
		}
		server, err := g.Job.Ledger.ReadServer(ctx, control, slot)
		if err != nil {
			return nil, err
		}
		isLost[primary] = server.MayHaveRestartedSince(control.Position().At)
	}
	return isLost, nil
}
