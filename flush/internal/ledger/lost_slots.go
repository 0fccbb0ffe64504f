package ledger

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A worker checks the canary keys of the slots that it uses. A slot is lost if its key is canaryMissing or
// canaryUnconfirmed. That halts the job, unless flushstate.JudgeLoss decides that reporting the loss is enough.

// HaltIfSlotIsLost halts the job, or reports the loss, if one of the slots has lost its data. It writes
// evicted canary keys again. onlyTakes means that all mappings have take.
func (l *Ledger) HaltIfSlotIsLost(
	ctx context.Context, seen Control, slots []uint16, onlyTakes bool,
) (Control, error) {
	canaries, err := l.readCanaries(ctx, seen, slots)
	if err != nil {
		return seen, err
	}
	for _, found := range canaries {
		if !isIntact(found.value) {
			return l.handleLostSlot(ctx, seen, found.slot, onlyTakes)
		}
	}
	return seen, l.repairEvictions(ctx, seen, canaries)
}

// handleLostSlot halts the job, or only reports the loss if flushstate.JudgeLoss allows the job to continue.
func (l *Ledger) handleLostSlot(ctx context.Context, seen Control, slot uint16, onlyTakes bool) (Control, error) {
	missing, err := l.diagnoseLostSlot(ctx, seen, slot)
	if err != nil {
		return seen, err
	}

	evidence := flushstate.LossEvidence{OnlyTakes: onlyTakes, MissingKeys: missing}
	if flushstate.JudgeLoss(evidence) == flushstate.HaltJob {
		return l.HaltForCanary(ctx, seen)
	}

	return l.update(ctx, func(c Control) {
		// The evidence is outdated if the canary keys were reset or confirmed in the meantime.
		if c.hasSameCanaries(seen) {
			c.acceptEmptied(missing)
		}
	})
}

// diagnoseLostSlot asks a slot's primary how it lost its data.
func (l *Ledger) diagnoseLostSlot(ctx context.Context, seen Control, slot uint16) (*flushstate.MissingKeys, error) {
	server, isEmptyStart, err := l.ReadEmptyStart(ctx, seen, int(slot))
	if err != nil {
		return nil, err
	}
	return &flushstate.MissingKeys{
		AreFlushed:      seen.isNewFlushAll(server.FlushAllStats),
		HasStartedEmpty: isEmptyStart,

		// The job's setup, meaning its recorded mappings and pauses, has survived in the control hash.
		IsSetupKnown: true,
	}, nil
}

// HaltForCanary begins a halt because a canary key was found missing after seen was read. It does nothing if
// an operator has ended a halt since then.
func (l *Ledger) HaltForCanary(ctx context.Context, seen Control) (Control, error) {
	return l.update(ctx, func(c Control) {
		if !c.hasSameCanaries(seen) {
			return
		}
		c.haltAsEmptied()

		// If a load has already repopulated some mappings, they may have lost their keys again.
		c.fields[fieldLoaded] = ""
	})
}

// MarkSlotsLost resets the canary keys of slots to unconfirmed, after their primary was restored from an
// older snapshot.
func (l *Ledger) MarkSlotsLost(ctx context.Context, slots []uint16) error {
	_, err := l.replaceCanaries(ctx, slots, canaryKept, canaryUnconfirmed)
	return err
}
