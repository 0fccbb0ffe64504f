package ledger

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// On a cluster, one primary can lose its data while the others keep theirs. To detect that, a job writes a small canary
// key to every hash slot. A missing canary key counts as data loss, unless Redis merely evicted it (see eviction.go).
//
// The keys are written in two steps, because a primary may also be emptied during the writing. CreateCanaries creates
// them as canaryUnconfirmed. If all of them still exist, ConfirmCanaries changes them to canaryKept and stores a new
// random token in the control hash (fieldCanaries). Accepting a loss clears the token, but leaves the keys.

var canaryScript = loadScript("canary_key")

// The values of a canary key.
const (
	canaryMissing     = ""
	canaryUnconfirmed = "lost" // it is new, or its slot has lost data: the slot does not count as intact
	canaryKept        = "kept"
	canaryEvicted     = "evicted" // never stored: stands for a key that Redis has evicted, so the slot still counts as intact
)

// Canaries are the values of all canary keys, by slot.
type Canaries []string

// HasMissing reports whether a slot has lost its data since its canary key was last written.
func (c Canaries) HasMissing() bool { return slices.Contains(c, canaryMissing) }

// IsKept reports whether the slot of a key is known to have lost nothing.
func (c Canaries) IsKept(key string) bool { return len(c) > 0 && isIntact(c[script.Slot(key)]) }

func isIntact(canary string) bool { return canary == canaryKept || canary == canaryEvicted }

// HasCanaries reports whether every slot was given a canary key.
func (c Control) HasCanaries() bool { return c.fields[fieldCanaries] != "" }

// resetCanaries makes the worker create and confirm all canary keys again.
func (c Control) resetCanaries() { c.fields[fieldCanaries] = "" }

// hasSameCanaries reports whether no loss was accepted, and no keys were confirmed, since seen was read.
func (c Control) hasSameCanaries(seen Control) bool {
	return c.fields[fieldCanaries] == seen.fields[fieldCanaries]
}

// ReadCanaries returns all canary keys.
func (l *Ledger) ReadCanaries(ctx context.Context, c Control) (Canaries, error) {
	slots := SpreadSlots(0, script.Slots)
	values, err := l.readCanaries(ctx, c, slots)
	if err != nil {
		return Canaries{}, err
	}
	return indexBySlot(slots, values), nil
}

// HasEmptiedPrimary reports whether a primary has lost its data. It reads only a sample of the canary keys: those that
// were written first.
func (l *Ledger) HasEmptiedPrimary(ctx context.Context, c Control) (bool, error) {
	found, err := l.readCanaries(ctx, c, SpreadSlots(0, primarySampleSize))
	if err != nil {
		return false, err
	}
	return slices.Contains(found, canaryMissing), nil
}

// readCanaries returns the values of the canary keys of these slots, with canaryEvicted for those that were only evicted.
func (l *Ledger) readCanaries(ctx context.Context, c Control, slots []uint16) ([]string, error) {
	replies, err := l.redis.CommandEach(ctx, "GET", lists.Map(slots, l.canaryKey))
	if err != nil {
		return nil, err
	}
	values := script.Texts(replies)
	if err := l.classifyEvicted(ctx, c, slots, values); err != nil {
		return nil, err
	}
	return values, nil
}

// replaceCanaries does a compare-and-set on the canary key of each slot, and returns the previous values.
func (l *Ledger) replaceCanaries(ctx context.Context, slots []uint16, from, to string) ([]string, error) {
	args := []string{to, from}
	replies, err := l.redis.EvalEach(ctx, canaryScript, lists.Map(slots, l.canaryKey), func(int) []string { return args })
	if err != nil {
		return nil, err
	}
	return script.Texts(replies), nil
}

func (l *Ledger) canaryKey(slot uint16) string { return l.redis.KeyInSlot(slot, "lk-witness") }

func indexBySlot(slots []uint16, values []string) Canaries {
	bySlot := make(Canaries, len(values))
	for i := range values {
		bySlot[slots[i]] = values[i]
	}
	return bySlot
}
