package sink

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// claimTaken advances the stored positions past the consumed entries in rows, and unparks those being retried. It
// fails if another transaction has already done so, and blocks later ones. This is separate from Writer.Claim, which
// fences the whole job.
func (w *Writer) claimTaken(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	moves, unparked := batch.TakenSources(changes)
	if err := w.SQL.Tables.MovePositions(ctx, tx, w.Job, moves); err != nil {
		return err
	}
	if len(unparked) > 0 {
		if err := w.refreshRetries(ctx, tx, changes); err != nil {
			return err
		}
	}
	return w.SQL.Tables.UnparkEntries(ctx, tx, w.Job, unparked)
}

// recordProgress updates Lockkeeper's own tables after the rows have been written.
func (w *Writer) recordProgress(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	if err := w.parkEntries(ctx, tx, changes); err != nil {
		return ownTablesError(err)
	}
	// advanceCheckpoint runs even if recording fails, because it also clears Step.IsCommitted. A flag left over from an
	// earlier transaction of the batch would make this one look committed.
	recordErr := w.recordJSONFields(ctx, tx, changes)
	checkpointErr := w.advanceCheckpoint(ctx, tx)
	if recordErr != nil {
		return recordErr
	}
	return checkpointErr
}

// recordJSONFields records, once per epoch, that rows were built from JSON inside a field, which is called their
// carrier. A load into an empty Redis has no other way to tell whether "data.sku" is a JSON path or a field name.
func (w *Writer) recordJSONFields(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	w.jsonPending = routesOf(changes).Filter(func(r *route.Route) bool {
		isLoadable := r.NeedsLoad() && !r.IsCustom()
		return r.Mapper.HasReadCarrier() && isLoadable && !slices.Contains(w.jsonCommitted, r)
	})
	for _, r := range w.jsonPending {
		if err := w.SQL.Tables.RecordOpenedFields(ctx, tx, r.Table); err != nil {
			return ownTablesError(err)
		}
	}
	return nil
}

// advanceCheckpoint runs just before the fencing check, so that it blocks the next worker no longer than that check
// does.
func (w *Writer) advanceCheckpoint(ctx context.Context, tx *sql.Tx) error {
	step := TxOptionsFrom(ctx).Step
	if step == nil {
		return nil
	}
	if step.IsCommitted { // a wrapping Term has split the batch into several transactions
		step.Known = step.Next.Commit // the commit number that the previous transaction stored
		step.Next.Commit++
		step.IsCommitted = false
	}
	return w.explainOwnTables(ctx, tx, w.SQL.Tables.AdvanceCheckpoint(ctx, tx, w.Job, step.Known, step.Next))
}

// errOwnTables marks errors of Lockkeeper's own tables. No row of a batch is their cause.
var errOwnTables = errors.New("record the job's progress")

// explainOwnTables classifies an error from Lockkeeper's own tables. It returns the fencing error if a newer worker has
// taken over, and otherwise wraps err in errOwnTables.
func (w *Writer) explainOwnTables(ctx context.Context, tx *sql.Tx, err error) error {
	if err == nil {
		return nil
	}
	if claimErr := w.Claim.Check(ctx, tx); errors.Is(claimErr, sqlfence.ErrFenced) {
		return claimErr // a newer worker has modified the tables
	}
	return ownTablesError(err)
}

func ownTablesError(err error) error {
	return fmt.Errorf("%w: %w", errOwnTables, err)
}
