package dialect

import (
	"context"
	"database/sql"
	"slices"
)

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
	if err == nil {
		return stored, nil
	}
	if db.Classify(err, db.server.guessCode) != BadRow {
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
	keys := make([][]any, len(rows))
	for n, row := range rows {
		keys[n] = row[:len(p.table.Key)]
	}

	// The keys are sent in groups that each fit into one statement.
	scanner := newMatchScanner(p)
	maxKeys, maxBytes := p.server.lookupLimits(p, lock)
	return forEachGroup(keys, maxKeys, maxBytes, func(group [][]any) error {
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
