package sink

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// This file writes a batch to the application's tables. A mapping writes in one of three ways: with generated statements,
// with the user's Go function, or with the user's SQL. Only generated statements report an outcome for each row.
// A route is the runtime form of a mapping.

// routesOf returns the routes that have rows to write, in order of first appearance.
func routesOf(changes []batch.Change) (routes route.Routes) {
	for r, run := range batch.ByRoute(changes) {
		if !slices.Contains(routes, r) && slices.ContainsFunc(run, func(change batch.Change) bool { return change.IsForTable() }) {
			routes = append(routes, r)
		}
	}
	return routes
}

// reserveTables fails if another session holds or awaits a table-level lock on one of the batch's tables. It runs before
// the transaction locks any rows, which would otherwise stay locked while it waits for the table.
func (s *SQL) reserveTables(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	for _, r := range routesOf(changes) {
		if err := s.reserveTablesOf(ctx, tx, r); err != nil {
			return s.TableError(r.Name, err)
		}
	}
	return nil
}

func (s *SQL) reserveTablesOf(ctx context.Context, tx *sql.Tx, r *route.Route) error {
	switch {
	case !r.IsCustom():
		return s.Tables.ReserveTable(ctx, tx, r.Table)
	case r.Func != nil: // the tables that a Go function writes to are unknown
		return nil
	}
	statements, err := s.statementsOf(r)
	if err != nil {
		return err
	}
	return statements.ReserveTables(ctx, tx)
}

// applyBatch writes rows, mapping by mapping.
func (s *SQL) applyBatch(ctx context.Context, tx *sql.Tx, changes []batch.Change, version int64, locking dialect.Locking) error {
	if err := s.Tables.LimitWaits(ctx, tx, locking.MayWait); err != nil {
		return err
	}
	for _, r := range routesOf(changes) {
		if err := s.applyRoute(ctx, tx, r, changes, version, locking); err != nil {
			return s.TableError(r.Name, err)
		}
	}
	return nil
}

// applyRoute writes those of a batch's rows that belong to one mapping.
func (s *SQL) applyRoute(ctx context.Context, tx *sql.Tx, r *route.Route, all []batch.Change, version int64, locking dialect.Locking) error {
	changes, sources := collectChanges(r, all)
	switch {
	case !r.IsCustom():
		outcomes, err := s.Tables.Apply(ctx, tx, r.Table, changes, version, locking)
		if err != nil {
			return err
		}
		return setResults(r, sources, outcomes)
	case r.Func != nil:
		return s.callFunc(ctx, tx, r, sources, changes.Rows)
	}
	statements, err := s.statementsOf(r)
	if err != nil {
		return err
	}
	return statements.Run(ctx, tx, changes.Rows, locking)
}

// collectChanges expands a mapping's batch rows into table rows. sources[i] is the batch row that produced
// changes.Rows[i]. A mapping that replaces whole sets of rows has no sources.
func collectChanges(r *route.Route, all []batch.Change) (changes dialect.WriteSet, sources []*batch.Change) {
	sources = make([]*batch.Change, 0, len(all))
	changes.Rows = make([][]any, 0, len(all))
	for i := range all {
		change := &all[i]
		switch {
		case change.Route != r || !change.IsForTable():
			continue
		case change.IsDelete:
			changes.Deleted = append(changes.Deleted, change.Cells)
			continue
		case r.ReplacesSet: // Set replaces all the table rows that Cells identifies
			changes.Rows = append(changes.Rows, change.Set...)
			changes.Replaced = append(changes.Replaced, change.Cells)
		case r.HasPath: // one table row for each element of the entry
			sources = append(sources, slices.Repeat([]*batch.Change{change}, len(change.Set))...)
			changes.Rows = append(changes.Rows, change.Set...)
		default:
			sources = append(sources, change)
			changes.Rows = append(changes.Rows, change.Cells)
		}
		// A column such as updated_at would make every row look changed, so rows are compared without the current time.
		if r.Mapper.WithoutClock != nil {
			changes.Compared = change.AppendCompared(changes.Compared)
		}
	}
	return changes, sources
}

// errFuncRefuses marks an error of a WriteFunc that does not come from the database.
var errFuncRefuses = errors.New("the mapping's function has failed")

// callFunc runs a mapping's Go function. It returns database and connection errors unchanged, and wraps all others in
// errFuncRefuses, so that Classify blames them on the rows.
func (s *SQL) callFunc(ctx context.Context, tx *sql.Tx, r *route.Route, changes []*batch.Change, cells [][]any) error {
	keys := lists.Map(changes, func(change *batch.Change) string { return change.Mark.Key })
	err := script.Catch(func() error { return r.Func(ctx, tx, keys, cells) })
	if err == nil {
		return nil
	}
	if s.Code(err) != "" || errors.Is(err, driver.ErrBadConn) {
		return err
	}
	if s.isConnectionLost(ctx, tx) {
		return err
	}
	return fmt.Errorf("%w: %w", errFuncRefuses, err)
}

// isConnectionLost pings the database. An error with a code is a response, so it shows that the connection works.
func (s *SQL) isConnectionLost(ctx context.Context, tx *sql.Tx) bool {
	_, err := tx.ExecContext(ctx, "SELECT 1")
	return err != nil && s.Code(err) == ""
}
