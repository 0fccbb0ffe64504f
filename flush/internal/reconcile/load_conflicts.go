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
	if err := t.recordPendingChanges(ctx, units); err != nil {
		return err
	}
	toReplace, toFlush := t.tallyConflicts(units)
	if t.opts.DryRun {
		return nil
	}
	if _, err := t.Job.Ledger.RecordScanned(ctx, t.route.Name, t.digestsToForget(units)); err != nil {
		return err
	}
	if err := t.replace(ctx, toReplace); err != nil {
		return err
	}
	// Several entries can belong to one Redis key, so toFlush may repeat it.
	_, err := t.Job.Ledger.MarkChanged(ctx, slices.Compact(toFlush))
	return err
}

// recordPendingChanges records the keys that differ only because the application just changed them. They aren't
// conflicts as long as Redis has lost no data and a worker is flushing. If the operator prefers a side, the check is
// skipped, because that side wins either way.
func (t *tableLoader) recordPendingChanges(ctx context.Context, units []*unit) error {
	workerWillFlush := t.opts.IsFlushing && !t.halted
	if !workerWillFlush || t.opts.Prefer != noPreference {
		return nil
	}
	var keys []string
	for _, u := range units {
		_, checked := t.pending[u.key.Key]
		if u.hasConflict() && !checked {
			keys = append(keys, u.key.Key)
		}
	}
	for chunk := range slices.Chunk(lists.Distinct(keys), source.MaxKeys) {
		persistent, err := t.verifier.refreshFindings(ctx, chunk)
		if err != nil {
			return err
		}
		for _, key := range chunk {
			t.pending[key] = persistent[key] == nil
		}
	}
	return nil
}

// tallyConflicts counts each conflict by its outcome. It returns the units for which the database wins, and the Redis
// keys for which Redis wins.
func (t *tableLoader) tallyConflicts(units []*unit) (toReplace []*unit, toFlush []string) {
	for _, u := range units {
		if !u.hasConflict() {
			continue
		}
		side := t.preferenceFor(u.key.Key)
		switch {
		case side == PreferDatabase:
			t.result.Replaced++
			if len(t.result.Discarded) < maxDiscarded {
				t.result.Discarded = append(t.result.Discarded, *u.difference)
			}
			toReplace = append(toReplace, u)
		case side == PreferRedis:
			t.result.Kept++
			toFlush = append(toFlush, u.key.Key)
		case t.pending[u.key.Key]: // the worker flushes it anyway
			t.result.Kept++
		default:
			t.result.Differ++
			t.addDifference(*u.difference)
		}
	}
	return toReplace, toFlush
}

// digestsToForget lists the digests to remove after Redis has lost data. The load creates no Redis key for a row
// without values. If that key kept its digest, the next scan would consider it deleted, and delete the row.
func (t *tableLoader) digestsToForget(units []*unit) (digests []ledger.Digest) {
	scansDeleteRows := t.route.DeletableShare() > 0
	if !t.halted || !scansDeleteRows {
		return nil
	}
	for _, u := range units {
		if u.needsNoKey() && !u.hasConflict() {
			digests = append(digests, ledger.Digest{Key: u.key.Key, Sum: ledger.SumForget})
		}
	}
	return digests
}

// preferenceFor returns the side that wins a conflict. A key whose hash slot kept its data is newer than its rows.
func (l *loader) preferenceFor(key string) Prefer {
	if l.canaries.IsKept(key) {
		return PreferRedis
	}
	return l.opts.Prefer
}
