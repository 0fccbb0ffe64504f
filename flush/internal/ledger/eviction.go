package ledger

import (
	"context"
	"slices"
	"strings"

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

// readPrimaryEviction is like ReadEviction, but routes by the canary key, so the Redis user needs no permission
// for the staging log.
func (l *Ledger) readPrimaryEviction(ctx context.Context, slot uint16) (flushstate.Eviction, error) {
	eviction, _, err := l.readEvictionAt(ctx, l.canaryKey(slot))
	return eviction, err
}

func (l *Ledger) readEvictionAt(ctx context.Context, key string) (eviction flushstate.Eviction, isKnown bool, err error) {
	info, err := l.redis.ReadInfo(ctx, key, "memory", "stats", "commandstats")
	if err != nil {
		return flushstate.Eviction{}, false, err
	}
	return flushstate.ParseEviction(info), info != "", nil
}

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

// baselineFlushAllStats returns the FLUSHALL and FLUSHDB counters that the primaries had when the canary keys were
// written. While a server still shows these counters, neither command has run there since.
func (c Control) baselineFlushAllStats() []string { return strings.Fields(c.fields[fieldFlushes]) }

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
