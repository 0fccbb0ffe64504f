package ledger

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// On a cluster, one primary can lose its data while the others keep theirs. To notice that, a job writes a small canary
// key into each slot: first as unconfirmed, and as kept once all exist. A missing one halts the job, unless Redis has only
// evicted it. The control hash (Control) is the Redis hash named control, which has the state of the job. A parameter
// named seen is that hash as the caller has last read it.
//
// Each confirmation of all keys stores a new random token in fieldCanaries. Accepting a loss clears the token, but leaves
// the keys.

var canaryScript = loadScript("canary_key")

// The values of a canary key.
const (
	canaryMissing     = ""
	canaryUnconfirmed = "lost" // it is new, or its slot has lost data: the slot does not count as intact
	canaryKept        = "kept"
	canaryEvicted     = "evicted" // never stored: it is missing, but its server has lost only single keys
)

// Canaries are the values of all canary keys, by slot.
type Canaries []string

// HasMissing reports whether a slot has lost its data since its canary key was last written.
func (w Canaries) HasMissing() bool { return slices.Contains(w, canaryMissing) }

// IsKept reports whether the slot of a key is known to have lost nothing.
func (w Canaries) IsKept(key string) bool { return len(w) > 0 && isIntact(w[script.Slot(key)]) }

func isIntact(canary string) bool { return canary == canaryKept || canary == canaryEvicted }

// SpreadStep is a stride through the 16,384 slots. It is 0.618 of them, the golden ratio, so a few steps reach each
// primary. It is odd, so in the end the steps reach each slot.
const SpreadStep = 10125

// SpreadSlots returns the n slots that follow after one, in steps of SpreadStep.
func SpreadSlots(after uint16, n int) []uint16 {
	slots := make([]uint16, n)
	for i := range slots {
		after = (after + SpreadStep) % script.Slots
		slots[i] = after
	}
	return slots
}

// firstCanaries is how many of the SpreadSlots reach each primary that has a range of 176 slots or more.
const firstCanaries = 256

func (l *Ledger) canaryKey(slot uint16) string { return l.redis.KeyInSlot(slot, "lk-witness") }

// readCanaries returns the values of the canary keys of these slots, with canaryEvicted for those that were only evicted.
func (l *Ledger) readCanaries(ctx context.Context, c Control, slots []uint16) ([]string, error) {
	replies, err := l.redis.CommandEach(ctx, "GET", lists.Map(slots, l.canaryKey))
	if err != nil {
		return nil, err
	}
	values := script.Texts(replies)
	return values, l.markEvicted(ctx, c, slots, values)
}

// replaceCanaries changes those canary keys of these slots that have the value from. It returns all as they were before.
func (l *Ledger) replaceCanaries(ctx context.Context, slots []uint16, from, to string) ([]string, error) {
	args := []string{to, from}
	replies, err := l.redis.EvalEach(ctx, canaryScript, lists.Map(slots, l.canaryKey), func(int) []string { return args })
	return script.Texts(replies), err
}

// replaceAllCanaries is replaceCanaries for each slot, in the order of SpreadSlots. Its result marks the evicted keys.
func (l *Ledger) replaceAllCanaries(ctx context.Context, c Control, from, to string) (Canaries, error) {
	slots := SpreadSlots(0, script.Slots)
	values, err := l.replaceCanaries(ctx, slots, from, to)
	if err != nil {
		return Canaries{}, err
	}
	err = l.markEvicted(ctx, c, slots, values)
	return indexBySlot(slots, values), err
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
	return indexBySlot(slots, values), err
}

// CreateCanaries sets the missing canary keys to unconfirmed, and returns all as they were before.
func (l *Ledger) CreateCanaries(ctx context.Context, c Control) (Canaries, error) {
	return l.replaceAllCanaries(ctx, c, canaryMissing, canaryUnconfirmed)
}

// HasEmptiedPrimary reports whether one of the canary keys that were written first is missing.
func (l *Ledger) HasEmptiedPrimary(ctx context.Context, c Control) (bool, error) {
	found, err := l.readCanaries(ctx, c, SpreadSlots(0, firstCanaries))
	return slices.Contains(found, canaryMissing), err
}

// ConfirmCanaries sets the canary keys to "kept", unless Redis has lost one since CreateCanaries began. It looks at the
// oldest ones first, so that it confirms none that an emptied primary has got afterwards. flushAllStats is the result of
// ReadFlushAllStats from before the keys were read or created.
func (l *Ledger) ConfirmCanaries(ctx context.Context, flushAllStats string) (intact bool, err error) {
	token := rand.Text()
	c := Control{fields: map[string]string{fieldCanaries: token, fieldFlushes: flushAllStats}} // as it is about to be
	if emptied, err := l.HasEmptiedPrimary(ctx, c); err != nil || emptied {
		return false, err
	}
	if found, err := l.replaceAllCanaries(ctx, c, canaryUnconfirmed, canaryKept); err != nil || found.HasMissing() {
		return false, err
	}
	// The keys begin afresh, so earlier evictions no longer excuse a missing one.
	return true, l.setControl(ctx, fieldCanaries, token, fieldEvicts, "", fieldFlushes, flushAllStats)
}

// HasCanaries reports whether every slot was given a canary key.
func (c Control) HasCanaries() bool { return c.fields[fieldCanaries] != "" }

// hasSameCanaries reports whether no loss was accepted, and no keys were confirmed, since seen was read.
func (c Control) hasSameCanaries(seen Control) bool {
	return c.fields[fieldCanaries] == seen.fields[fieldCanaries]
}

// HaltForCanary begins a halt because a canary key was found missing after seen was read. It does nothing if
// an operator has ended a halt since then.
func (l *Ledger) HaltForCanary(ctx context.Context, seen Control) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.hasSameCanaries(seen) {
			c.beginHalt(haltRecord{})
			c.fields[fieldLoaded] = "" // the tables that were loaded so far may have lost their keys again
		}
	})
}

// MarkSlotsLost sets the canary keys of slots to unconfirmed, because their primary has gone back in time.
func (l *Ledger) MarkSlotsLost(ctx context.Context, slots []uint16) error {
	_, err := l.replaceCanaries(ctx, slots, canaryKept, canaryUnconfirmed)
	return err
}

// handleLostSlot halts the job. If flushstate.JudgeLoss lets the job go on, it only reports the loss.
func (l *Ledger) handleLostSlot(ctx context.Context, seen Control, slot uint16, onlyTakes bool) (Control, error) {
	e, isEmptyStart, err := l.ReadEmptyStart(ctx, seen, int(slot))
	if err != nil {
		return seen, err
	}
	wasFlushedSince := e.FlushAllStats != "" && !slices.Contains(seen.harmlessFlushAllStats(), e.FlushAllStats)
	missing := flushstate.MissingKeys{AreFlushed: wasFlushedSince, HasStartedEmpty: isEmptyStart, IsSetupKnown: true}
	if flushstate.JudgeLoss(flushstate.LossEvidence{OnlyTakes: onlyTakes, MissingKeys: &missing}) == flushstate.HaltJob {
		return l.HaltForCanary(ctx, seen)
	}
	return l.update(ctx, func(c Control) {
		if c.hasSameCanaries(seen) {
			c.acceptEmptied(&missing)
		}
	})
}

// HaltIfSlotIsLost halts the job, or reports the loss, if one of the slots has lost its data. It writes evicted canary
// keys again. onlyTakes means that all mappings have take.
func (l *Ledger) HaltIfSlotIsLost(ctx context.Context, seen Control, slots []uint16, onlyTakes bool) (Control, error) {
	found, err := l.readCanaries(ctx, seen, slots)
	if err != nil {
		return seen, err
	}
	if i := slices.IndexFunc(found, func(canary string) bool { return !isIntact(canary) }); i >= 0 {
		return l.handleLostSlot(ctx, seen, slots[i], onlyTakes)
	}
	err = l.replantEvicted(ctx, seen, slots, found)
	if err != nil || !l.claimReplant(found) {
		return seen, err
	}
	// Some of these keys were evicted, so those of other slots probably are too.
	all := SpreadSlots(0, script.Slots)
	found, err = l.readCanaries(ctx, seen, all)
	if err == nil {
		_ = l.replantEvicted(ctx, seen, all, found) // the caller's slots are intact, and a later call tries again
	}
	return seen, nil
}

// EnsureCanaries creates the canary keys if the job has none yet, and its mappings can have remote keys: keys in other
// slots of a cluster than the job's own. It halts the job if a primary is emptied meanwhile. It returns the control hash
// as it is afterwards.
func (l *Ledger) EnsureCanaries(ctx context.Context, c Control, log *slog.Logger) (Control, error) {
	isNeeded := func() bool {
		return c.Database() != "" && !c.HasCanaries() && !c.IsHalted() && !l.canariesDenied.Load()
	}
	if !isNeeded() {
		return c, nil
	}
	remote, err := l.redis.HasRemoteKeys(ctx)
	if !remote {
		return c, err
	}
	select {
	case l.creatingCanaries <- struct{}{}: // a mutex whose wait ctx can end
		defer func() { <-l.creatingCanaries }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}
	if c, err = l.ReadControl(ctx); err != nil || !isNeeded() { // the scanner and the passes both come here
		return c, err
	}
	var before Canaries
	flushAllStats, err := l.ReadFlushAllStats(ctx)
	if err == nil {
		before, err = l.CreateCanaries(ctx, c)
	}
	if err != nil && script.Denied(err.Error()) {
		l.canariesDenied.Store(true)
		log.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness", "error", err)
		return c, nil
	}
	// Kept keys without a token are left from before an accepted loss. They show which slots have survived it.
	if err == nil && slices.Contains(before, canaryKept) {
		err = l.ForgetDigests(ctx, before)
	}
	if err != nil {
		return c, err
	}
	switch intact, err := l.ConfirmCanaries(ctx, flushAllStats); {
	case err != nil:
		return c, err
	case !intact:
		return l.HaltForCanary(ctx, c)
	}
	return l.ReadControl(ctx)
}

// ForgetDigests removes the digests, by which scans notice changes, of the keys in lost slots. Otherwise a scan would
// take these keys for deleted ones. If canaries is empty, it removes all digests, so that the next scans mark their
// keys.
func (l *Ledger) ForgetDigests(ctx context.Context, canaries Canaries) error {
	for _, table := range l.tables {
		err := l.EachDigest(ctx, table, func(keys, _ []string) error {
			lost := lists.Map(slices.DeleteFunc(keys, canaries.IsKept), func(key string) Digest { return Digest{Key: key, Sum: SumForget} })
			_, err := l.RecordScanned(ctx, table, lost)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
