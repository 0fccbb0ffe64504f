package ledger

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A job detects data loss when one of its own keys is missing: the control hash or a canary key. A full server may also
// evict these keys, which is no reason to halt. This file distinguishes the two cases using the server's eviction and
// FLUSHALL counters, and recreates evicted canary keys.
//
// Finding other keys on the server doesn't rule out a loss: a worker may have written them afterward, or they may have come
// from another primary.
//
// The canary keys are called confirmed once the control hash records that every slot has one.

// ReadEviction returns the eviction state of a slot's server. isKnown is false if scripts can't run INFO there.
func (l *Ledger) ReadEviction(ctx context.Context, slot int) (eviction flushstate.Eviction, isKnown bool, err error) {
	return l.readEvictionAt(ctx, l.stagingLogKey(slot)) // the key is used only for routing
}

func (l *Ledger) readEvictionAt(ctx context.Context, key string) (eviction flushstate.Eviction, isKnown bool, err error) {
	info, err := l.redis.ReadInfo(ctx, key, "memory", "stats", "commandstats")
	if err != nil {
		return flushstate.Eviction{}, false, err
	}
	return flushstate.ParseEviction(info), info != "", nil
}

// isControlEvicted reports whether the control hash is missing only because it was evicted. last is its last known state.
// Every pass reads that hash, so it can only just have disappeared, and a server that evicted it must still be nearly
// full. That condition doesn't apply to canary keys, which are rarely read and may have been evicted long ago.
func (l *Ledger) isControlEvicted(ctx context.Context, last Control) (bool, error) {
	eviction, _, err := l.ReadEviction(ctx, source.OwnSlot)
	if err != nil {
		return false, err
	}
	return eviction.MayLoseAnyKey() && eviction.IsNearlyFull && eviction.HasOnlyEvicted(last.baselineFlushAllStats()...), nil
}

// baselineFlushAllStats returns the FLUSHALL and FLUSHDB counters that the primaries had when the canary keys were
// written. While a server still shows these counters, neither command has run there since.
func (c Control) baselineFlushAllStats() []string { return strings.Fields(c.fields[fieldFlushes]) }

// ReadFlushAllStats returns the primaries' FLUSHALL and FLUSHDB counters, for ConfirmCanaries.
func (l *Ledger) ReadFlushAllStats(ctx context.Context) (string, error) {
	var flushes []string
	for _, slot := range l.oneSlotPerPrimary(ctx) {
		eviction, err := l.readPrimaryEviction(ctx, slot)
		if err != nil {
			return "", err
		}
		if eviction.FlushAllStats != "" && !slices.Contains(flushes, eviction.FlushAllStats) {
			flushes = append(flushes, eviction.FlushAllStats)
		}
	}
	return strings.Join(flushes, " "), nil
}

// readPrimaryEviction is like ReadEviction, but routes by the canary key, so the Redis user needs no permission
// for the staging log.
func (l *Ledger) readPrimaryEviction(ctx context.Context, slot uint16) (flushstate.Eviction, error) {
	eviction, _, err := l.readEvictionAt(ctx, l.canaryKey(slot))
	return eviction, err
}

// classifyEvicted changes canaryMissing to canaryEvicted in values wherever eviction explains the missing key. values[i] is
// the canary value of slots[i]. It changes nothing from the start of a halt until the canary keys are confirmed again,
// because an emptied server may have filled up since.
func (l *Ledger) classifyEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
	if c.IsHalted() || !c.HasCanaries() || !slices.Contains(values, canaryMissing) {
		return nil
	}
	for _, indexes := range l.groupByPrimary(ctx, slots) {
		missing := slices.DeleteFunc(indexes, func(i int) bool { return values[i] != canaryMissing })
		if len(missing) == 0 {
			continue
		}
		eviction, err := l.readPrimaryEviction(ctx, slots[missing[0]])
		if err != nil {
			return err
		}
		if c.isExplainedByEviction(eviction) {
			for _, i := range missing {
				values[i] = canaryEvicted
			}
		}
	}
	return nil
}

// isExplainedByEviction reports whether a server's missing canary keys count as evicted. Its policy must allow that, now
// or earlier, and its counters must show evictions but no new FLUSHALL or FLUSHDB.
func (c Control) isExplainedByEviction(server flushstate.Eviction) bool {
	mayHaveEvicted := server.MayLoseAnyKey() || c.hasSeenEvictions()
	return mayHaveEvicted && server.HasOnlyEvicted(c.baselineFlushAllStats()...)
}

// hasSeenEvictions reports whether a canary key was found evicted since the keys were last confirmed.
func (c Control) hasSeenEvictions() bool { return c.fields[fieldEvicts] != "" }

// canarySweepInterval is how often a process checks all canary keys while Redis is evicting them.
const canarySweepInterval = 5 * time.Second

// claimCanarySweep reports whether the caller should recreate the evicted canary keys in all slots, and if so starts a new
// canarySweepInterval. They must not stay missing: a restart or failover resets the eviction counter, which would make them
// look lost.
func (l *Ledger) claimCanarySweep() bool {
	last := l.canariesSweptAt.Load()
	now := time.Now().UnixNano()
	if time.Duration(now-last) <= canarySweepInterval {
		return false
	}
	return l.canariesSweptAt.CompareAndSwap(last, now)
}

// recreateEvicted writes the evicted canary keys of these slots again. It also records that Redis has evicted keys, so
// that keys missing in other slots still count as evicted after an operator turns eviction off.
func (l *Ledger) recreateEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
	var evicted []uint16
	for i, value := range values {
		if value == canaryEvicted {
			evicted = append(evicted, slots[i])
		}
	}
	if len(evicted) == 0 {
		return nil
	}
	if !c.hasSeenEvictions() {
		if err := l.setControl(ctx, fieldEvicts, "1"); err != nil {
			return err
		}
	}
	_, err := l.replaceCanaries(ctx, evicted, canaryMissing, canaryKept)
	return err
}
