package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// handleMissingParents settles the changes whose parent rows are missing. If it can't identify any, it falls back to
// isolateRejected.
func (f *failure) handleMissingParents(ctx context.Context) ([]part, error) {
	w := f.writer
	if canLookUpParents := w.sink.SQL != nil; !canLookUpParents {
		return f.isolateRejected(ctx, dialect.BadReference)
	}

	lookups, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	missingByChange, partlyChecked := w.sink.SQL.DiagnoseMissingParents(lookups, f.Results, f.err)
	for _, r := range partlyChecked {
		w.parents.WatchTables(lookups, f.batch.forParents, r)
	}
	isLinked := f.findLinked(lookups)
	if !slices.Contains(isLinked, true) && !slices.ContainsFunc(missingByChange, batch.MissingParents.AffectsAnyRow) {
		return f.isolateRejected(ctx, dialect.BadReference)
	}

	var linked, others []batch.Change
	for i, missing := range missingByChange {
		change := &f.Changes[i]
		if isLinked[i] {
			linked = append(linked, *change)
			continue
		}
		if missing.AffectsAnyRow() {
			needsTx, err := f.settleOrphan(lookups, change, missing)
			if err != nil {
				return nil, err
			}
			if !needsTx {
				continue
			}
		}
		others = append(others, *change)
	}
	return []part{{changes: linked}, {changes: others}}, nil
}

// settleOrphan settles a change that lacks a parent. Package parents says whether that row may still arrive.
func (f *failure) settleOrphan(
	ctx context.Context, change *batch.Change, missing batch.MissingParents,
) (needsTx bool, err error) {
	w, b, r := f.writer, f.batch, change.Route
	if f.dependsOnLockedChange(change, dialect.BadReference) {
		return f.settle(ctx, change, retry.RowBlocked, retry.Facts{})
	}

	reason := "its foreign key refers to a missing row"
	if table := missing.Tables()[0]; table != dialect.UnknownTable {
		reason += " of the table " + table
	}
	facts := f.explain(change, dialect.BadReference, reason)
	facts.Parent, facts.ParkedBy = w.parents.LookFor(ctx, b.forParents, change, missing)
	facts.MayDrop = b.HasFoundRow(r) || w.dropsLeft(r) > 0
	facts.RedisTime = b.Control.ReadAt()
	needsTx, err = f.settle(ctx, change, retry.ParentMissing, facts)

	switch change.Fate().Action {
	case batch.Wait:
		if end := w.parents.ExpectedWaitEnd(b.forParents, change, missing); !end.IsZero() {
			b.taken.Retries.GrantGrace(change, facts.RedisTime.Add(time.Until(end)))
		}
	case batch.Drop:
		w.dropped[r]++
		change.KeepRowsWithParents(missing)
	}
	return needsTx, err
}

// findLinked reports which changes get another transaction without the others. With deferred foreign keys, rows that
// reference each other are valid together, but each seems to lack its parent if an orphan makes the commit fail.
func (f *failure) findLinked(ctx context.Context) []bool {
	changes := f.Results
	isLinked := make([]bool, len(changes))
	if !f.writer.sink.SQL.IsRefusedAtCommit(f.err) || !f.writer.parents.HasCycle() {
		return isLinked
	}

	changesPerRow := make(map[string]int)
	for i := range changes {
		if changes[i].IsForTable() {
			changesPerRow[changes[i].Target()]++
		}
	}
	byPrimaryKey := make(map[string][]int)
	references := make([][]string, len(changes))
	for i := range changes {
		change := &changes[i]
		// New entries must be committed in order, and so must several changes to one row.
		isNewEntry := change.IsConsumed() && !change.Taken.IsRetry
		if isNewEntry || !change.IsForTable() || changesPerRow[change.Target()] > 1 {
			continue
		}
		primaryKey := fmt.Sprint(change.PrimaryKey())
		byPrimaryKey[primaryKey] = append(byPrimaryKey[primaryKey], i)
		references[i] = f.writer.parents.KeysOf(ctx, change, nil)
	}

	// A change is linked if following its references leads into a cycle.
	isVisited := make([]bool, len(changes))
	var leadsToCycle func(i int) bool
	leadsToCycle = func(i int) bool {
		if !isVisited[i] {
			isVisited[i] = true
			isLinked[i] = true // the result for a reference that leads back here
			isLinked[i] = slices.ContainsFunc(references[i], func(key string) bool {
				return slices.ContainsFunc(byPrimaryKey[key], func(j int) bool { return j != i && leadsToCycle(j) })
			})
		}
		return isLinked[i]
	}
	for i := range changes {
		leadsToCycle(i)
	}
	if haveFailedAlone := !slices.Contains(isLinked, false); haveFailedAlone {
		clear(isLinked)
	}
	return isLinked
}

// mayGetMissingRow reports whether a change that failed on its own needs a row that a mapping may still insert. This
// covers the changes that are never dropped, such as those of custom SQL.
func (f *failure) mayGetMissingRow(ctx context.Context, change *batch.Change, class dialect.Class) bool {
	w, b := f.writer, f.batch
	if sink.LacksRow(f.err) && change.Outlook.Row == batch.RowMayArrive {
		w.parents.ExpectRow(ctx, b.forParents, change)
		b.delaysOutcome = true
		return true
	}
	if class != dialect.BadReference || change.IsDelete || w.sink.SQL == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	unknown := slices.Repeat(batch.MissingParents{{dialect.UnknownTable}}, len(change.TableRows()))
	if prospect, _ := w.parents.LookFor(ctx, b.forParents, change, unknown); prospect != batch.RowMayArrive {
		return false
	}
	b.delaysOutcome = b.delaysOutcome || change.IsConsumed()
	return true
}
