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
	return l.readEvictionAt(ctx, l.parcelsKey(slot))
}

func (l *Ledger) readEvictionAt(ctx context.Context, key string) (e flushstate.Eviction, isTold bool, err error) {
	info, err := l.redis.ReadInfo(ctx, key, "memory", "stats", "commandstats")
	return flushstate.ParseEviction(info), info != "", err
}

// isControlEvicted reports whether the hash control is missing only because it was evicted. last is its last known state.
func (l *Ledger) isControlEvicted(ctx context.Context, last Control) (bool, error) {
	e, _, err := l.ReadEviction(ctx, source.OwnSlot)
	return e.MayLoseAnyKey() && e.IsNearlyFull && e.HasOnlyEvicted(last.harmlessFlushes()...), err
}

// harmlessFlushes returns flushstate.Eviction.Flushes of each primary, from the time when the witnesses were written.
func (c Control) harmlessFlushes() []string { return strings.Fields(c.fields[fieldFlushes]) }

// ReadFlushes returns what the primaries have counted of FLUSHALL and FLUSHDB, for ConfirmWitnesses.
func (l *Ledger) ReadFlushes(ctx context.Context) (string, error) {
	var flushes []string
	slots := SpreadSlots(0, firstWitnesses)
	for _, group := range l.groupByPrimary(ctx, slots) {
		e, err := l.askPrimary(ctx, slots[group[0]])
		if err != nil {
			return "", err
		}
		if e.Flushes != "" && !slices.Contains(flushes, e.Flushes) {
			flushes = append(flushes, e.Flushes)
		}
	}
	return strings.Join(flushes, " "), nil
}

// askPrimary is ReadEviction with the rights that the witnesses need.
func (l *Ledger) askPrimary(ctx context.Context, slot uint16) (flushstate.Eviction, error) {
	e, _, err := l.readEvictionAt(ctx, l.witnessKey(slot))
	return e, err
}

// excuseEvicted replaces the missing values of witnesses that were evicted by witnessEvicted. During and after a halt it
// excuses none, because an emptied server may have filled up again.
func (l *Ledger) excuseEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
	if c.IsOnHold() || !c.HasWitnesses() || !slices.Contains(values, witnessMissing) {
		return nil
	}
	for _, group := range l.groupByPrimary(ctx, slots) {
		missing := slices.DeleteFunc(group, func(i int) bool { return values[i] != witnessMissing })
		if len(missing) == 0 {
			continue
		}
		e, err := l.askPrimary(ctx, slots[missing[0]])
		if err != nil {
			return err
		}
		if (e.MayLoseAnyKey() || c.fields[fieldEvicts] != "") && e.HasOnlyEvicted(c.harmlessFlushes()...) {
			for _, i := range missing {
				values[i] = witnessEvicted
			}
		}
	}
	return nil
}

// replantInterval is how often a process looks at all witnesses while they are evicted.
const replantInterval = 5 * time.Second

// isReplantDue reports whether all witnesses should be written again. A restart or a failover resets the count of
// evictions, and witnesses that are still missing then look lost.
func (l *Ledger) isReplantDue(values []string) bool {
	last, now := l.replantedAt.Load(), time.Now().UnixNano()
	return slices.Contains(values, witnessEvicted) && now-last > int64(replantInterval) && l.replantedAt.CompareAndSwap(last, now)
}

// groupByPrimary returns the indexes of the slots that each primary has.
func (l *Ledger) groupByPrimary(ctx context.Context, slots []uint16) map[string][]int {
	layout, groups := l.redis.ReadPrimaries(ctx), make(map[string][]int)
	for i, slot := range slots {
		groups[layout[slot]] = append(groups[layout[slot]], i)
	}
	return groups
}

// replantEvicted writes the witnesses again that were evicted. It records that the servers evict, because others stay
// missing after an operator has changed the policy.
func (l *Ledger) replantEvicted(ctx context.Context, c Control, slots []uint16, values []string) error {
	var evicted []uint16
	for i, value := range values {
		if value == witnessEvicted {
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
	_, err := l.askSlots(ctx, evicted, witnessKept, witnessMissing)
	return err
}
