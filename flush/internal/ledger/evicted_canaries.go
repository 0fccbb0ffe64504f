package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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

// recreateAllEvicted checks every slot, and recreates the canary keys that Redis has evicted.
func (l *Ledger) recreateAllEvicted(ctx context.Context, seen Control) error {
	slots := SpreadSlots(0, script.Slots)
	found, err := l.readCanaries(ctx, seen, slots)
	if err != nil {
		return err
	}
	return l.recreateEvicted(ctx, seen, slots, found)
}
