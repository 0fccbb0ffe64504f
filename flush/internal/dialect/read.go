package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file reads rows by parent, and returns their keys as stored. With a case-insensitive column, asking for Ann may
// return ann. To learn which requested key each row matched, use a lookup (matchRows) instead.

// Read returns the rows of the given parents, which must be distinct and of equal length. The rows are sorted by
// key with value.Compare. Each holds its key and column values, as returned by value.Type.FromDB or as an
// Unreadable.
//
// If there are several parents and their rows exceed maxBytes, Read returns ErrTooLarge. It cancels the query to
// stop early, which may close the connection.
func (db *DB) Read(ctx context.Context, q Queryer, t *Table, parents [][]any, maxBytes int) ([][]any, error) {
	if err := t.checkParents(parents); err != nil {
		return nil, err
	}
	if len(parents) == 0 {
		return nil, nil
	}

	var out [][]any
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		out, err = readRows(ctx, q, p, parents, noVersion, maxBytes)
		return err
	})
	if db.server.lacksCharacter(err) {
		out, err = db.readEncodableParents(ctx, q, t, parents, maxBytes, err)
	}
	if err != nil {
		return nil, err
	}

	keyWidth := len(t.Key)
	slices.SortStableFunc(out, func(a, b []any) int {
		return slices.CompareFunc(a[:keyWidth], b[:keyWidth], value.Compare)
	})
	return out, nil
}

// readEncodableParents recovers from readErr, an encoding error such as for an emoji in a LATIN1 database. A parent
// that can't be encoded has no rows, so it is isolated by bisection and skipped.
func (db *DB) readEncodableParents(
	ctx context.Context, q Queryer, t *Table, parents [][]any, maxBytes int, readErr error,
) ([][]any, error) {
	if len(parents) > 1 {
		return ReadHalves(parents, func(half [][]any) ([][]any, error) {
			return db.Read(ctx, q, t, half, maxBytes)
		})
	}

	// The character is either in the parent or in a stored value. Reading only the key columns shows which.
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		_, err := readRows(ctx, q, p.keyPlan, parents, noVersion, maxBytes)
		return err
	})
	if db.server.lacksCharacter(err) {
		return nil, nil // the parent itself can't be encoded
	}
	return nil, readErr
}

// Keys returns a page of up to limit distinct parents. Pass nil as after for the first page, and then the last
// parent of the previous page. The order is the database's, which may differ from value.Compare.
func (db *DB) Keys(ctx context.Context, q Queryer, t *Table, after []any, limit int) ([][]any, error) {
	switch {
	case len(after) != 0 && len(after) != t.ParentWidth:
		return nil, fmt.Errorf("flush: table %q: start key has %d values, expected %d", t.Name, len(after), t.ParentWidth)
	case limit < 1:
		return nil, errors.New("flush: limit must be at least 1")
	}

	var out [][]any
	err := db.withPlan(ctx, q, t, "read the keys of", func(q Queryer, p *plan) error {
		return p.server.listParents(ctx, q, p, after, limit, func(rows *sql.Rows) error {
			row, err := p.scanRow(rows, t.ParentWidth)
			if err != nil {
				return err
			}
			out = append(out, row)
			return nil
		})
	})
	return out, err
}

// HasOnlyDefaults reports whether a column looks unused: it is NULL in every row, or its sampled non-NULL values all
// equal one default, the table's or the mapping's. It returns false for an empty table, or if it can't tell.
func (db *DB) HasOnlyDefaults(ctx context.Context, q Queryer, t *Table, column string, mappingDefault any) bool {
	p, err := db.refreshPlan(ctx, q, t)
	if err != nil {
		return false
	}
	dbColumn := p.findColumn(column)
	if dbColumn == nil {
		return false
	}

	name := p.server.quote(column)
	text := "SELECT " + name + " FROM " + p.quotedName + " WHERE " + name + " IS NOT NULL LIMIT 500"
	sample, err := queryColumn[string](ctx, q, text)
	if err != nil {
		return false
	}
	if len(sample) == 0 {
		// Either the column is NULL in every row, or the table is empty.
		anyRow, _ := queryColumn[int](ctx, q, "SELECT 1 FROM "+p.quotedName+" LIMIT 1")
		return len(anyRow) > 0
	}

	if valuesDiffer := len(slices.Compact(sample)) > 1; valuesDiffer {
		return false
	}
	// The value of the table's default isn't known, so a value that the whole sample shares is assumed to be it.
	if dbColumn.hasDefault {
		return true
	}
	return hasValue(mappingDefault) && sample[0] == value.PlainText(mappingDefault)
}

// readRows reads the plan's columns for all rows of the parents, in no particular order. It omits the rows that have
// excludedVersion, unless that is noVersion. It returns ErrTooLarge only if the caller can retry with fewer parents.
func readRows(
	ctx context.Context, q Queryer, p *plan, parents [][]any, excludedVersion int64, maxBytes int,
) (out [][]any, err error) {
	if len(parents) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	canSplit := len(parents) > 1
	totalBytes := 0
	err = p.server.readRows(ctx, q, p, parents, excludedVersion, func(rows *sql.Rows) error {
		row, err := p.scanRow(rows, len(p.columns))
		if err != nil {
			return err
		}
		out = append(out, row)

		totalBytes += sizeOf(row)
		if totalBytes > maxBytes && canSplit {
			// Unless the query is canceled, the driver reads the remaining rows only to discard them.
			cancel()
			return ErrTooLarge
		}
		return nil
	})
	return out, err
}
