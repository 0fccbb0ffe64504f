package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// handleRejection handles an error that the changes or their table may have caused.
func (f *failure) handleRejection(ctx context.Context) ([]part, error) {
	switch class := f.classify(ctx); class {
	case dialect.BadSchema:
		return f.handleSchemaError(ctx)
	case dialect.BadReference:
		return f.handleMissingParents(ctx)
	case dialect.BadRow, dialect.Unclear:
		return f.isolateRejected(ctx, class)
	default:
		return nil, f.err
	}
}

// classify classifies the error. If it seems to concern the whole table (BadSchema) or has no known cause (Unclear),
// classify looks for a value that is invalid for its column, and returns BadRow if there is one.
func (f *failure) classify(ctx context.Context) dialect.Class {
	w := f.writer
	class := w.sink.Class(f.err)
	if class != dialect.BadSchema && class != dialect.Unclear {
		return class
	}
	tableErr := w.sink.AsTableError(f.err)
	if tableErr == nil || w.sink.SQL == nil {
		// The values can't be checked, because the error names no mapping or the job has a custom sink.
		return class
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	if w.sink.SQL.HasBadValue(ctx, f.Results, tableErr.Table) {
		return dialect.BadRow
	}
	return class
}

// handleSchemaError pauses the mapping whose table rejects every row, and repeats the write, in which that mapping's
// changes then wait.
func (f *failure) handleSchemaError(ctx context.Context) ([]part, error) {
	w := f.writer
	tableErr := w.sink.AsTableError(f.err)
	if tableErr == nil {
		return nil, f.err
	}
	w.broken[tableErr.Table] = true
	return f.repeat(), w.pauser.pauseTemporarily(ctx, tableErr.Table, tableErr.Err.Error())
}

// isolateRejected splits the changes until one fails on its own, and then settles that one.
func (f *failure) isolateRejected(ctx context.Context, class dialect.Class) ([]part, error) {
	if rule, ok := errors.AsType[dialect.OffsetRule](f.err); ok && !f.writer.sink.MayEditRows {
		mapping := f.writer.sink.AsTableError(f.err).Table
		breaksRule := func(c batch.Change) bool {
			return c.Route.Name == mapping && c.IsForTable() && slices.ContainsFunc(c.TableRows(), rule.Rejects)
		}
		if slices.ContainsFunc(f.Results, breaksRule) {
			return f.parkAll(ctx, breaksRule, &rows.BadValue{Column: rule.Column, Reason: rule.Error()})
		}
	}
	if len(f.Changes) > 1 {
		return f.splitAtSuspect(), nil
	}

	change := &f.Results[0]
	if !change.IsForTable() {
		return nil, f.err // its table can't have rejected it
	}
	if class == dialect.Unclear {
		// The change isn't at fault if a transaction fails even without it.
		if err := f.writer.runEmptyTransaction(ctx); err != nil {
			return nil, f.err
		}
	}

	switch {
	case f.dependsOnLockedChange(change, class):
		return f.settleOnly(ctx, retry.RowBlocked, retry.Facts{})
	case f.mayGetMissingRow(ctx, change, class):
		return f.settleOnly(ctx, retry.ParentMissing, retry.Facts{Parent: batch.RowMayArrive})
	case class == dialect.BadRow:
		facts := f.explainBadRow(ctx, change)
		f.noteRejectedNull(ctx, change, facts)
		return f.settleOnly(ctx, retry.ValueInvalid, facts)
	default: // a missing parent row may arrive, and an unclear error may go away
		return f.settleOnly(ctx, retry.WriteRejected, f.explain(change, class, f.errorText()))
	}
}

// parkAll parks all changes that are invalid for the same reason. That can be every change of a mapping, and isolating
// each would stall the other mappings.
func (f *failure) parkAll(ctx context.Context, isInvalid func(batch.Change) bool, bad *rows.BadValue) ([]part, error) {
	var next []batch.Change
	for i := range f.Changes {
		if isInvalid(f.Results[i]) {
			needsTx, err := f.settle(ctx, &f.Changes[i], retry.ValueInvalid, retry.Facts{Bad: bad})
			if err != nil {
				return nil, err
			}
			if !needsTx {
				continue
			}
		}
		next = append(next, f.Changes[i])
	}
	return []part{{changes: next}}, nil
}

// splitAtSuspect splits the changes around the one that the error points to, or else in halves.
func (f *failure) splitAtSuspect() []part {
	db := f.writer.sink.SQL
	if db == nil {
		return halves(f.Changes)
	}
	mapping := ""
	if tableErr := f.writer.sink.AsTableError(f.err); tableErr != nil {
		mapping = tableErr.Table
	}
	suspect, ok := db.FindSuspect(f.Results, mapping, f.err)
	if !ok {
		return halves(f.Changes)
	}

	parts := []part{{changes: f.Changes[:suspect]}, {changes: f.Changes[suspect : suspect+1]}}
	rest := f.Changes[suspect+1:]
	if suspect < len(f.Changes)/4 {
		// Otherwise, a long run of rejected changes would resend nearly the whole batch for each of them.
		return append(parts, halves(rest)...)
	}
	return append(parts, part{changes: rest})
}

// dependsOnLockedChange reports whether the database may have rejected a change only because it overtook one that waits
// for a lock, such as one that inserts its parent row or frees a unique value. The wait list records that.
func (f *failure) dependsOnLockedChange(change *batch.Change, class dialect.Class) bool {
	w := f.writer
	if class == dialect.BadReference {
		return w.waiting.TryWaitForReference(change, time.Now())
	}
	db := w.sink.SQL
	isDuplicate := class == dialect.BadRow && db != nil && db.Tables.IsDuplicate(f.err, db.ErrorCodeOf)
	return isDuplicate && w.waiting.TryWaitForUniqueValue(change, time.Now())
}
