package dialect

import (
	"context"
	"database/sql"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// lookUpRows reads the stored rows that have the given keys.
//
// The first column tells the caller which key a row has matched. An integer key is selected as is. Any other key may
// be stored differently, such as Ann for ann, so the query selects its index in keys instead:
//
//	SELECT id, score FROM t WHERE id IN (?, ?)
//	SELECT CASE name WHEN ? THEN 0 WHEN ? THEN 1 END, score FROM t WHERE name IN (?, ?)
func (s mysql) lookUpRows(
	ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, scan func(*sql.Rows) error,
) error {
	whereArgs := p.flattenArguments(keys)
	if s.returnsKey(p) {
		text := s.buildLookUp(p, p.quotedColumns[0], len(keys), lock)
		return query(ctx, q, scan, text, whereArgs...)
	}

	keyIndex := newKeyCase(p, len(keys), arbitraryKeys, thenKeyIndex)
	text := s.buildLookUp(p, keyIndex.text.String(), len(keys), lock)
	args := keyIndex.lookupArguments(flatRows{values: whereArgs, width: len(p.table.Key)})
	args = append(args, whereArgs...)
	return query(ctx, q, scan, text, args...)
}

// lookUpSQL returns the query that lookUpRows sends for the given number of keys.
func (s mysql) lookUpSQL(p *plan, keyCount int, lock rowLock) string {
	if s.returnsKey(p) {
		return s.buildLookUp(p, p.quotedColumns[0], keyCount, lock)
	}
	keyIndex := newKeyCase(p, keyCount, arbitraryKeys, thenKeyIndex)
	return s.buildLookUp(p, keyIndex.text.String(), keyCount, lock)
}

// buildLookUp returns a query that selects firstColumn and the non-key columns for the given number of keys.
func (s mysql) buildLookUp(p *plan, firstColumn string, keyCount int, lock rowLock) string {
	keyWidth := len(p.table.Key)
	prefix, table := s.prefixForKeys(p, "SELECT", lock, keyCount)
	nonKeyColumns := s.selectedColumns(p)[keyWidth:]
	columns := append([]string{firstColumn}, nonKeyColumns...)
	condition := p.parentsCondition(keyWidth, keyCount)
	return prefix + commaList(columns) + " FROM " + table + " WHERE " + condition + s.lockClause(p, lock)
}

// returnsKey reports whether a lookup selects the key itself, which is possible for a single integer column.
func (mysql) returnsKey(p *plan) bool {
	return len(p.table.Key) == 1 &&
		p.columns[0].Type.Kind == value.Int64 &&
		p.codecs[0].enforced.family == integerFamily
}

// lookupLimits returns how many keys one lookup may contain, and their maximum total size.
func (s mysql) lookupLimits(p *plan, lock rowLock) (keys, bytes int) {
	limit := s.session.capacity()
	if s.returnsKey(p) {
		const argumentsPerKey = 1
		keys = min(s.maxIntegerKeys(p, lock), limit.rows(argumentsPerKey))
		return keys, limit.bytes
	}

	// A long CASE is nested as a search tree of up to three levels. Each key is sent at most once per level, and once
	// more in the WHERE clause.
	const copies = 4
	argumentsPerKey := copies * len(p.table.Key)
	keys = min(s.maxArbitraryKeys(p, lock), limit.rows(argumentsPerKey))
	return keys, limit.bytes / copies
}

// maxIntegerKeys returns how many integer keys one statement may match.
func (s mysql) maxIntegerKeys(p *plan, lock rowLock) int {
	const (
		maxIndexedIntegers   = 8000 // the range optimizers give up at about twice as many
		maxUnindexedIntegers = 500  // for a locking statement that has no index hint
	)
	if s.mayLockOtherRows(p, lock) {
		return maxUnindexedIntegers
	}
	return maxIndexedIntegers
}

// maxArbitraryKeys returns how many keys of any type one statement may match.
func (s mysql) maxArbitraryKeys(p *plan, lock rowLock) int {
	const (
		shortList = maxParents // the limit that suits any condition
		longList  = 1700       // with more keys, the CASE takes much longer per row
	)
	// The CASE for a composite key can't be nested, so the server has to try each branch in turn.
	if len(p.table.Key) != 1 || s.mayLockOtherRows(p, lock) {
		return shortList
	}
	return longList
}

// mayLockOtherRows reports whether a long list of keys could make the server scan the table and lock unrelated rows.
// An index hint prevents that. MySQL takes one without the name of an index, but MariaDB needs the name.
func (s mysql) mayLockOtherRows(p *plan, lock rowLock) bool {
	if lock == noLock || !s.isMariaDB {
		return false
	}
	_, canForceIndex := p.keyIndexName()
	return !canForceIndex
}

// prefixForKeys returns the start of a statement that matches the given number of keys, and the table reference to
// use in it. For a long list of keys on MariaDB, it forces the index and keeps the IN list from becoming a subquery.
func (s mysql) prefixForKeys(p *plan, verb string, lock rowLock, keyCount int) (prefix, table string) {
	if !s.isMariaDB || keyCount <= maxParents {
		return s.prefixWithLock(p, verb, lock), p.quotedName
	}

	table = p.quotedName
	if index, ok := p.keyIndexName(); ok && lock != noLock {
		table += " FORCE INDEX (" + s.quoteEscaped(index) + ")"
	}
	return s.prefixWithLock(p, verb, lock, "in_predicate_conversion_threshold = 0"), table
}

// keyIndexName finds a unique index on a single-column key that MariaDB accepts in FORCE INDEX.
func (p *plan) keyIndexName() (name string, ok bool) {
	if len(p.table.Key) != 1 {
		return "", false
	}

	primary := indexInfo{name: "PRIMARY", columns: p.primary}
	for _, index := range slices.Concat([]indexInfo{primary}, p.unique) {
		isOnKey := len(index.columns) == 1 && p.hasInKey(index.columns...)
		canBeForced := slices.Contains(p.searchable, index.name)
		if isOnKey && canBeForced {
			return index.name, true
		}
	}
	return "", false
}
