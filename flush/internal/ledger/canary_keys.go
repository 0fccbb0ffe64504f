package ledger

import (
	"context"
	"crypto/rand"
	"log/slog"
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

func (l *Ledger) canaryKey(slot uint16) string { return l.redis.KeyInSlot(slot, "lk-witness") }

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

// replaceAllCanaries does a compare-and-set on every canary key, in an order that reaches each primary early. It returns
// the previous values, with canaryEvicted for the keys that were only evicted.
func (l *Ledger) replaceAllCanaries(ctx context.Context, c Control, from, to string) (Canaries, error) {
	slots := SpreadSlots(0, script.Slots)
	values, err := l.replaceCanaries(ctx, slots, from, to)
	if err != nil {
		return Canaries{}, err
	}
	if err := l.classifyEvicted(ctx, c, slots, values); err != nil {
		return Canaries{}, err
	}
	return indexBySlot(slots, values), nil
}

func indexBySlot(slots []uint16, values []string) Canaries {
	bySlot := make(Canaries, len(values))
	for i := range values {
		bySlot[slots[i]] = values[i]
	}
	return bySlot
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

// CreateCanaries creates the missing canary keys as unconfirmed, and returns the previous values.
func (l *Ledger) CreateCanaries(ctx context.Context, c Control) (Canaries, error) {
	return l.replaceAllCanaries(ctx, c, canaryMissing, canaryUnconfirmed)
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

// ConfirmCanaries sets the canary keys to "kept", unless Redis has lost one since CreateCanaries began. It checks the
// oldest first, to avoid confirming keys that were written after their primary was emptied. flushAllStats is the result of
// ReadFlushAllStats from before the keys were read or created.
func (l *Ledger) ConfirmCanaries(ctx context.Context, flushAllStats string) (intact bool, err error) {
	token := rand.Text()
	// The checks below need the control hash as it will be after the confirmation, in order to recognize evictions.
	c := Control{fields: map[string]string{fieldCanaries: token, fieldFlushes: flushAllStats}}
	emptied, err := l.HasEmptiedPrimary(ctx, c)
	if err != nil {
		return false, err
	}
	if emptied {
		return false, nil
	}
	found, err := l.replaceAllCanaries(ctx, c, canaryUnconfirmed, canaryKept)
	if err != nil {
		return false, err
	}
	if found.HasMissing() {
		return false, nil
	}
	// All keys exist now, so an earlier eviction can't explain one that goes missing later.
	return true, l.setControl(ctx, fieldCanaries, token, fieldEvicts, "", fieldFlushes, flushAllStats)
}

// HasCanaries reports whether every slot was given a canary key.
func (c Control) HasCanaries() bool { return c.fields[fieldCanaries] != "" }

// resetCanaries makes the worker create and confirm all canary keys again.
func (c Control) resetCanaries() { c.fields[fieldCanaries] = "" }

// hasSameCanaries reports whether no loss was accepted, and no keys were confirmed, since seen was read.
func (c Control) hasSameCanaries(seen Control) bool {
	return c.fields[fieldCanaries] == seen.fields[fieldCanaries]
}

// needsCanaries reports whether the job has no canary keys and is in a state to create them.
func (l *Ledger) needsCanaries(c Control) bool {
	if !c.hasDatabase() || c.IsHalted() || l.canariesDenied.Load() {
		return false
	}
	return !c.HasCanaries()
}

// EnsureCanaries creates the canary keys if the job has none yet and its mappings can have keys outside the job's own
// slot. It halts the job if a primary is emptied in the meantime. It returns the updated control hash.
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
	select {
	case l.creatingCanaries <- struct{}{}: // a cancelable mutex, because scans and passes both call this
		defer func() { <-l.creatingCanaries }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}
	c, err = l.ReadControl(ctx) // another goroutine may have created the keys while we waited
	if err != nil {
		return c, err
	}
	if !l.needsCanaries(c) {
		return c, nil
	}
	return l.installCanaries(ctx, c, log)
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
	// Confirmed keys can already exist if a loss was just accepted. They show which slots survived it, so only the other
	// slots lose their digests.
	if slices.Contains(before, canaryKept) {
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

// disableCanariesIfDenied lets the job run without canary keys after a permission error. It returns any other error.
func (l *Ledger) disableCanariesIfDenied(err error, log *slog.Logger) error {
	if !script.Denied(err.Error()) {
		return err
	}
	l.canariesDenied.Store(true)
	log.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness", "error", err)
	return nil
}
