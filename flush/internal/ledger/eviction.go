package ledger

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A server that may evict any key also evicts the keys by which the job notices a loss. That is no reason to halt.
// The server's own counts are the evidence. Keys that have survived are none: a worker may have written them after a
// loss, or they may have come with their slots from another primary.

// ReadEviction returns what the server of a slot says about evicting keys. isTold is false if it refuses to tell a script.
func (l *Ledger) ReadEviction(ctx context.Context, slot int) (e flushstate.Eviction, isTold bool, err error) {
	return l.readEvictionAt(ctx, l.stagingLogKey(slot))
}

func (l *Ledger) readEvictionAt(ctx context.Context, key string) (e flushstate.Eviction, isTold bool, err error) {
	info, err := l.redis.ReadInfo(ctx, key, "memory", "stats", "commandstats")
	return flushstate.ParseEviction(info), info != "", err
}

// isControlEvicted reports whether the control hash is missing only because it was evicted. last is its last known state.
func (l *Ledger) isControlEvicted(ctx context.Context, last Control) (bool, error) {
	e, _, err := l.ReadEviction(ctx, source.OwnSlot)
	return e.MayLoseAnyKey() && e.IsNearlyFull && e.HasOnlyEvicted(last.harmlessFlushAllStats()...), err
}

// harmlessFlushAllStats returns flushstate.Eviction.FlushAllStats of each primary, from the time when the canary keys
// were written.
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

// askPrimary is ReadEviction with the rights that the canary keys need.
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
		if (e.MayLoseAnyKey() || c.fields[fieldEvicts] != "") && e.HasOnlyEvicted(c.harmlessFlushAllStats()...) {
			for _, i := range missing {
				values[i] = canaryEvicted
			}
		}
	}
	return nil
}

// replantInterval is how often a process looks at all canary keys while they are evicted.
const replantInterval = 5 * time.Second

// isRewriteOfAllDue reports whether all canary keys should be written again. A restart or a failover resets the count of
// evictions, and canary keys that are still missing then look lost.
func (l *Ledger) isRewriteOfAllDue(values []string) bool {
	last, now := l.replantedAt.Load(), time.Now().UnixNano()
	return slices.Contains(values, canaryEvicted) && now-last > int64(replantInterval) && l.replantedAt.CompareAndSwap(last, now)
}

// groupByPrimary returns the indexes of the slots that each primary has.
func (l *Ledger) groupByPrimary(ctx context.Context, slots []uint16) map[string][]int {
	layout, groups := l.redis.ReadPrimaries(ctx), make(map[string][]int)
	for i, slot := range slots {
		groups[layout[slot]] = append(groups[layout[slot]], i)
	}
	return groups
}

// rewriteEvicted writes the canary keys again that were evicted. It records that the servers evict, because others stay
// missing after an operator has changed the policy.
func (l *Ledger) rewriteEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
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
