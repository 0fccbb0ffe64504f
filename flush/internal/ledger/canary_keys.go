package ledger

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// On a cluster, one primary can lose its data while the others keep theirs. To detect that, a job writes a
// small canary key to every hash slot (canary_setup.go). A missing canary key counts as data loss
// (lost_slots.go), unless Redis merely evicted it (evicted_canaries.go).
//
// A primary can be emptied even while the keys are being written, so that takes two steps. The job creates the missing
// keys as unconfirmed, and then confirms them if they all still exist. It records the confirmation by storing a new
// random token in the control hash. Accepting a loss clears the token, so both steps run again.

var canaryScript = loadScript("canary_key")

// The states of a canary key. Only canaryUnconfirmed and canaryKept are stored in Redis.
const (
	// canaryMissing stands for a key that doesn't exist.
	canaryMissing = ""

	// canaryUnconfirmed is stored in a key that is new, or was recreated after a loss. Its slot doesn't count as
	// intact yet.
	canaryUnconfirmed = "lost"

	// canaryKept is stored once the key is confirmed. Its slot counts as intact.
	canaryKept = "kept"

	// canaryEvicted stands for a key that is missing only because Redis evicted it. Its slot counts as intact.
	canaryEvicted = "evicted"
)

// Canaries are the values of all canary keys, by slot.
type Canaries []string

// HasMissing reports whether a slot has lost its data since its canary key was last written.
func (c Canaries) HasMissing() bool { return slices.Contains(c, canaryMissing) }

// IsIntact reports whether the slot of a key is known to have lost nothing.
func (c Canaries) IsIntact(key string) bool {
	if len(c) == 0 {
		return false
	}
	return isIntact(c[script.Slot(key)])
}

func isIntact(value string) bool { return value == canaryKept || value == canaryEvicted }

// A canary is the value that was found in the canary key of one slot.
type canary struct {
	slot  uint16
	value string
}

func (c canary) isMissing() bool { return c.value == canaryMissing }

// HasCanaries reports whether every slot was given a canary key. The control hash then holds a random token,
// which is different each time the keys are confirmed.
func (c Control) HasCanaries() bool { return c.fields[fieldCanaries] != "" }

// resetCanaries clears the token in this snapshot of the control hash. Once the snapshot is saved, the worker
// creates and confirms the canary keys again. The existing keys stay in Redis.
func (c Control) resetCanaries() { c.fields[fieldCanaries] = "" }

// hasSameCanaries reports whether no loss was accepted, and no keys were confirmed, since seen was read.
func (c Control) hasSameCanaries(seen Control) bool {
	return c.fields[fieldCanaries] == seen.fields[fieldCanaries]
}

// ReadCanaries returns all canary keys.
func (l *Ledger) ReadCanaries(ctx context.Context, c Control) (Canaries, error) {
	found, err := l.readCanaries(ctx, c, allCanarySlots())
	if err != nil {
		return Canaries{}, err
	}
	return indexBySlot(found), nil
}

// allCanarySlots returns every hash slot, in an order that reaches each primary early.
func allCanarySlots() []uint16 { return SpreadSlots(0, script.Slots) }

// HasEmptiedPrimary reports whether a primary has lost its data. It reads only a sample of the canary keys:
// those that were written first.
func (l *Ledger) HasEmptiedPrimary(ctx context.Context, c Control) (bool, error) {
	// An emptied primary loses all its canary keys, so the sample only has to include one of its slots.
	found, err := l.readCanaries(ctx, c, SpreadSlots(0, primarySampleSize))
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(found, canary.isMissing), nil
}

// readCanaries reads the canary keys of these slots, and tells evicted keys from missing ones.
func (l *Ledger) readCanaries(ctx context.Context, c Control, slots []uint16) ([]canary, error) {
	keys := lists.Map(slots, l.canaryKey)
	replies, err := l.redis.CommandEach(ctx, "GET", keys)
	if err != nil {
		return nil, err
	}

	found := parseCanaries(slots, replies)
	if err := l.relabelEvicted(ctx, c, found); err != nil {
		return nil, err
	}
	return found, nil
}

// replaceCanaries does a compare-and-set on the canary key of each slot, and returns the previous values.
func (l *Ledger) replaceCanaries(ctx context.Context, slots []uint16, from, to string) ([]canary, error) {
	keys := lists.Map(slots, l.canaryKey)
	args := []string{to, from}
	replies, err := l.redis.EvalEach(ctx, canaryScript, keys, func(int) []string { return args })
	if err != nil {
		return nil, err
	}
	return parseCanaries(slots, replies), nil
}

func (l *Ledger) canaryKey(slot uint16) string { return l.redis.KeyInSlot(slot, "lk-witness") }

// parseCanaries pairs each slot with the reply for its canary key.
func parseCanaries(slots []uint16, replies []any) []canary {
	canaries := make([]canary, len(replies))
	for i, reply := range replies {
		value, _ := reply.(string) // a nil reply becomes canaryMissing
		canaries[i] = canary{slot: slots[i], value: value}
	}
	return canaries
}

// indexBySlot puts the canaries of all slots in slot order.
func indexBySlot(all []canary) Canaries {
	bySlot := make(Canaries, len(all))
	for _, found := range all {
		bySlot[found.slot] = found.value
	}
	return bySlot
}
