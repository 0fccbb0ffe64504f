package ledger

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A worker checks the canary keys (see canary_keys.go) of the slots that it uses. An evicted key is simply written again. A
// slot counts as lost if its key is missing for another reason, or is unconfirmed: it exists, but its value doesn't yet
// declare the slot intact. A lost slot either halts the job or is reported.

// HaltIfSlotIsLost halts the job, or reports the loss, if one of the slots has lost its data. It writes evicted canary
// keys again. onlyTakes means that all mappings have take.
func (l *Ledger) HaltIfSlotIsLost(ctx context.Context, seen Control, slots []uint16, onlyTakes bool) (Control, error) {
	found, err := l.readCanaries(ctx, seen, slots)
	if err != nil {
		return seen, err
	}
	for i, canary := range found {
		if !isIntact(canary) {
			return l.handleLostSlot(ctx, seen, slots[i], onlyTakes)
		}
	}
	if err := l.recreateEvicted(ctx, seen, slots, found); err != nil {
		return seen, err
	}
	if !slices.Contains(found, canaryEvicted) {
		return seen, nil
	}
	if l.claimCanarySweep() { // the keys of other slots were probably evicted too
		_ = l.recreateAllEvicted(ctx, seen) // the caller's slots are intact, and a later call tries again
	}
	return seen, nil
}

// handleLostSlot halts the job, or only reports the loss if flushstate.JudgeLoss allows the job to continue.
func (l *Ledger) handleLostSlot(ctx context.Context, seen Control, slot uint16, onlyTakes bool) (Control, error) {
	server, isEmptyStart, err := l.ReadEmptyStart(ctx, seen, int(slot))
	if err != nil {
		return seen, err
	}
	hasRunFlushAll := server.FlushAllStats != "" && !slices.Contains(seen.baselineFlushAllStats(), server.FlushAllStats)
	missing := flushstate.MissingKeys{
		AreFlushed:      hasRunFlushAll,
		HasStartedEmpty: isEmptyStart,
		IsSetupKnown:    true, // the recorded mappings and pauses are in the control hash, which the caller has read
	}
	if flushstate.JudgeLoss(flushstate.LossEvidence{OnlyTakes: onlyTakes, MissingKeys: &missing}) == flushstate.HaltJob {
		return l.HaltForCanary(ctx, seen)
	}
	return l.update(ctx, func(c Control) {
		if c.hasSameCanaries(seen) { // otherwise the canary keys were reset or confirmed since, so the finding is outdated
			c.acceptEmptied(&missing)
		}
	})
}

// HaltForCanary begins a halt because a canary key was found missing after seen was read. It does nothing if
// an operator has ended a halt since then.
func (l *Ledger) HaltForCanary(ctx context.Context, seen Control) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.hasSameCanaries(seen) {
			c.haltAsEmptied()
			c.fields[fieldLoaded] = "" // the mappings that were loaded so far may have lost their keys again
		}
	})
}

// MarkSlotsLost resets the canary keys of slots to unconfirmed, after their primary was restored from an older snapshot.
func (l *Ledger) MarkSlotsLost(ctx context.Context, slots []uint16) error {
	_, err := l.replaceCanaries(ctx, slots, canaryKept, canaryUnconfirmed)
	return err
}
