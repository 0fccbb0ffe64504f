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

// This file has the steps of a transaction that write to Lockkeeper's own tables. markProcessed runs before the
// application's rows are written, and recordProgress runs afterward.
//
// The positions ensure that each consumed entry is written once. The checkpoint is a separate row that numbers the
// job's commits, so that the worker can detect a database that was restored from a backup.

// markProcessed ensures that no other transaction writes the same consumed entries. It advances the positions past new
// entries, and unparks those that are being retried. It fails if another transaction has already done so.
func (w *Writer) markProcessed(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	moves, retriedIDs := batch.TakenSources(changes)
	if err := w.SQL.Tables.MovePositions(ctx, tx, w.Job, moves); err != nil {
		return err
	}

	if len(retriedIDs) > 0 {
		// The previous batch may have added to a parked sum after this batch read it, so reread the sums first.
		if err := w.refreshRetries(ctx, tx, changes); err != nil {
			return err
		}
	}
	return w.SQL.Tables.UnparkEntries(ctx, tx, w.Job, retriedIDs)
}

// recordProgress updates Lockkeeper's own tables after the rows have been written.
func (w *Writer) recordProgress(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	// User code that wraps the Writer (a flush.Term) can split a batch into several transactions, which share one step.
	// If the previous one moved the commit number from 41 (Known) to 42 (Next), this one moves it from 42 to 43.
	if step := TxOptionsFrom(ctx).Step; step != nil && step.IsCommitted {
		step.Known = step.Next.Commit
		step.Next.Commit++
		step.IsCommitted = false
	}

	// The user's SQL or function may have switched to a role that has no privileges on Lockkeeper's tables.
	if slices.ContainsFunc(routesOf(changes), (*route.Route).IsCustom) {
		if err := w.SQL.Tables.RestoreRole(ctx, tx); err != nil {
			return w.explainOwnTables(ctx, tx, err)
		}
	}

	if err := w.parkEntries(ctx, tx, changes); err != nil {
		return ownTablesError(err)
	}
	if err := w.recordJSONFields(ctx, tx, changes); err != nil {
		return err
	}
	return w.advanceCheckpoint(ctx, tx)
}

// recordJSONFields stores a hint for loading the tables back into an empty Redis. A column that is mapped to "data.sku"
// can have come from either of these hashes, and the row doesn't show which:
//
//	HSET item:7 data.sku A1
//	HSET item:7 data '{"sku": "A1"}'
//
// The tables whose mappings have read the second form are recorded, once per epoch.
func (w *Writer) recordJSONFields(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	// These mappings are added to w.jsonCommitted only if the transaction commits.
	w.jsonPending = routesOf(changes).Filter(w.hasUnrecordedJSONField)
	for _, r := range w.jsonPending {
		if err := w.SQL.Tables.RecordOpenedFields(ctx, tx, r.Table); err != nil {
			return ownTablesError(err)
		}
	}
	return nil
}

func (w *Writer) hasUnrecordedJSONField(r *route.Route) bool {
	isLoadable := r.NeedsLoad() && !r.IsCustom()
	hasReadJSONField := r.Mapper.HasReadCarrier()
	return isLoadable && hasReadJSONField && !slices.Contains(w.jsonCommitted, r)
}

// advanceCheckpoint stores the checkpoint given in TxOptions. It runs just before the fencing check, so that it blocks
// the next worker no longer than that check does.
func (w *Writer) advanceCheckpoint(ctx context.Context, tx *sql.Tx) error {
	step := TxOptionsFrom(ctx).Step
	if step == nil {
		return nil
	}

	if err := w.SQL.Tables.AdvanceCheckpoint(ctx, tx, w.Job, step.Known, step.Next); err != nil {
		return w.explainOwnTables(ctx, tx, err)
	}
	return nil
}

// errOwnTables marks errors of Lockkeeper's own tables. No change of a batch is their cause.
var errOwnTables = errors.New("record the job's progress")

// explainOwnTables classifies an error from Lockkeeper's own tables. It returns the fencing error if a newer worker has
// taken over, and otherwise wraps err in errOwnTables.
func (w *Writer) explainOwnTables(ctx context.Context, tx *sql.Tx, err error) error {
	if claimErr := w.Claim.Check(ctx, tx); errors.Is(claimErr, sqlfence.ErrFenced) {
		return claimErr
	}
	return ownTablesError(err)
}

func ownTablesError(err error) error {
	return fmt.Errorf("%w: %w", errOwnTables, err)
}
