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

// On a cluster, one primary can lose its data alone. A witness key in each slot shows that.

var witnessScript = loadScript("witness")

// The values of a witness.
const (
	witnessMissing = ""
	witnessLost    = "lost" // it was missing, and the slot does not count as intact yet
	witnessKept    = "kept"
	witnessEvicted = "evicted" // never stored: it is missing, but its server has lost only single keys
)

// Witnesses are the values of all witnesses, by slot.
type Witnesses []string

// HasMissing reports whether a slot has lost its data since its witness was last written.
func (w Witnesses) HasMissing() bool { return slices.Contains(w, witnessMissing) }

// IsKept reports whether the slot of a key is known to have lost nothing.
func (w Witnesses) IsKept(key string) bool { return len(w) > 0 && isIntact(w[script.Slot(key)]) }

func isIntact(witness string) bool { return witness == witnessKept || witness == witnessEvicted }

// SpreadStep is the golden section of all slots, and odd. So a few such steps reach each primary, and in the end they
// reach each slot.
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

// firstWitnesses is how many of the SpreadSlots reach each primary that has a range of 176 slots or more.
const firstWitnesses = 256

func (l *Ledger) witnessKey(slot uint16) string { return l.redis.KeyInSlot(slot, "lk-witness") }

// askSlots returns the witnesses of slots. With two values in swap, it sets those that have the second to the first.
func (l *Ledger) askSlots(ctx context.Context, slots []uint16, swap ...string) ([]string, error) {
	keys := lists.Map(slots, l.witnessKey)
	if swap == nil {
		replies, err := l.redis.CommandEach(ctx, "GET", keys)
		return script.Texts(replies), err
	}
	replies, err := l.redis.EvalEach(ctx, witnessScript, keys, func(int) []string { return swap })
	return script.Texts(replies), err
}

// judgeSlots is askSlots, and tells the witnesses that were evicted from those that are missing.
func (l *Ledger) judgeSlots(ctx context.Context, c Control, slots []uint16, swap ...string) ([]string, error) {
	values, err := l.askSlots(ctx, slots, swap...)
	if err != nil {
		return nil, err
	}
	return values, l.excuseEvicted(ctx, c, slots, values)
}

// judgeAllSlots is judgeSlots for each slot, in the order of SpreadSlots.
func (l *Ledger) judgeAllSlots(ctx context.Context, c Control, swap ...string) (Witnesses, error) {
	slots := SpreadSlots(0, script.Slots)
	answers, err := l.judgeSlots(ctx, c, slots, swap...)
	bySlot := make(Witnesses, len(answers))
	for i := range answers {
		bySlot[slots[i]] = answers[i]
	}
	return bySlot, err
}

// ReadWitnesses returns all witnesses.
func (l *Ledger) ReadWitnesses(ctx context.Context, c Control) (Witnesses, error) {
	return l.judgeAllSlots(ctx, c)
}

// CreateWitnesses sets the missing witnesses to "lost", and returns all as they were before.
func (l *Ledger) CreateWitnesses(ctx context.Context, c Control) (Witnesses, error) {
	return l.judgeAllSlots(ctx, c, witnessLost, witnessMissing)
}

// HasEmptiedPrimary reports whether one of the witnesses that were written first is missing.
func (l *Ledger) HasEmptiedPrimary(ctx context.Context, c Control) (bool, error) {
	found, err := l.judgeSlots(ctx, c, SpreadSlots(0, firstWitnesses))
	return slices.Contains(found, witnessMissing), err
}

// ConfirmWitnesses sets the witnesses to "kept", unless Redis has lost one since CreateWitnesses began. It looks at
// the oldest ones first, so that it confirms none that an emptied primary has got afterwards. flushes is the result
// of ReadFlushes from before the witnesses were read or created.
func (l *Ledger) ConfirmWitnesses(ctx context.Context, flushes string) (intact bool, err error) {
	c := Control{fields: map[string]string{fieldWitnesses: rand.Text(), fieldFlushes: flushes}} // as it is about to be
	if emptied, err := l.HasEmptiedPrimary(ctx, c); err != nil || emptied {
		return false, err
	}
	if found, err := l.judgeAllSlots(ctx, c, witnessKept, witnessLost); err != nil || found.HasMissing() {
		return false, err
	}
	return true, l.setControl(ctx, fieldWitnesses, c.fields[fieldWitnesses], fieldEvicts, "", fieldFlushes, flushes)
}

// HasWitnesses reports whether every slot was given a witness.
func (c Control) HasWitnesses() bool { return c.fields[fieldWitnesses] != "" }

// HoldForWitness begins a hold because a witness was found missing after seen was read. It does nothing if
// an operator has ended a hold since then.
func (l *Ledger) HoldForWitness(ctx context.Context, seen Control) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.fields[fieldWitnesses] == seen.fields[fieldWitnesses] {
			c.beginHold(holdRecord{})
			c.fields[fieldLoaded] = ""
		}
	})
}

// MarkSlotsLost sets the witnesses of slots to "lost", because their primary has gone back in time.
func (l *Ledger) MarkSlotsLost(ctx context.Context, slots []uint16) error {
	_, err := l.askSlots(ctx, slots, witnessLost, witnessKept)
	return err
}

// handleLostSlot halts the job, or reports the loss.
func (l *Ledger) handleLostSlot(ctx context.Context, seen Control, slot uint16, onlyTakes bool) (Control, error) {
	e, isEmptyStart, err := l.ReadEmptyStart(ctx, seen, int(slot))
	if err != nil {
		return seen, err
	}
	missing := flushstate.MissingKeys{AreFlushed: e.Flushes != "" && !slices.Contains(seen.harmlessFlushes(), e.Flushes), HasStartedEmpty: isEmptyStart, IsSetupKnown: true}
	if flushstate.JudgeLoss(flushstate.LossEvidence{OnlyTakes: onlyTakes, MissingKeys: &missing}) == flushstate.HaltJob {
		return l.HoldForWitness(ctx, seen)
	}
	return l.update(ctx, func(c Control) {
		if c.fields[fieldWitnesses] == seen.fields[fieldWitnesses] {
			c.acceptEmptied(&missing)
		}
	})
}

// HoldIfSlotIsLost calls handleLostSlot unless all of the slots are intact.
func (l *Ledger) HoldIfSlotIsLost(ctx context.Context, seen Control, slots []uint16, onlyTakes bool) (Control, error) {
	found, err := l.judgeSlots(ctx, seen, slots)
	if err != nil {
		return seen, err
	}
	if i := slices.IndexFunc(found, func(witness string) bool { return !isIntact(witness) }); i >= 0 {
		return l.handleLostSlot(ctx, seen, slots[i], onlyTakes)
	}
	err = l.replantEvicted(ctx, seen, slots, found)
	if err != nil || !l.isReplantDue(found) {
		return seen, err
	}
	all := SpreadSlots(0, script.Slots)
	found, err = l.judgeSlots(ctx, seen, all)
	if err == nil {
		_ = l.replantEvicted(ctx, seen, all, found) // the caller's slots are intact, and a later call tries again
	}
	return seen, nil
}

// PlantWitnesses gives each slot a witness, if the job has remote keys and no witnesses yet. It begins a hold if
// a primary is emptied meanwhile, and returns the hash control as it is afterwards.
func (l *Ledger) PlantWitnesses(ctx context.Context, c Control, log *slog.Logger) (Control, error) {
	isNeeded := func() bool {
		return c.Database() != "" && !c.HasWitnesses() && !c.IsOnHold() && !l.witnessesDenied.Load()
	}
	if !isNeeded() {
		return c, nil
	}
	remote, err := l.redis.HasRemoteKeys(ctx)
	if !remote {
		return c, err
	}
	select {
	case l.planting <- struct{}{}:
		defer func() { <-l.planting }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}
	if c, err = l.ReadControl(ctx); err != nil || !isNeeded() { // the scanner and the passes both come here
		return c, err
	}
	var before Witnesses
	flushes, err := l.ReadFlushes(ctx)
	if err == nil {
		before, err = l.CreateWitnesses(ctx, c)
	}
	if err != nil && script.Denied(err.Error()) {
		l.witnessesDenied.Store(true)
		log.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness", "error", err)
		return c, nil
	}
	if err == nil && slices.Contains(before, witnessKept) {
		err = l.ForgetDigests(ctx, before)
	}
	if err != nil {
		return c, err
	}
	switch intact, err := l.ConfirmWitnesses(ctx, flushes); {
	case err != nil:
		return c, err
	case !intact:
		return l.HoldForWitness(ctx, c)
	}
	return l.ReadControl(ctx)
}

// ForgetDigests removes the digests of the keys in lost slots, after an operator has accepted the loss. Otherwise a
// scan would take these keys for deleted ones. Without witnesses it removes all, so that the next scans mark their keys.
func (l *Ledger) ForgetDigests(ctx context.Context, witnesses Witnesses) error {
	for _, table := range l.tables {
		err := l.EachDigest(ctx, table, func(keys, _ []string) error {
			lost := lists.Map(slices.DeleteFunc(keys, witnesses.IsKept), func(key string) Digest { return Digest{Key: key, Sum: SumForget} })
			_, err := l.RecordScanned(ctx, table, lost)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
