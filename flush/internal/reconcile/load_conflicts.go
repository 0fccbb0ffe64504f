package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

// existingRows holds what Redis currently has for some units, converted as a worker would convert it.
type existingRows struct {
	batch.Batch
	units []*unit // units[i] is the unit of Rows[i]
}

// addKey adds the current value of a unit that is a whole Redis key.
func (e *existingRows) addKey(r *route.Route, u *unit, current *rows.Value) {
	e.AddValue(r, u.key, current)
	e.linkLastAdded(u)
}

// addEntry adds the current value of a unit that is a single item.
func (e *existingRows) addEntry(r *route.Route, u *unit, current *rows.Item) {
	e.AddItem(r, u.key, current, u.item.Name)
	e.linkLastAdded(u)
}

// linkLastAdded links u to the value that was just added. The batch appends a valid value to Rows, and an invalid one
// to Parks. An invalid value can't match the stored rows, so it is a conflict without further comparison.
func (e *existingRows) linkLastAdded(u *unit) {
	if e.hasUnlinkedRow() {
		e.units = append(e.units, u)
		return
	}
	d := describeParking(&e.Parks[len(e.Parks)-1])
	u.difference = &d
}

func (e *existingRows) hasUnlinkedRow() bool { return len(e.Changes) > len(e.units) }

// recordConflicts compares the values that Redis already has with their stored rows. It sets the difference of each
// unit that conflicts, and counts the others as Same. A counter below its stored value is a conflict even with merge:
// max.
func (t *tableLoader) recordConflicts(ctx context.Context, e *existingRows) error {
	stored := lists.Map(e.units, func(u *unit) [][]any { return u.stored })
	if err := t.ignoreFormatting(ctx, t.route.Table, e.Changes, stored); err != nil {
		return err
	}
	for i, u := range e.units {
		differences := compareRows(&e.Changes[i], u.stored, asInRedis)
		if differences == nil {
			t.result.Same++
			continue
		}
		u.difference = &differences[0]
		// The totals help the operator choose a side, so they omit the keys for which that choice is overridden: Redis
		// always wins in a hash slot that kept its data.
		followsOperator := t.preferenceFor(u.key.Key) == t.opts.Prefer
		if followsOperator {
			t.result.addNumbers(differences)
		}
	}
	return nil
}
