package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A conflict is a Redis key or entry that disagrees with its rows, such as a counter that restarted at 1 while its row
// holds 500. The load overwrites it with PreferDatabase, marks it as dirty with PreferRedis, and otherwise reports it.

// resolveConflicts applies the preferred side to the units that conflict. A dry run only counts them.
func (t *tableLoader) resolveConflicts(ctx context.Context, units []*unit) error {
	if t.toleratesPendingChanges() {
		if err := t.recordPendingChanges(ctx, units); err != nil {
			return err
		}
	}

	toReplace, toFlush := t.tallyConflicts(units)
	if t.opts.DryRun {
		return nil
	}

	if err := t.forgetAbsentKeys(ctx, units); err != nil {
		return err
	}
	if err := t.replace(ctx, toReplace); err != nil {
		return err
	}
	_, err := t.Job.Ledger.MarkChanged(ctx, slices.Compact(toFlush))
	return err
}

// toleratesPendingChanges reports whether a Redis key that the application has just changed can be left for the worker
// to flush. If the operator prefers a side, that side wins even over a recent change.
func (t *tableLoader) toleratesPendingChanges() bool {
	workerWillFlush := t.opts.IsFlushing && !t.halted
	return workerWillFlush && t.opts.Prefer == noPreference
}

// recordPendingChanges records in t.pending whether each conflicting Redis key differs only because the
// application has just changed it.
func (t *tableLoader) recordPendingChanges(ctx context.Context, units []*unit) error {
	for redisKeys := range slices.Chunk(t.uncheckedConflicts(units), source.MaxKeys) {
		// Compare the keys again, as verify does. This returns only the differences that no pending change explains.
		persistent, err := t.verifier.refreshFindings(ctx, redisKeys)
		if err != nil {
			return err
		}
		for _, redisKey := range redisKeys {
			t.pending[redisKey] = !persistent.has(redisKey)
		}
	}
	return nil
}

// uncheckedConflicts returns the conflicting Redis keys that no earlier page has added to t.pending.
func (t *tableLoader) uncheckedConflicts(units []*unit) []string {
	var redisKeys []string
	for _, u := range units {
		_, checked := t.pending[u.redisKey()]
		if u.hasConflict() && !checked {
			redisKeys = append(redisKeys, u.redisKey())
		}
	}
	return lists.Distinct(redisKeys)
}

// tallyConflicts counts each conflict by its outcome, and returns the units for which the database wins, and the
// Redis key of each unit for which Redis wins.
func (t *tableLoader) tallyConflicts(units []*unit) (toReplace []*unit, toFlush []string) {
	for _, u := range units {
		if !u.hasConflict() {
			continue
		}
		switch t.preferenceFor(u.redisKey()) {
		case PreferDatabase:
			t.countReplaced(u)
			toReplace = append(toReplace, u)
		case PreferRedis:
			t.result.Kept++
			toFlush = append(toFlush, u.redisKey())
		default:
			t.countUnresolved(u)
		}
	}
	return toReplace, toFlush
}

// preferenceFor returns the side that wins a conflict.
//
// A Redis Cluster may lose only some of its hash slots. Each slot has a canary key, which disappears with its data.
// If that canary is intact, the Redis key is newer than its rows, and wins whichever side the operator prefers.
func (l *loader) preferenceFor(key string) Prefer {
	if l.canaries.IsIntact(key) {
		return PreferRedis
	}
	return l.opts.Prefer
}

func (t *tableLoader) countReplaced(u *unit) {
	t.result.Replaced++
	if len(t.result.Discarded) < maxDiscarded {
		t.result.Discarded = append(t.result.Discarded, *u.difference)
	}
}

// countUnresolved counts a conflict that neither side wins. A pending change counts as kept, because the
// worker flushes it anyway.
func (t *tableLoader) countUnresolved(u *unit) {
	if t.pending[u.redisKey()] {
		t.result.Kept++
		return
	}
	t.result.Differ++
	t.addDifference(*u.difference)
}

// forgetAbsentKeys keeps the next scan from deleting rows after Redis has lost data. For example, if row 7 has only
// NULL values, the load doesn't create player:7. A scan that still had a digest (hash of the value) for player:7 would
// conclude that the application has deleted the key.
func (t *tableLoader) forgetAbsentKeys(ctx context.Context, units []*unit) error {
	scansDeleteRows := t.route.DeletableShare() > 0
	if !t.halted || !scansDeleteRows {
		return nil
	}

	var digests []ledger.Digest
	for _, u := range units {
		if u.needsNoKey() && !u.hasConflict() {
			digests = append(digests, ledger.Digest{Key: u.redisKey(), Sum: ledger.SumForget})
		}
	}
	_, err := t.Job.Ledger.RecordScanned(ctx, t.route.Name, digests)
	return err
}
