package ledger

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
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
	server, isEmptyStart, err := l.ReadEmptyStart(ctx, seen, int(slot))
	if err != nil {
		return seen, err
	}
	missing := &flushstate.MissingKeys{
		AreFlushed:      seen.isNewFlushAll(server.FlushAllStats),
		HasStartedEmpty: isEmptyStart,
		IsSetupKnown:    true, // the recorded mappings and pauses have survived in the control hash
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

// ReadServer returns the history that a slot's server reports in INFO. c is a recent snapshot of the control
// hash.
func (l *Ledger) ReadServer(ctx context.Context, c Control, slot int) (flushstate.Server, error) {
	info, err := l.redis.ReadInfo(ctx, l.positionKey(slot), flushstate.ServerSections...)
	if err != nil {
		return flushstate.Server{}, err
	}
	return flushstate.ParseServer(info, c.now), nil
}

// ReadEmptyStart is like ReadServer, but also reports whether the server started without data. On a cluster,
// that is false if another primary may have loaded data around the same time or later, because it could hold
// old entries again.
func (l *Ledger) ReadEmptyStart(
	ctx context.Context, c Control, slot int,
) (server flushstate.Server, isEmptyStart bool, err error) {
	server, err = l.ReadServer(ctx, c, slot)
	if err != nil {
		return server, false, err
	}
	if !server.HasLoadedNothing {
		return server, false, nil
	}

	// Restarts that are at most this far apart count as one incident.
	const sameIncident = 10 * time.Minute
	incidentStart := server.StartedBy - sameIncident.Microseconds()
	mayHaveOldData, err := l.anyPrimaryMayHaveReloaded(ctx, c, incidentStart)
	if err != nil {
		return server, false, err
	}
	return server, !mayHaveOldData, nil
}

// anyPrimaryMayHaveReloaded reports whether a primary may have restarted and loaded data since the given time,
// in microseconds. It returns false unless the job's keys can be spread over a cluster.
func (l *Ledger) anyPrimaryMayHaveReloaded(ctx context.Context, c Control, since int64) (bool, error) {
	hasRemoteKeys, err := l.redis.HasRemoteKeys(ctx)
	if err != nil {
		return false, err
	}
	if !hasRemoteKeys {
		return false, nil
	}

	for _, slot := range l.oneSlotPerPrimary(ctx) {
		primary, err := l.ReadServer(ctx, c, int(slot))
		if err != nil {
			return false, err
		}
		if !primary.HasLoadedNothing && primary.MayHaveRestartedSince(since) {
			return true, nil
		}
	}
	return false, nil
}

// A cluster client routes each request by its key's hash slot. To reach every primary, the ledger uses a sample
// of slots that is spread evenly over the cluster.

// SpreadStep is a stride through the 16,384 slots. It is 0.618 of them, the golden ratio, so a few steps
// reach each primary. It is odd, so the steps eventually visit every slot.
const SpreadStep = 10125

// SpreadSlots returns the next n slots after the given one, in steps of SpreadStep.
func SpreadSlots(after uint16, n int) []uint16 {
	slots := make([]uint16, n)
	slot := after
	for i := range slots {
		slot = (slot + SpreadStep) % script.Slots
		slots[i] = slot
	}
	return slots
}

// primarySampleSize is how many slots are sampled with SpreadSlots in order to reach all primaries. The
// sample includes every primary that has a range of at least 176 slots.
const primarySampleSize = 256

// oneSlotPerPrimary returns a slot for routing requests to each primary that the sample reaches.
func (l *Ledger) oneSlotPerPrimary(ctx context.Context) []uint16 {
	primaryOfSlot := l.redis.ReadPrimaries(ctx)

	firstSlotOf := make(map[string]uint16)
	for _, slot := range SpreadSlots(0, primarySampleSize) {
		primary := primaryOfSlot[slot]
		if _, found := firstSlotOf[primary]; !found {
			firstSlotOf[primary] = slot
		}
	}
	return slices.Collect(maps.Values(firstSlotOf))
}
