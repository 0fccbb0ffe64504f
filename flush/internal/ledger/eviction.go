package ledger

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A job detects data loss when one of its own keys is missing: the control hash or a canary key. A full
// server may also evict these keys, which is no reason to halt. This file reads the counters in INFO that
// tell the two cases apart: how many keys the server has evicted, and how often FLUSHALL or FLUSHDB has run.
//
// Looking for other keys on the server wouldn't rule out a loss: a worker may have written them afterward, or
// they may have come from another primary.

// ReadEviction returns the eviction state of a slot's server. isKnown is false if scripts can't run INFO there.
func (l *Ledger) ReadEviction(ctx context.Context, slot int) (_ flushstate.Eviction, isKnown bool, err error) {
	return l.readEvictionAt(ctx, l.stagingLogKey(slot))
}

// readPrimaryEviction is like ReadEviction, but routes by the canary key, so the Redis user needs no permission
// for the staging log.
func (l *Ledger) readPrimaryEviction(ctx context.Context, slot uint16) (flushstate.Eviction, error) {
	eviction, _, err := l.readEvictionAt(ctx, l.canaryKey(slot))
	return eviction, err
}

// readEvictionAt runs INFO on the server that is responsible for routingKey.
func (l *Ledger) readEvictionAt(ctx context.Context, routingKey string) (flushstate.Eviction, bool, error) {
	info, err := l.redis.ReadInfo(ctx, routingKey, "memory", "stats", "commandstats")
	if err != nil {
		return flushstate.Eviction{}, false, err
	}
	return flushstate.ParseEviction(info), info != "", nil
}

// ReadFlushAllStats returns the primaries' distinct FLUSHALL and FLUSHDB counters, such as
// "calls=1,usec=9 calls=2,usec=20". ConfirmCanaries stores them as the baseline.
func (l *Ledger) ReadFlushAllStats(ctx context.Context) (string, error) {
	var distinct []string
	for _, slot := range l.oneSlotPerPrimary(ctx) {
		eviction, err := l.readPrimaryEviction(ctx, slot)
		if err != nil {
			return "", err
		}
		stats := eviction.FlushAllStats
		if stats != "" && !slices.Contains(distinct, stats) {
			distinct = append(distinct, stats)
		}
	}
	return strings.Join(distinct, " "), nil
}

// baselineFlushAllStats returns the FLUSHALL and FLUSHDB counters that the primaries had when the canary keys
// were written. While a server still shows these counters, neither command has run there since.
func (c Control) baselineFlushAllStats() []string { return strings.Fields(c.fields[fieldFlushes]) }

// isNewFlushAll reports whether a server's counters show a FLUSHALL or FLUSHDB since the baseline.
func (c Control) isNewFlushAll(stats string) bool {
	return stats != "" && !slices.Contains(c.baselineFlushAllStats(), stats)
}

// isControlEvicted reports whether the control hash is missing only because it was evicted. last is its last
// known state.
func (l *Ledger) isControlEvicted(ctx context.Context, last Control) (bool, error) {
	eviction, _, err := l.ReadEviction(ctx, source.OwnSlot)
	if err != nil {
		return false, err
	}

	// Every pass reads the control hash, so unlike a canary key, it can only just have disappeared. A server
	// that evicted it must still be nearly full.
	mayHaveEvicted := eviction.MayLoseAnyKey() && eviction.IsNearlyFull
	return mayHaveEvicted && eviction.HasOnlyEvicted(last.baselineFlushAllStats()...), nil
}
