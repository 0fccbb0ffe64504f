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
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// findAnchors returns one anchor slot for each primary that serves any of the given slots. A primary without an anchor
// gets the last of its slots in that list. A job without canary keys has no anchors.
func (t *Tracker) findAnchors(ctx context.Context, c ledger.Control, slots []uint16) []int {
	if len(slots) == 0 || !c.HasCanaries() {
		return nil
	}
	if time.Since(t.primariesReadAt) > job.ControlInterval {
		t.primaries = t.guard.Job.Redis.ReadPrimaries(ctx)
		t.primariesReadAt = time.Now()
	}
	anchorByPrimary := make(map[string]int)
	for _, slot := range slots {
		anchorByPrimary[t.primaries[slot]] = int(slot)
	}
	for _, slot := range slices.Sorted(maps.Keys(c.Anchors())) { // a primary that has an anchor keeps it
		if _, isWanted := anchorByPrimary[t.primaries[slot]]; isWanted {
			anchorByPrimary[t.primaries[slot]] = slot
		}
	}
	return slices.Sorted(maps.Values(anchorByPrimary))
}

// advanceAnchors advances the anchor in each slot, and returns the new positions by slot.
func (t *Tracker) advanceAnchors(ctx context.Context, c ledger.Control, slots []int) (map[int]flushstate.RedisPosition, error) {
	expected := c.Anchors()
	positions, err := source.MapConcurrently(slots, func(slot int) (flushstate.RedisPosition, error) {
		p, _, err := t.guard.Job.Ledger.AdvancePosition(ctx, ledger.Advance{
			Slot: slot, Epoch: max(t.positionEpoch, expected[slot].Epoch), Expected: expected[slot], After: c.AcceptedAt(),
		})
		return p, err
	})
	if err != nil {
		return nil, err
	}
	anchors := make(map[int]flushstate.RedisPosition, len(positions))
	for i, p := range positions {
		anchors[slots[i]] = p
	}
	return anchors, nil
}

// addMissingAnchors creates an anchor on each primary that has none, for example after slots have moved. It adds the new
// anchors' positions to anchors.
func (t *Tracker) addMissingAnchors(ctx context.Context, c ledger.Control, anchors map[int]flushstate.RedisPosition) {
	if t.guard.Job.Routes.OnlyTake() || !c.HasCanaries() {
		return
	}
	known := c.Anchors()
	allSlots := ledger.SpreadSlots(0, script.Slots)
	anchorSlots := t.findAnchors(ctx, c, allSlots)
	for _, slot := range anchorSlots {
		if _, exists := known[slot]; !exists {
			added, _ := t.advanceAnchors(ctx, c, []int{slot}) // an unresponsive primary gets its anchor later
			maps.Copy(anchors, added)
		}
	}
}
