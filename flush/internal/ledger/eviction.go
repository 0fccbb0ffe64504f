package ledger

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A job notices that Redis has lost data when one of its own keys is missing: the control hash, which has its state, or a
// canary key, which it plants in each slot of a cluster. A full server may also evict these keys, which is no reason to
// halt. This file tells the two apart by the server's counts of evictions and of FLUSHALL, and replants evicted canary keys.
//
// Surviving keys prove nothing: a worker may have written them after a loss, or they may have come from another primary.

// ReadEviction returns what the server of a slot says about evicting keys. isTold is false if it refuses to tell a script.
func (l *Ledger) ReadEviction(ctx context.Context, slot int) (e flushstate.Eviction, isTold bool, err error) {
	return l.readEvictionAt(ctx, l.stagingLogKey(slot)) // the key only leads the script to the server
}

func (l *Ledger) readEvictionAt(ctx context.Context, key string) (e flushstate.Eviction, isTold bool, err error) {
	info, err := l.redis.ReadInfo(ctx, key, "memory", "stats", "commandstats")
	return flushstate.ParseEviction(info), info != "", err
}

// isControlEvicted reports whether the control hash is missing only because it was evicted. last is its last known state.
// Each pass reads that hash, so its eviction is believed only while the server is nearly full. A canary key is seldom read,
// and may have been evicted long ago.
func (l *Ledger) isControlEvicted(ctx context.Context, last Control) (bool, error) {
	e, _, err := l.ReadEviction(ctx, source.OwnSlot)
	return e.MayLoseAnyKey() && e.IsNearlyFull && e.HasOnlyEvicted(last.harmlessFlushAllStats()...), err
}

// harmlessFlushAllStats returns flushstate.Eviction.FlushAllStats of each primary, from the time when the canary keys
// were written. While a server still shows these counts, no FLUSHALL or FLUSHDB has run there since.
func (c Control) harmlessFlushAllStats() []string { return strings.Fields(c.fields[fieldFlushes]) }

// ReadFlushAllStats returns what the primaries have counted of FLUSHALL and FLUSHDB, for ConfirmCanaries.
func (l *Ledger) ReadFlushAllStats(ctx context.Context) (string, error) {
	var flushes []string
	slots := SpreadSlots(0, firstCanaries)
	for _, group := range l.groupByPrimary(ctx, slots) {
		e, err := l.askPrimary(ctx, slots[group[0]])
		if err != nil {
			return "", err
		}
		if e.FlushAllStats != "" && !slices.Contains(flushes, e.FlushAllStats) {
			flushes = append(flushes, e.FlushAllStats)
		}
	}
	return strings.Join(flushes, " "), nil
}

// askPrimary is ReadEviction by way of a canary key, so that the user of Redis needs no right to another key of the slot.
func (l *Ledger) askPrimary(ctx context.Context, slot uint16) (flushstate.Eviction, error) {
	e, _, err := l.readEvictionAt(ctx, l.canaryKey(slot))
	return e, err
}

// markEvicted replaces the missing values of canary keys that were evicted by canaryEvicted. During and after a halt it
// replaces none, because an emptied server may have filled up again.
func (l *Ledger) markEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
	if c.IsHalted() || !c.HasCanaries() || !slices.Contains(values, canaryMissing) {
		return nil
	}
	for _, group := range l.groupByPrimary(ctx, slots) {
		missing := slices.DeleteFunc(group, func(i int) bool { return values[i] != canaryMissing })
		if len(missing) == 0 {
			continue
		}
		e, err := l.askPrimary(ctx, slots[missing[0]])
		if err != nil {
			return err
		}
		evictsOrDidEvict := e.MayLoseAnyKey() || c.fields[fieldEvicts] != ""
		if evictsOrDidEvict && e.HasOnlyEvicted(c.harmlessFlushAllStats()...) {
			for _, i := range missing {
				values[i] = canaryEvicted
			}
		}
	}
	return nil
}

// replantInterval is how often a process looks at all canary keys while they are evicted.
const replantInterval = 5 * time.Second

// claimReplant reports whether the caller should replant the evicted canary keys of all slots, and if so begins a new
// replantInterval. They must not stay missing: a restart or a failover resets the count of evictions, and then they
// look lost.
func (l *Ledger) claimReplant(values []string) bool {
	last, now := l.replantedAt.Load(), time.Now().UnixNano()
	isDue := slices.Contains(values, canaryEvicted) && now-last > int64(replantInterval)
	return isDue && l.replantedAt.CompareAndSwap(last, now)
}

// groupByPrimary returns the indexes of the slots that each primary has.
func (l *Ledger) groupByPrimary(ctx context.Context, slots []uint16) map[string][]int {
	layout, groups := l.redis.ReadPrimaries(ctx), make(map[string][]int)
	for i, slot := range slots {
		groups[layout[slot]] = append(groups[layout[slot]], i)
	}
	return groups
}

// replantEvicted writes the evicted canary keys of these slots again. It also sets fieldEvicts. If an operator then
// turns eviction off, the keys that are still missing in other slots go on counting as evicted.
func (l *Ledger) replantEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
	var evicted []uint16
	for i, value := range values {
		if value == canaryEvicted {
			evicted = append(evicted, slots[i])
		}
	}
	if evicted == nil {
		return nil
	}
	if c.fields[fieldEvicts] == "" {
		if err := l.setControl(ctx, fieldEvicts, "1"); err != nil {
			return err
		}
	}
	_, err := l.replaceCanaries(ctx, evicted, canaryMissing, canaryKept)
	return err
}
