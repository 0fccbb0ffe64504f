package ledger

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// On a cluster, one primary can lose its data while the others keep theirs. To detect that, a job writes a
// small canary key to every hash slot. A missing canary key counts as data loss
// (loss_slots.go), unless Redis merely evicted it (loss_eviction.go).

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
	return len(c) > 0 && isIntact(c[script.Slot(key)])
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
	replies, err := l.redis.EvalEach(ctx, canaryScript, keys, to, from)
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

// A primary may be emptied even while the canary keys are being written, so they are written in two steps:
//
//  1. CreateCanaries creates the missing keys as canaryUnconfirmed.
//  2. If all keys still exist, ConfirmCanaries changes them to canaryKept, and stores a new random token in the
//     control hash. Accepting a loss clears the token, so both steps run again.
//
// Step 2 also stores flushAllStats, the primaries' FLUSHALL and FLUSHDB counters from before step 1. If a canary key
// goes missing later, they help to tell an emptied primary from a harmless eviction (loss_eviction.go).

// EnsureCanaries creates the canary keys if the job has none yet and its mappings can have keys outside the
// job's own slot. It halts the job if a primary is emptied in the meantime. It returns the updated control
// hash.
func (l *Ledger) EnsureCanaries(ctx context.Context, c Control, log *slog.Logger) (Control, error) {
	if !l.needsCanaries(c) {
		return c, nil
	}
	usesOtherSlots, err := l.redis.HasRemoteKeys(ctx)
	if err != nil {
		return c, err
	}
	if !usesOtherSlots {
		return c, nil
	}

	// Scans and passes call this concurrently. The channel is a mutex whose wait can be canceled.
	select {
	case l.creatingCanaries <- struct{}{}:
		defer func() { <-l.creatingCanaries }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}

	// Another goroutine may have created the keys while this one waited.
	c, err = l.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	if !l.needsCanaries(c) {
		return c, nil
	}
	return l.installCanaries(ctx, c, log)
}

// needsCanaries reports whether the job has no canary keys and is in a state to create them.
func (l *Ledger) needsCanaries(c Control) bool {
	canCreate := c.hasDatabase() && !c.IsHalted() && !l.canariesDenied.Load()
	return canCreate && !c.HasCanaries()
}

// installCanaries creates and confirms the canary keys. The caller must hold creatingCanaries.
func (l *Ledger) installCanaries(ctx context.Context, c Control, log *slog.Logger) (Control, error) {
	flushAllStats, err := l.ReadFlushAllStats(ctx)
	if err != nil {
		return c, l.disableCanariesIfDenied(err, log)
	}
	before, err := l.CreateCanaries(ctx, c)
	if err != nil {
		return c, l.disableCanariesIfDenied(err, log)
	}

	// Finding confirmed canary keys means that a loss was just accepted, and their slots survived it. Forget the
	// digests of all other slots, or a scan would conclude that the application had deleted the lost keys.
	someSlotsSurvived := slices.Contains(before, canaryKept)
	if someSlotsSurvived {
		if err := l.ForgetDigests(ctx, before); err != nil {
			return c, err
		}
	}

	intact, err := l.ConfirmCanaries(ctx, flushAllStats)
	if err != nil {
		return c, err
	}
	if !intact {
		return l.HaltForCanary(ctx, c)
	}
	return l.ReadControl(ctx)
}

// disableCanariesIfDenied lets the job run without canary keys after a permission error. It returns any other
// error.
func (l *Ledger) disableCanariesIfDenied(err error, log *slog.Logger) error {
	if !script.Denied(err.Error()) {
		return err
	}
	l.canariesDenied.Store(true)
	log.Warn("can't detect data loss on a single primary: grant the Redis user access to the keys *:lk-witness",
		"error", err)
	return nil
}

// CreateCanaries creates the missing canary keys as unconfirmed, and returns the previous values.
func (l *Ledger) CreateCanaries(ctx context.Context, c Control) (Canaries, error) {
	return l.replaceAllCanaries(ctx, c, canaryMissing, canaryUnconfirmed)
}

// ConfirmCanaries sets the canary keys to canaryKept, unless Redis has lost one since CreateCanaries began.
// flushAllStats is the result of ReadFlushAllStats from before the keys were read or created.
func (l *Ledger) ConfirmCanaries(ctx context.Context, flushAllStats string) (intact bool, err error) {
	token := rand.Text() // tells this confirmation from the next

	// The checks below must tolerate evictions, but relabelEvicted recognizes those only after a confirmation. So give
	// them the control hash as it will be once this one succeeds.
	confirmed := Control{fields: map[string]string{
		fieldCanaries: token,
		fieldFlushes:  flushAllStats,
	}}

	// A primary that was emptied during CreateCanaries still has the keys that were written to it afterward. To avoid
	// confirming those, HasEmptiedPrimary checks the keys that were written first.
	emptied, err := l.HasEmptiedPrimary(ctx, confirmed)
	if err != nil {
		return false, err
	}
	if emptied {
		return false, nil
	}

	before, err := l.replaceAllCanaries(ctx, confirmed, canaryUnconfirmed, canaryKept)
	if err != nil {
		return false, err
	}
	if before.HasMissing() {
		return false, nil
	}

	return true, l.setControl(ctx,
		fieldCanaries, token,
		fieldEvicts, "", // earlier evictions can't explain a key that goes missing from now on
		fieldFlushes, flushAllStats,
	)
}

// replaceAllCanaries does a compare-and-set on every canary key. It returns the previous values, with
// canaryEvicted for the keys that were only evicted.
func (l *Ledger) replaceAllCanaries(ctx context.Context, c Control, from, to string) (Canaries, error) {
	before, err := l.replaceCanaries(ctx, allCanarySlots(), from, to)
	if err != nil {
		return Canaries{}, err
	}
	if err := l.relabelEvicted(ctx, c, before); err != nil {
		return Canaries{}, err
	}
	return indexBySlot(before), nil
}
