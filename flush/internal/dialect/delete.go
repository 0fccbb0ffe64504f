package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Rows are deleted for two reasons. If the set tags:7 is deleted in Redis, deletePKPrefixes removes all rows of
// PK prefix 7. If the set only loses members, deleteSurplus removes the rows of those members. Both end in deleteRows.

// deletePKPrefixes deletes all rows of the PK prefixes.
func (w *writer) deletePKPrefixes(ctx context.Context, pkPrefixes [][]any) error {
	// Skip keys that the table can't store. If a column trims "ann " to "ann", the DELETE could hit another key's row.
	pkPrefixes = slices.DeleteFunc(slices.Clone(pkPrefixes), w.plan.wouldAlterKey)
	if len(pkPrefixes) == 0 {
		return nil
	}

	// With a primary key such as (user, tag), a PK prefix has any number of rows. Those that this transaction wrote are
	// kept: in a case-insensitive column, deleting tags:Ann would otherwise remove the new rows of tags:ann.
	if len(pkPrefixes[0]) < len(w.plan.table.Key) {
		return w.deleteRows(ctx, pkPrefixes, math.MaxInt)
	}

	// The PK prefix is the whole primary key. Delete its one row, even if this transaction wrote it.
	anyVersion := &writer{db: w.db, tx: w.tx, plan: w.plan, version: noVersion}
	return anyVersion.deleteRows(ctx, pkPrefixes, len(pkPrefixes))
}

// wouldAlterKey reports whether the database would silently round, pad or otherwise change a key.
func (p *plan) wouldAlterKey(key []any) bool { return p.checkValues([][]any{key}) != nil }

// deleteRows deletes the rows of the PK prefixes, except those just written. maxRows is an upper bound on their
// number. If fewer are deleted, it checks whether a row-level security policy protected one.
func (w *writer) deleteRows(ctx context.Context, pkPrefixes [][]any, maxRows int) error {
	if maxRows == 0 {
		return nil
	}

	deleted, err := w.plan.server.deleteRows(ctx, w.tx, w.plan, pkPrefixes, w.version)
	if err != nil {
		return err
	}
	if deleted >= int64(maxRows) {
		return nil
	}

	protectedRow, err := w.plan.server.findUndeletable(ctx, w.tx, w.plan.keyPlan, pkPrefixes, w.version)
	if err != nil {
		return err
	}
	if protectedRow != nil {
		return fmt.Errorf("%w: the row %s was not deleted", ErrSkipped, w.plan.showKey(protectedRow))
	}
	return nil
}

// The code below deletes the rows of entries that were removed from a Redis key. Suppose that the set tags:7 changes from
// {a, b} to {a, c}. A versioned table is written first, here with version 5, and then looks like this:
//
//	primary key  version  wanted (in Redis)  untouched (not just written)
//	(7, a)       4        yes                yes, if its write was skipped
//	(7, b)       4        no                 yes
//	(7, c)       5        yes                no
//
// A row is surplus if it is untouched and not wanted, like (7, b). An unversioned table is written after the delete,
// so all of its rows are untouched.
//
// The difficulty is that a column or trigger can reformat a key, for example by storing Ann as ann. A wanted row
// then looks like surplus, and must not be deleted.

// deleteSurplus deletes the PK prefixes' rows that are not in wanted. It returns the keys of the untouched rows, so
// that the caller can avoid inserting rows that exist. They are also valid if the error is ErrSkipped.
func (w *writer) deleteSurplus(ctx context.Context, pkPrefixes, wanted [][]any) (untouched [][]any, err error) {
	p := w.plan
	excludedVersion := w.version
	untouched, err = readRows(ctx, w.tx, p.keyPlan, pkPrefixes, excludedVersion, math.MaxInt)
	if err != nil || len(untouched) == 0 {
		return nil, err
	}

	surplus, err := w.findSurplus(ctx, untouched, wanted)
	if err != nil {
		return nil, err
	}

	// If no untouched row is wanted, deleting by PK prefix is faster. The version protects the rows just written.
	// This also deletes a row such as (7, NULL).
	if p.isVersioned && len(surplus) == len(untouched) {
		return untouched, w.deleteRows(ctx, pkPrefixes, len(surplus))
	}

	// Otherwise, delete by full key. Keys with NULL, which can't have come from Redis, are left out.
	surplus = slices.DeleteFunc(surplus, func(key []any) bool { return slices.Contains(key, nil) })
	return untouched, w.deleteRows(ctx, surplus, len(surplus))
}

// findSurplus returns the untouched keys that match no wanted row. It compares the keys in memory first, and
// asks the database only if a wanted row could still be mistaken for surplus.
func (w *writer) findSurplus(ctx context.Context, untouched, wanted [][]any) ([][]any, error) {
	apparentSurplus := w.plan.withoutKeysOf(untouched, wanted)
	if len(apparentSurplus) == 0 {
		return nil, nil
	}
	if !w.plan.isVersioned {
		apparentlyNew := w.plan.withoutKeysOf(wanted, untouched)
		return w.excludeWantedByLookup(ctx, apparentSurplus, apparentlyNew)
	}

	someUntouchedAreWanted := len(apparentSurplus) < len(untouched)
	if w.plan.hasTriggers() || w.hasUnchangedRows || someUntouchedAreWanted {
		return w.findVersionedSurplus(ctx, untouched, wanted)
	}
	return untouched, nil // every wanted row got the new version
}

// excludeWantedByLookup returns the rows of apparentSurplus that really are surplus. If Redis has Ann and the table
// has ann, then Ann appears to be new and ann appears to be surplus. Looking up Ann returns ann, which is thus kept.
func (w *writer) excludeWantedByLookup(ctx context.Context, apparentSurplus, apparentlyNew [][]any) ([][]any, error) {
	stored, err := w.findRows(ctx, w.plan.keyPlan, apparentlyNew)
	if err != nil {
		return nil, err
	}
	return w.plan.withoutKeysOf(apparentSurplus, keepFoundRows(stored)), nil
}

// findVersionedSurplus looks up the wanted rows, and returns the untouched keys that belong to none of them. A wanted
// row stays untouched if it needed no update, or if a trigger discarded the update.
func (w *writer) findVersionedSurplus(ctx context.Context, untouched, wanted [][]any) ([][]any, error) {
	stored, err := w.findRows(ctx, w.plan.versionPlan, wanted)
	if err != nil {
		return nil, err
	}
	notFound := splitByStored(wanted, stored).missing
	untouchedButWanted := slices.DeleteFunc(keepFoundRows(stored), w.hasVersion)
	surplus := w.plan.withoutKeysOf(untouched, untouchedButWanted)

	// A wanted row that wasn't found may be among the surplus, under a key that a trigger has reformatted.
	if len(surplus) > 0 && len(notFound) > 0 && w.triggerMayKeepOldVersion() {
		return w.excludeWantedByTrial(ctx, surplus, notFound)
	}
	return surplus, nil
}

// triggerMayKeepOldVersion reports whether a trigger may have discarded a write. The number of affected rows reveals
// a skipped write, but not one that an update trigger has undone.
func (w *writer) triggerMayKeepOldVersion() bool {
	return w.plan.hasTriggers() && (w.hasSkippedRows || w.plan.hasTrait(updateTrigger))
}

// excludeWantedByTrial returns the rows of surplus that really are surplus, when a lookup can't tell. Suppose that one
// trigger stores Ann as ann, and another discards the update. Ann is then not found, and ann looks like surplus.
//
// The trial deletes ann, writes Ann, sees that ann has reappeared, and rolls back.
func (w *writer) excludeWantedByTrial(ctx context.Context, surplus, notFound [][]any) ([][]any, error) {
	if _, err := w.tx.ExecContext(ctx, setSavepoint); err != nil {
		return nil, err
	}

	if _, err := w.plan.server.deleteRows(ctx, w.tx, w.plan, surplus, w.version); err != nil {
		return nil, err
	}
	if _, err := w.upsertKeepingIDs(ctx, notFound); err != nil {
		return nil, err
	}
	reappeared, err := w.findJustWritten(ctx, surplus)
	if err != nil {
		return nil, err
	}

	// Undo the trial by returning to the savepoint. The nil says that no statement has failed.
	if err := w.rollBackAttempt(ctx, nil); err != nil {
		return nil, err
	}
	return w.plan.withoutKeysOf(surplus, reappeared), nil
}

// findJustWritten returns the stored rows that have one of the keys and this transaction's version.
func (w *writer) findJustWritten(ctx context.Context, keys [][]any) ([][]any, error) {
	stored, err := w.findRows(ctx, w.plan.versionPlan, keys)
	if err != nil {
		return nil, err
	}
	return lists.Filter(keepFoundRows(stored), w.hasVersion), nil
}

// keepFoundRows removes, in place, the nil elements with which findRows reports keys that have no row.
func keepFoundRows(stored [][]any) [][]any {
	return slices.DeleteFunc(stored, func(row []any) bool { return row == nil })
}
