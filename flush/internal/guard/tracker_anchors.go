package guard

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// On Redis Cluster, each primary can be rolled back on its own, so each keeps a position in an anchor key.
// The control hash records the position that each anchor must have reached (Control.Anchors), so an anchor that is
// behind its record reveals a rollback.
//
// An anchor is identified by its hash slot. A job without canary keys, such as one on a single server, has no anchors.

// anchorPositions holds the positions of anchors by hash slot.
type anchorPositions = map[int]flushstate.RedisPosition

// chooseAnchorSlots returns one anchor slot for each primary that serves any of the given slots.
func (t *Tracker) chooseAnchorSlots(ctx context.Context, control ledger.Control, slots []uint16) []int {
	if len(slots) == 0 || !control.HasCanaries() {
		return nil
	}
	t.refreshPrimaries(ctx)

	// By default, a primary gets its anchor in the last of the given slots that it serves.
	anchorOfPrimary := make(map[string]int)
	for _, slot := range slots {
		primary := t.primaryOfSlot[slot]
		anchorOfPrimary[primary] = int(slot)
	}

	// If one of these primaries already has an anchor, it keeps that one.
	existingSlots := slices.Sorted(maps.Keys(control.Anchors()))
	for _, slot := range existingSlots {
		primary := t.primaryOfSlot[slot]
		if _, isWanted := anchorOfPrimary[primary]; isWanted {
			anchorOfPrimary[primary] = slot
		}
	}
	return slices.Sorted(maps.Values(anchorOfPrimary))
}

// refreshPrimaries reads which primary serves each slot, unless it has done so recently.
func (t *Tracker) refreshPrimaries(ctx context.Context) {
	if time.Since(t.primariesReadAt) > job.ControlInterval {
		t.primaryOfSlot = t.guard.Job.Redis.ReadPrimaries(ctx)
		t.primariesReadAt = time.Now()
	}
}

// advanceAnchors advances or creates the anchor in each slot, and returns the new positions.
func (t *Tracker) advanceAnchors(
	ctx context.Context, control ledger.Control, slots []int,
) (anchorPositions, error) {
	expected := control.Anchors()
	positions, err := source.MapConcurrently(slots, func(slot int) (flushstate.RedisPosition, error) {
		request := t.newAdvance(control, slot, expected[slot])
		position, _, err := t.guard.Job.Ledger.AdvancePosition(ctx, request)
		return position, err
	})
	if err != nil {
		return nil, err
	}

	anchors := make(anchorPositions, len(positions))
	for i, position := range positions {
		anchors[slots[i]] = position
	}
	return anchors, nil
}

// newAdvance returns the request that moves the position in a slot past the expected one.
//
// Positions are compared by epoch first, so the epoch must not decrease. The new position must also be later than the
// last time that an operator accepted a loss, because losing any earlier position counts as already accepted.
func (t *Tracker) newAdvance(control ledger.Control, slot int, expected flushstate.RedisPosition) ledger.Advance {
	return ledger.Advance{
		Slot:     slot,
		Epoch:    max(t.positionEpoch, expected.Epoch),
		Expected: expected,
		After:    control.AcceptedAt(),
	}
}

// createMissingAnchors creates an anchor on each primary that has none, for example after slots have moved.
// It returns the new anchors.
func (t *Tracker) createMissingAnchors(ctx context.Context, control ledger.Control) anchorPositions {
	// A take-only job needs no anchors: its batches carry no position, and a rollback shows in its staging logs.
	if t.guard.Job.Routes.OnlyTake() || !control.HasCanaries() {
		return nil
	}

	existing := control.Anchors()
	created := make(anchorPositions)
	allSlots := ledger.SpreadSlots(0, script.Slots) // every hash slot once, in scattered order
	for _, slot := range t.chooseAnchorSlots(ctx, control, allSlots) {
		if _, exists := existing[slot]; exists {
			continue
		}
		positions, err := t.advanceAnchors(ctx, control, []int{slot})
		if err != nil {
			// Whatever the error, the other primaries still get their anchors. The next call tries this one again.
			continue
		}
		maps.Copy(created, positions)
	}
	return created
}
