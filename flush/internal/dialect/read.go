package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// The code below reads rows by PK prefix, and returns their keys as stored. With a case-insensitive column, asking for
// Ann may return ann. To learn which requested key each row matched, use a lookup (matchRows) instead.

// Read returns the rows of the given PK prefixes, which must be distinct and of equal length. The rows are sorted by
// key with value.Compare. Each holds its key and column values, as returned by value.Type.FromDB or as an
// Unreadable.
//
// If there are several PK prefixes and their rows exceed maxBytes, Read returns ErrTooLarge. It cancels the query to
// stop early, which may close the connection.
func (db *DB) Read(ctx context.Context, q Queryer, t *Table, pkPrefixes [][]any, maxBytes int) ([][]any, error) {
	if err := t.checkPKPrefixes(pkPrefixes); err != nil {
		return nil, err
	}
	if len(pkPrefixes) == 0 {
		return nil, nil
	}

	var out [][]any
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		out, err = readRows(ctx, q, p, pkPrefixes, noVersion, maxBytes)
		return err
	})
	if db.server.lacksCharacter(err) {
		out, err = db.readEncodablePKPrefixes(ctx, q, t, pkPrefixes, maxBytes, err)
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

// readEncodablePKPrefixes recovers from readErr, an encoding error such as for an emoji in a LATIN1 database. A
// PK prefix that can't be encoded has no rows, so it is isolated by bisection and skipped.
func (db *DB) readEncodablePKPrefixes(
	ctx context.Context, q Queryer, t *Table, pkPrefixes [][]any, maxBytes int, readErr error,
) ([][]any, error) {
	if len(pkPrefixes) > 1 {
		return ReadHalves(pkPrefixes, func(half [][]any) ([][]any, error) {
			return db.Read(ctx, q, t, half, maxBytes)
		})
	}

	// The character is either in the PK prefix or in a stored value. Reading only the key columns shows which.
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		_, err := readRows(ctx, q, p.keyPlan, pkPrefixes, noVersion, maxBytes)
		return err
	})
	if db.server.lacksCharacter(err) {
		return nil, nil // the PK prefix itself can't be encoded
	}
	return nil, readErr
}

// Keys returns a page of up to limit distinct PK prefixes. Pass nil as after for the first page, and then the last
// PK prefix of the previous page. The order is the database's, which may differ from value.Compare.
func (db *DB) Keys(ctx context.Context, q Queryer, t *Table, after []any, limit int) ([][]any, error) {
	switch {
	case len(after) != 0 && len(after) != t.PKPrefixWidth:
		return nil, fmt.Errorf("flush: table %q: start key has %d values, expected %d",
			t.Name, len(after), t.PKPrefixWidth)
	case limit < 1:
		return nil, errors.New("flush: limit must be at least 1")
	}

	var out [][]any
	err := db.withPlan(ctx, q, t, "read the keys of", func(q Queryer, p *plan) error {
		return p.server.listPKPrefixes(ctx, q, p, after, limit, func(rows *sql.Rows) error {
			row, err := p.scanRow(rows, t.PKPrefixWidth)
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

// readRows reads the plan's columns for all rows of the PK prefixes, in no particular order. It omits the rows that
// have excludedVersion, unless that is noVersion. It returns ErrTooLarge only if the caller can retry with fewer
// PK prefixes.
func readRows(
	ctx context.Context, q Queryer, p *plan, pkPrefixes [][]any, excludedVersion int64, maxBytes int,
) (out [][]any, err error) {
	if len(pkPrefixes) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	canSplit := len(pkPrefixes) > 1
	totalBytes := 0
	err = p.server.readRows(ctx, q, p, pkPrefixes, excludedVersion, func(rows *sql.Rows) error {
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

// LookUp returns, for each row, the stored row that Apply would change, or nil. For an insert-only table, it reads
// only the key. It takes no locks. It returns ErrTooLarge if the stored rows exceed maxBytes, unless only one row
// was requested.
func (db *DB) LookUp(
	ctx context.Context, q Queryer, t *Table, rows [][]any, maxBytes int,
) (stored [][]any, err error) {
	err = db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		stored, err = lookUpRows(ctx, q, p, rows, noLock, maxBytes)
		return err
	})
	if err == nil || db.Classify(err, sqlerr.Code) != BadRow {
		return stored, err
	}

	// A key that is invalid for its column fails the whole query. Bisect to isolate it, and report that it has no row.
	if len(rows) == 1 {
		return [][]any{nil}, nil
	}
	return ReadHalves(rows, func(half [][]any) ([][]any, error) {
		return db.LookUp(ctx, q, t, half, maxBytes)
	})
}

// lookUpRows returns the stored row for the key of each row, or nil if there is none, and takes the given lock. With
// updateLock, it fails if a key matches several rows.
func lookUpRows(
	ctx context.Context, q Queryer, p *plan, rows [][]any, lock rowLock, maxBytes int,
) ([][]any, error) {
	stored := make([][]any, len(rows))
	canSplit := len(rows) > 1
	totalBytes := 0

	err := matchRows(ctx, q, p.lookupPlan(), rows, lock, func(n int, row []any) error {
		matchedBefore := stored[n] != nil
		if matchedBefore && lock == updateLock {
			return severalRowsError(p, row)
		}
		stored[n] = slices.Clone(row)

		totalBytes += sizeOf(row)
		if totalBytes > maxBytes && canSplit {
			return ErrTooLarge
		}
		return nil
	})
	return stored, err
}

// matchRows looks up the keys of rows, and calls visit for each match with its index in rows and the stored values
// of p's columns. The database compares the keys. visit must not retain stored.
func matchRows(
	ctx context.Context, q Queryer, p *plan, rows [][]any, lock rowLock, visit func(n int, stored []any) error,
) error {
	// The keys are sent in groups that each fit into one statement.
	scanner := newMatchScanner(p)
	maxKeys, maxBytes := p.server.lookupLimits(p, lock)
	return forEachGroup(p.keysOf(rows), maxKeys, maxBytes, func(group [][]any) error {
		scanner.startGroup(group)
		return p.server.lookUpRows(ctx, q, p, group, lock, func(result *sql.Rows) error {
			n, err := scanner.scan(result)
			if err != nil {
				return err
			}
			return visit(n, scanner.stored)
		})
	})
}

// keysOf returns the key of each row, without copying its values.
func (p *plan) keysOf(rows [][]any) [][]any {
	return lists.Map(rows, func(row []any) []any { return row[:len(p.table.Key)] })
}

// A matchScanner decodes the results of a lookup. If a statement looks up the IDs 40 and 70, and only 70 has a row,
// the result is one of these:
//
//	(1, "Ann")   the key's index, then the non-key columns
//	(70, "Ann")  with returnsKey, the key itself instead of its index
type matchScanner struct {
	plan       *plan
	returnsKey bool

	group      [][]any       // the keys of the current statement
	groupStart int           // the number of keys in earlier groups
	indexOfKey map[int64]int // each key's index in group; only set if returnsKey

	// These are reused for every result row.
	keyOrIndex int64
	stored     []any
	dest       []any // pointers to keyOrIndex and to the non-key values of stored
}

func newMatchScanner(p *plan) *matchScanner {
	s := &matchScanner{plan: p, stored: make([]any, len(p.columns))}
	s.dest = []any{&s.keyOrIndex}
	for i := len(p.table.Key); i < len(s.stored); i++ {
		s.dest = append(s.dest, &s.stored[i])
	}
	return s
}

// startGroup advances to the keys of the next statement.
func (s *matchScanner) startGroup(keys [][]any) {
	s.groupStart += len(s.group)
	s.group = keys
	s.returnsKey = s.plan.server.returnsKey(s.plan)
	if s.returnsKey {
		s.indexOfKey = indexIntegerKeys(keys)
	}
}

// scan decodes a result row into s.stored, and returns the index of its key among the keys of all groups.
func (s *matchScanner) scan(result *sql.Rows) (int, error) {
	if err := result.Scan(s.dest...); err != nil {
		return 0, err
	}

	indexInGroup := int(s.keyOrIndex)
	if s.returnsKey {
		indexInGroup = s.indexOfKey[s.keyOrIndex]
	}

	// The key columns aren't selected, so the row gets the key as it was sent.
	key := s.group[indexInGroup]
	copy(s.stored, key)
	for i := len(key); i < len(s.stored); i++ {
		s.stored[i] = s.plan.decodeValue(i, s.stored[i])
	}
	return s.groupStart + indexInGroup, nil
}

// indexIntegerKeys maps each integer key to the index of its first occurrence.
func indexIntegerKeys(keys [][]any) map[int64]int {
	indexes := make(map[int64]int, len(keys))
	for n, key := range slices.Backward(keys) {
		if id, ok := key[0].(int64); ok {
			indexes[id] = n
		}
	}
	return indexes
}

// FindDuplicateRows returns one error per key: the error that an update would get if the key matches
// several rows, or nil.
func (db *DB) FindDuplicateRows(ctx context.Context, q Queryer, t *Table, keys [][]any) ([]error, error) {
	reasons := make([]error, len(keys))
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		return markDuplicateRows(ctx, q, p, keys, reasons)
	})
	if err != nil && db.Classify(err, sqlerr.Code) == BadRow {
		// One key that is invalid for its column fails the whole query. Bisect to check the others.
		if len(keys) > 1 {
			return ReadHalves(keys, func(half [][]any) ([]error, error) {
				return db.FindDuplicateRows(ctx, q, t, half)
			})
		}
		return reasons, nil // an invalid key has no rows, so it has no duplicates
	}
	return reasons, err
}

// markDuplicateRows sets reasons[i] if keys[i] matches several rows.
func markDuplicateRows(ctx context.Context, q Queryer, p *plan, keys [][]any, reasons []error) error {
	// A unique index on the key rules out duplicates.
	if p.hasKeyIndex() {
		return nil
	}

	// A lookup may match only the first of two equal keys, so each key is sent once.
	distinct, indexesOf := groupEqualKeys(keys)

	// matchRows calls the function once for each stored row, so a second call for a key reveals a duplicate.
	seen := make([]bool, len(distinct))
	return matchRows(ctx, q, p.lookupPlan(), distinct, noLock, func(n int, row []any) error {
		if !seen[n] {
			seen[n] = true
			return nil
		}
		for _, i := range indexesOf[mapKey(distinct[n])] {
			reasons[i] = severalRowsError(p, row)
		}
		return nil
	})
}

// groupEqualKeys returns each key once, and for each mapKey the indexes at which it occurs in keys.
func groupEqualKeys(keys [][]any) (distinct [][]any, indexesOf map[string][]int) {
	indexesOf = make(map[string][]int)
	for i, key := range keys {
		id := mapKey(key)
		if len(indexesOf[id]) == 0 {
			distinct = append(distinct, key)
		}
		indexesOf[id] = append(indexesOf[id], i)
	}
	return distinct, indexesOf
}

func severalRowsError(p *plan, row []any) error {
	return fmt.Errorf("%w %s: add columns to the mapping's key to make it unique, "+
		"or use sql with a WHERE clause such as deleted_at IS NULL", errSeveralRows, p.showKey(row))
}
