package dialect

import (
	"context"
	"math"
	"slices"
)

// If the set tags:7 changes from {a, b} to {a, c}, the rows (7, a) and (7, c) are wanted, and (7, b) is surplus.
// The surplus is found by comparing primary keys. In a versioned table, that happens after the wanted rows are
// written, and in an unversioned table, before.
//
// The difficulty is that a column or trigger can reformat a key, for example by storing Ann as ann. A wanted row
// then looks like surplus, and must not be deleted.
//
// findRows lets the database do the comparison, and returns the rows as they are stored. With keyPlan it reads only
// their primary keys, and with versionPlan also their versions.

// deleteSurplus deletes the rows of entries that were removed from a Redis key, such as former members of a set.
// wanted lists all rows that the parents should keep.
//
// Only untouched rows can be surplus: those that don't have this transaction's version, or all of the parents' rows
// in an unversioned table. deleteSurplus returns their keys, so that the caller can avoid inserting rows that exist.
// It also returns them with ErrSkipped, which means that a row-level security policy prevented a deletion.
func (w *writer) deleteSurplus(ctx context.Context, parents, wanted [][]any) (untouched [][]any, err error) {
	p := w.plan
	excludedVersion := w.version
	untouched, err = readRows(ctx, w.tx, p.keyPlan, parents, excludedVersion, math.MaxInt)
	if err != nil {
		return nil, err
	}
	if len(untouched) == 0 {
		return nil, nil
	}

	surplus, err := w.findSurplus(ctx, untouched, wanted)
	if err != nil {
		return nil, err
	}

	// deleteRows accepts parents such as (7) or full keys such as (7, b), and only deletes untouched rows. If all of
	// those are surplus, deleting by parent is faster. That also deletes any with NULL in the rest of their key.
	if p.isVersioned && len(surplus) == len(untouched) {
		return untouched, w.deleteRows(ctx, parents, len(surplus))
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
		unmatched := w.plan.withoutKeysOf(wanted, untouched)
		return w.excludeWantedByLookup(ctx, apparentSurplus, unmatched)
	}

	// If every wanted row got the new version, the version alone identifies the surplus.
	someUntouchedAreWanted := len(apparentSurplus) < len(untouched)
	wantedMayBeOld := w.plan.hasTriggers() || w.hasUnchangedRows || someUntouchedAreWanted
	if !wantedMayBeOld {
		return untouched, nil
	}
	return w.findVersionedSurplus(ctx, untouched, wanted)
}

// excludeWantedByLookup removes wanted rows that only look like surplus, because their keys were reformatted. It
// finds them by looking up unmatched, the wanted rows whose keys matched no stored key in memory.
func (w *writer) excludeWantedByLookup(ctx context.Context, apparentSurplus, unmatched [][]any) ([][]any, error) {
	stored, err := w.findRows(ctx, w.plan.keyPlan, unmatched)
	if err != nil {
		return nil, err
	}
	return w.plan.withoutKeysOf(apparentSurplus, keepFoundRows(stored)), nil
}

// findVersionedSurplus handles the case where a wanted row may still have an old version. Either the writer didn't
// send it because it had its values already (hasUnchangedRows), or it was sent and a trigger discarded the update.
func (w *writer) findVersionedSurplus(ctx context.Context, untouched, wanted [][]any) ([][]any, error) {
	stored, err := w.findRows(ctx, w.plan.versionPlan, wanted)
	if err != nil {
		return nil, err
	}
	notFound := splitByStored(wanted, stored).missing
	oldButWanted := slices.DeleteFunc(keepFoundRows(stored), w.hasVersion)
	surplus := w.plan.withoutKeysOf(untouched, oldButWanted)

	// A wanted row that wasn't found may be among the surplus, under a key that a trigger has reformatted.
	if len(surplus) > 0 && len(notFound) > 0 && w.triggerMayKeepOldVersion() {
		return w.excludeWantedByTrial(ctx, surplus, notFound)
	}
	return surplus, nil
}

// triggerMayKeepOldVersion reports whether a trigger may have discarded a write: fewer rows were affected than sent
// (hasSkippedRows), or the table has an update trigger, which can undo a write that still counts.
func (w *writer) triggerMayKeepOldVersion() bool {
	return w.plan.hasTriggers() && (w.hasSkippedRows || w.plan.hasTrait(updateTrigger))
}

// excludeWantedByTrial removes wanted rows that only look like surplus: one trigger reformatted their keys, and
// another skipped or undid their update.
//
// Only a trial can identify them. It deletes the surplus, writes the rows that weren't found, checks which keys
// reappear, and rolls back.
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
	isOld := func(row []any) bool { return !w.hasVersion(row) }
	return slices.DeleteFunc(keepFoundRows(stored), isOld), nil
}

// keepFoundRows removes, in place, the nil elements with which findRows reports keys that have no row.
func keepFoundRows(stored [][]any) [][]any {
	return slices.DeleteFunc(stored, func(row []any) bool { return row == nil })
}
