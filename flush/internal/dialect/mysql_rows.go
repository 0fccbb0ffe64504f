package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// writeCapacity keeps MySQL's statements short if the table has triggers. Triggers can suddenly become slow, and
// MySQL holds an abandoned transaction's locks until its statement finishes.
func (s mysql) writeCapacity(p *plan) capacity {
	const fewArguments = 1500
	limit := s.session.capacity()
	if p.hasTrait(writeTrigger) {
		limit.arguments = min(limit.arguments, fewArguments)
	}
	return limit
}

// mergeSQL returns SQL that merges the expression sent, the new value, into column i. It casts values that are sent as
// strings, which the server would otherwise add as floats and compare as strings. A DECIMAL has at most 65 digits, 30
// of them after the point.
func (s mysql) mergeSQL(p *plan, i int, sent string) string {
	c := p.columns[i]
	if !c.Merge.Computes() {
		return s.defaults.mergeSQL(p, i, sent)
	}
	switch {
	case c.Type.Kind == value.Decimal, c.Type.Kind == value.Uint64:
		sent = fmt.Sprintf("CAST(%s AS DECIMAL(65,%d))", sent, c.Type.Scale)
	case p.codecs[i].enforced.mergesFloatExactly(c):
		sent = "CAST(" + sent + " AS DECIMAL(65,30))"
	case c.Type.Kind == value.Timestamp:
		sent = "CAST(" + sent + " AS DATETIME(6))"
	case c.Type.Kind == value.Date:
		sent = "CAST(" + sent + " AS DATE)"
	}
	return s.defaults.mergeSQL(p, i, sent)
}

// adjustStrategy allows the fast paths for ambiguous keys, provided that every column has a merge.
//
// Suppose that a batch contains Ann and ann, which share a row. An upsert merges both into that row, which is
// correct. An UPDATE reports fewer affected rows than were sent, so the writer falls back to a lookup. A column
// without a merge always needs the lookup, which ensures that the last value wins.
func (mysql) adjustStrategy(p *plan) {
	overwrites := slices.ContainsFunc(p.table.Columns, func(c Column) bool { return !c.hasMerge() })
	if !overwrites {
		p.needsLookup = false
	}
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

func (s mysql) deleteSQL(p *plan, width, parents int, excludesVersion bool) string {
	return s.statementPrefix(p, "DELETE") + p.fromParents(width, parents, excludesVersion)
}

// deleteRows first locks the rows with a SELECT if the DELETE itself would block on them.
func (s mysql) deleteRows(ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, excludedVersion int64) (int64, error) {
	if s.writesWait() {
		err := forEachGroup(parents, maxParents, maxStatementBytes, func(parents [][]any) error {
			from := p.fromParents(len(parents[0]), len(parents), excludedVersion != noVersion)
			text := s.prefixWithLock(p, "SELECT", updateLock) + "1 " + from + s.lockClause(p, updateLock)
			return query(ctx, tx, ignoreRow, text, appendVersion(p.flattenArguments(parents), excludedVersion)...)
		})
		if err != nil {
			return 0, err
		}
	}
	return s.valueLists.deleteRows(ctx, tx, p, parents, excludedVersion)
}

func (s mysql) readSQL(p *plan, width, parents int, excludesVersion bool) string {
	return s.statementPrefix(p, "SELECT") + list(s.selectedColumns(p)) + " " + p.fromParents(width, parents, excludesVersion)
}

// selectedColumns returns the select list that reads the plan's columns. Adding 0 makes the server return a number
// instead of a label or bit string. Casting to BINARY protects dates from conversion by the driver, and text from
// conversion to the session's character set.
func (s mysql) selectedColumns(p *plan) []string {
	names := slices.Clone(p.quotedColumns)
	for i := range names {
		codec := s.codecOf(p, i)
		kind := p.columns[i].Type.Kind
		readAsNumber := codec.form == asNumber || (codec.byOrdinal && kind.IsNumber())
		mayLoseCharacters := s.session.narrowCharset && (kind == value.Text || kind == value.JSON)
		switch {
		case readAsNumber:
			names[i] += " + 0"
		case p.codecs[i].enforced.hasDate(), mayLoseCharacters:
			names[i] = "CAST(CONVERT(" + names[i] + " USING utf8mb4) AS BINARY)"
		}
	}
	return names
}

// listParents reads the page of parents that follows after. It uses (a > ?) OR (a = ? AND b > ?), because (a, b) >
// (?, ?) doesn't use the index. The server sorts an ENUM by ordinal but compares it as a string, so CONCAT makes both
// use the string.
func (s mysql) listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error) error {
	key := slices.Clone(p.keyColumns(p.table.ParentWidth))
	for i := range key {
		if s.codecOf(p, i).byOrdinal {
			key[i] += " + 0"
		} else if s.codecOf(p, i).form == asLabel {
			key[i] = "CONCAT(" + key[i] + ")"
		}
	}
	text := s.statementPrefix(p, "SELECT") + "DISTINCT " + list(key) + " FROM " + p.quotedName + p.whereKeyed()
	var alternatives []string
	var args []any
	for i := range after {
		args = p.appendArguments(args, after[:i+1])
		alternatives = append(alternatives, "("+strings.Join(key[:i+1], " = ? AND ")+" > ?)")
	}
	if len(after) > 0 {
		text += " AND (" + strings.Join(alternatives, " OR ") + ")"
	}
	return query(ctx, q, scan, text+" ORDER BY "+list(key)+" LIMIT ?", append(args, limit)...)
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

// lockClause returns the clause that makes a SELECT take the lock. MySQL needs NOWAIT to avoid blocking, whereas
// MariaDB gets a timeout in the statement's prefix. shareLock is needed because under REPEATABLE READ, only a locking
// read sees the latest rows.
func (s mysql) lockClause(p *plan, lock rowLock) string {
	needsNoWait := s.writesWait() && p.limits.lockWait == 0
	switch lock {
	case noLock:
		return ""
	case skipLockedRows:
		return " FOR UPDATE SKIP LOCKED"
	case shareLock:
		if needsNoWait {
			return " FOR SHARE NOWAIT"
		}
		return " LOCK IN SHARE MODE"
	}
	if needsNoWait {
		return " FOR UPDATE NOWAIT"
	}
	return " FOR UPDATE"
}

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

// listKeys groups values by the column's collation. CONVERT turns unsupported characters into question marks, so
// values that it alters are kept apart from those that it doesn't.
func (s mysql) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	var args []any
	selects := make([]string, len(rows))
	for n, row := range rows {
		selects[n] = "SELECT " + strconv.Itoa(n) + " AS n, ? AS k"
		args = append(args, row[i])
	}
	collation := p.codecs[i].column.collation
	charset, _, _ := strings.Cut(collation, "_")
	converted := "CONVERT(k USING " + charset + ")"
	lossless := "HEX(CONVERT(" + converted + " USING utf8mb4)) = HEX(k)"
	return keyList{
		query:       strings.Join(selects, " UNION ALL "),
		args:        args,
		partitionBy: converted + " COLLATE " + s.quote(collation) + ", " + lossless,
	}, nil
}

// compareValues reports, for each row of want, whether the stored row has the same value in column i. Each query
// returns a single row, with one boolean subquery for each comparison.
func (s mysql) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	codec := &p.codecs[i]
	subquery := "(SELECT " + codec.equalSQL + " FROM " + p.quotedName + " WHERE " + p.parentsCondition(len(p.table.Key), 1) + ")"
	same := make([]bool, 0, len(want))
	err := forEachGroup(want, maxParents, maxStatementBytes, func(want [][]any) error {
		var args []any
		for _, row := range want {
			v := s.encodeArgument(codec.encodeValue(row[i]))
			// The server would convert non-numeric text to 0, and find it equal to a stored 0. NULL equals nothing.
			if text, ok := v.(string); ok && p.codecs[i].enforced.isNumber() && !isNumeral(text) {
				v = nil
			}
			args = p.appendArguments(append(args, v), row[:len(p.table.Key)])
		}
		return query(ctx, q, func(rows *sql.Rows) error {
			found := make([]sql.NullBool, len(want))
			dest := make([]any, len(want))
			for n := range found {
				dest[n] = &found[n]
			}
			if err := rows.Scan(dest...); err != nil {
				return err
			}
			for _, result := range found {
				same = append(same, result.Bool)
			}
			return nil
		}, s.statementPrefix(p, "SELECT")+repeated(subquery, len(want)), args...)
	})
	return same, err
}

// readPositionCapacity returns the size limits for the statements that write checkpoints to lockkeeper_taken.
func (mysql) readPositionCapacity(ctx context.Context, q Queryer) (capacity, error) {
	var session mysqlSession
	err := query(ctx, q, scanInto(&session.maxPacket), "SELECT @@max_allowed_packet LIMIT 1")
	return session.capacity(), err
}

// updatePositions returns an UPDATE of several checkpoints. For slots 3 and 8, it picks each row's position with
// ELT(INTERVAL(slot,3,8), ?, ?). INTERVAL finds the slot's index, using a binary search if the slots are literals.
//
// The moves must belong to one job and be sorted by slot. The expression appears twice: with the new positions in SET,
// and with the expected ones in WHERE.
func (mysql) updatePositions(moves [][]any) (text string, args []any) {
	slots := slotList(moves)
	bySlot := "ELT(INTERVAL(slot," + slots + "), " + repeated("?", len(moves)) + ")"
	text = "UPDATE lockkeeper_taken SET position = " + bySlot + " WHERE job = ? AND slot IN (" + slots + ") AND position = " + bySlot

	args = make([]any, 0, 2*len(moves)+1)
	for _, m := range moves {
		args = append(args, m[moveTo])
	}
	args = append(args, moves[0][moveJob])
	for _, m := range moves {
		args = append(args, m[moveFrom])
	}
	return text, args
}
