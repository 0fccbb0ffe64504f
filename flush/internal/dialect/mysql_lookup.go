package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (s mysql) lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, scan func(*sql.Rows) error) error {
	args := p.flattenArguments(keys)
	text, keyIndexCase := s.buildLookUp(p, len(keys), lock)
	if keyIndexCase != nil {
		const unusedColumn = 0 // this CASE binds only keys, and no column's value
		caseArgs := keyIndexCase.appendArguments(nil, args, len(p.table.Key), unusedColumn)
		args = append(caseArgs, args...)
	}
	return query(ctx, q, scan, text, args...)
}

func (s mysql) lookUpSQL(p *plan, keys int, lock rowLock) string {
	text, _ := s.buildLookUp(p, keys, lock)
	return text
}

// buildLookUp returns a lookup query, whose first column says which key each row has matched:
//
//	SELECT CASE name WHEN ? THEN 0 WHEN ? THEN 1 END, score FROM t WHERE name IN (?, ?)
//
// It also returns that CASE expression. An integer key is selected directly, and keyIndexCase is then nil.
func (s mysql) buildLookUp(p *plan, keys int, lock rowLock) (text string, keyIndexCase *keyCase) {
	keyWidth := len(p.table.Key)
	matchedKey := p.quotedColumns[0]
	if !s.returnsKey(p) {
		keyIndexCase = newKeyCase(p, keys, false, strconv.Itoa)
		matchedKey = keyIndexCase.text.String()
	}
	prefix, table := s.prefixForKeys(p, "SELECT", lock, keys)
	columns := append([]string{matchedKey}, s.selectedColumns(p)[keyWidth:]...)
	text = prefix + list(columns) + " FROM " + table + " WHERE " + p.parentsCondition(keyWidth, keys) + s.lockClause(p, lock)
	return text, keyIndexCase
}

// returnsKey reports whether a lookup selects the key itself, which is possible for a single integer column. For other
// keys, it selects a CASE that says which of the requested keys each row has matched.
func (mysql) returnsKey(p *plan) bool {
	return len(p.table.Key) == 1 && p.columns[0].Type.Kind == value.Int64 && p.codecs[0].enforced.family == integerFamily
}

// lookupLimits returns how many keys one lookup may contain, and their maximum total size.
func (s mysql) lookupLimits(p *plan, lock rowLock) (keys, bytes int) {
	limit := s.session.capacity()
	integerKeys := s.returnsKey(p)
	keys = s.maxKeys(p, lock, integerKeys)
	if integerKeys {
		return min(keys, limit.rows(1)), limit.bytes
	}
	const copies = 4 // each key is sent up to three times in the CASE, and once in the WHERE clause
	return min(keys, limit.rows(copies*len(p.table.Key))), limit.bytes / copies
}

// maxKeys returns how many keys one statement may match. With many keys, the server may choose a table scan and
// lock unrelated rows, so the limit is only high if the index can be forced.
func (s mysql) maxKeys(p *plan, lock rowLock, areIntegers bool) int {
	const (
		maxIndexedIntegers   = 8000 // the range optimizers give up at about twice as many
		maxUnindexedIntegers = 500
		maxIndexedKeys       = 1700 // with more, a keyCase takes much longer per row
	)
	// A scan is harmless if it locks nothing. MySQL takes an index hint without a name, but MariaDB needs the name.
	locksNoOtherRows := lock == noLock || !s.isMariaDB || p.keyIndexName() != ""
	switch {
	case areIntegers && locksNoOtherRows:
		return maxIndexedIntegers
	case areIntegers:
		return maxUnindexedIntegers
	case locksNoOtherRows && len(p.table.Key) == 1:
		return maxIndexedKeys
	}
	return maxParents // the default limit on the keys in one condition
}

// prefixForKeys returns the start of a statement that matches the given number of keys, and the table reference to
// use in it. For a long list of keys on MariaDB, it forces the index and keeps the IN list from becoming a subquery.
func (s mysql) prefixForKeys(p *plan, verb string, lock rowLock, keys int) (prefix, table string) {
	if !s.isMariaDB || keys <= maxParents {
		return s.prefixWithLock(p, verb, lock), p.quotedName
	}
	table = p.quotedName
	if index := p.keyIndexName(); index != "" && lock != noLock {
		table += " FORCE INDEX (" + s.quoteEscaped(index) + ")"
	}
	return s.prefixWithLock(p, verb, lock, "in_predicate_conversion_threshold = 0"), table
}

// keyIndexName returns a unique index on a single-column key that MariaDB accepts in FORCE INDEX, or "" if none is
// known.
func (p *plan) keyIndexName() string {
	if len(p.table.Key) != 1 {
		return ""
	}
	for _, index := range slices.Concat([]indexInfo{{name: "PRIMARY", columns: p.primary}}, p.unique) {
		if len(index.columns) == 1 && p.hasInKey(index.columns...) && slices.Contains(p.searchable, index.name) {
			return index.name
		}
	}
	return ""
}
