package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// writeCapacity keeps the writes of MySQL short if the table has triggers. These can suddenly become slow, and MySQL
// keeps the locks of a transaction that was given up until its statement has ended.
func (s mysql) writeCapacity(p *plan) capacity {
	const fewArguments = 1500
	limit := s.session.capacity()
	if p.hasTrait(writeCode) {
		limit.arguments = min(limit.arguments, fewArguments)
	}
	return limit
}

// insertRows sends shorter statements through a driver that prepares them. To prepare one for all rows would double
// the server's time.
func (s mysql) insertRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict) (int64, error) {
	const preparedArguments = 7200
	limit := s.writeCapacity(p)
	if s.session.prepares {
		limit.arguments = min(limit.arguments, preparedArguments)
	}
	return s.sendRows(ctx, tx, p, rows, version, limit, func(n int) string { return s.insertText(p, n, existing) })
}

func (s mysql) insertText(p *plan, rows int, existing onConflict) string {
	text := s.beginStatement(p, "INSERT") + "INTO " + p.name + " (" + list(p.insertedNames()) + ") " + p.valuesText(rows)
	if existing != changeRow {
		return text
	}
	sent := func(name string) string { return "VALUES(" + name + ")" }
	if !s.isMariaDB {
		// MySQL has deprecated VALUES(), and MariaDB has no alias for rows.
		sent = func(name string) string { return "lockkeeper_new." + name }
		text += " AS lockkeeper_new"
	}
	terms := make([]string, len(p.table.Key))
	for i := range terms {
		terms[i] = p.qualifiedColumn(i) + " = " + sent(p.names[i])
	}
	sameKey := strings.Join(terms, " AND ")
	guarded := func(v string) string {
		return "IF(" + largestNumber + " + ((" + sameKey + ") IS NOT TRUE), " + v + ", NULL)"
	}
	set := p.assignments("IF("+sameKey+", "+sent(s.quote(VersionColumn))+", '"+otherKey+"')", func(i int) string {
		merged := s.mergeText(p, i, sent(p.names[i]))
		if !p.isVersioned && i == len(terms) {
			return guarded(merged)
		}
		return merged
	})
	return text + " ON DUPLICATE KEY UPDATE " + cmp.Or(set, p.names[0]+" = "+guarded(p.qualifiedColumn(0)))
}

// largestNumber does the work of otherKey in a table without a version: the upsert adds 1 to it, which overflows.
const largestNumber = "18446744073709551615"

// otherKey is what an upsert writes to the version of a row that has another key, but the same values in a
// second unique index. A number can't be this text, so the server refuses the statement.
const otherKey = "the row of another key"

// hitOtherKey reports whether an upsert was refused because of otherKey or largestNumber.
func hitOtherKey(err error, code string) bool {
	if code == "1690" {
		return hasMark(err, largestNumber+" + ")
	}
	return code == "1366" && hasMark(err, "'"+otherKey+"'") && hasMark(err, VersionColumn)
}

// mergeText casts values that are sent as texts, which the server would add as floats and compare as texts.
func (s mysql) mergeText(p *plan, i int, sent string) string {
	switch c := p.columns[i]; {
	case !c.Merge.Computes():
	case c.Type.Kind == value.Decimal, c.Type.Kind == value.Uint64:
		sent = fmt.Sprintf("CAST(%s AS DECIMAL(65,%d))", sent, c.Type.Scale)
	case p.fits[i].enforced.mergesFloatExactly(c):
		sent = "CAST(" + sent + " AS DECIMAL(65,30))"
	case c.Type.Kind == value.Timestamp:
		sent = "CAST(" + sent + " AS DATETIME(6))"
	case c.Type.Kind == value.Date:
		sent = "CAST(" + sent + " AS DATE)"
	}
	return s.defaults.mergeText(p, i, sent)
}

// adjustStrategy needs no lookup for ambiguous keys if all columns merge. Two formats of a key are then both merged, or
// make the count too small. Without a merge, the last value has to win.
func (mysql) adjustStrategy(p *plan) {
	p.needsLookup = p.needsLookup && slices.ContainsFunc(p.table.Columns, func(c Column) bool { return c.Merge == "" })
}

// returnsKey saves a CASE where no two keys can be equal.
func (mysql) returnsKey(p *plan) bool {
	return len(p.table.Key) == 1 && p.columns[0].Type.Kind == value.Int64 && p.fits[0].enforced.family == integerFamily
}

func (s mysql) maxMatched(p *plan, lock rowLock) (keys, bytes int) {
	limit := s.session.capacity()
	if s.returnsKey(p) {
		return min(s.maxKeys(p, lock, true), limit.rows(1)), limit.bytes
	}
	const copies = 4 // of a key: three in the CASE, and one in the condition
	return min(s.maxKeys(p, lock, false), limit.rows(copies*len(p.table.Key))), limit.bytes / copies
}

// maxKeys returns how many keys a statement may look for. With many of them, the server may prefer to go through the
// whole table, and would lock other rows on its way. So it gets many only if it can be told to use the index.
func (s mysql) maxKeys(p *plan, lock rowLock, areIntegers bool) int {
	usesIndex := lock == noLock || !s.isMariaDB || p.keyIndexName() != ""
	switch {
	case areIntegers && usesIndex:
		return 8000 // the range optimizers give up at about twice as many
	case areIntegers:
		return 500
	case usesIndex && len(p.table.Key) == 1:
		return 1700 // with more, a keyCase takes much longer for each row
	}
	return maxParents
}

// beginForKeys is beginWithLock for a statement that looks for so many keys. It also returns the table, with the hint
// for MariaDB. That server would make a subquery of a long list.
func (s mysql) beginForKeys(p *plan, verb string, lock rowLock, keys int) (begin, table string) {
	if !s.isMariaDB || keys <= maxParents {
		return s.beginWithLock(p, verb, lock), p.name
	}
	table = p.name
	if index := p.keyIndexName(); index != "" && lock != noLock {
		table += " FORCE INDEX (" + s.quote(strings.ReplaceAll(index, "`", "``")) + ")"
	}
	return s.beginWithLock(p, verb, lock, "in_predicate_conversion_threshold = 0"), table
}

func (s mysql) updateText(p *plan, rows int) string {
	return s.updateFrom(p, rows, newKeyCase(p, rows, false, placeholder))
}

func placeholder(int) string { return "?" }

// updateFrom returns an UPDATE in which the expression sent picks each value.
func (s mysql) updateFrom(p *plan, rows int, sent *keyCase) string {
	begin, table := s.beginForKeys(p, "UPDATE", updateLock, rows)
	return begin + table + " SET " + p.assignments("?", func(i int) string { return s.mergeText(p, i, sent.text.String()) }) +
		" WHERE " + p.matchParents(len(p.table.Key), rows)
}

func (s mysql) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	key, width := len(p.table.Key), len(p.columns)
	var cases []int // the column of each CASE
	for i := key; i < width; i++ {
		for range p.columns[i].Merge.CountSent() {
			cases = append(cases, i)
		}
	}
	isAscending, limit := p.hasAscendingIntegers(rows), s.writeCapacity(p)
	copies := 3 // of a key in a CASE, at most
	if isAscending || key > 1 {
		copies = 1
	}
	arguments := len(cases)*(copies*key+1) + key + (len(cases)+7)/8 // the last ones are for the parts of a tree
	maxRows := min(s.maxKeys(p, updateLock, isAscending), limit.rows(arguments))
	return sumGroups(rows, maxRows, limit.bytes/(len(cases)*copies+1), func(rows [][]any) (sql.Result, error) {
		sent := newKeyCase(p, len(rows), isAscending, placeholder)
		values, args := make([]any, 0, len(rows)*width), make([]any, 0, len(rows)*arguments+1)
		for _, row := range rows {
			values = p.appendWritten(values, row)
		}
		for _, i := range cases {
			args = sent.appendArguments(args, values, width, i)
		}
		args = append(args, p.versionArgs(version)...)
		for n := range rows {
			args = append(args, values[n*width:][:key]...)
		}
		text := s.updateFrom(p, len(rows), sent)
		if sizeOf(rows[0]) > maxStatementBytes {
			return execPrepared(ctx, tx, text, args)
		}
		return tx.ExecContext(ctx, text, args...)
	})
}

func (s mysql) deleteText(p *plan, width, parents int, except bool) string {
	return s.beginStatement(p, "DELETE") + p.fromParents(width, parents, except)
}

// deleteRows locks the rows ahead where the delete itself would wait for them.
func (s mysql) deleteRows(ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, except int64) (int64, error) {
	if s.writesWait() {
		err := forEachGroup(parents, maxParents, maxStatementBytes, func(parents [][]any) error {
			text := s.beginWithLock(p, "SELECT", updateLock) + "1 " + p.fromParents(len(parents[0]), len(parents), except != 0) + s.lockClause(p, updateLock)
			return query(ctx, tx, ignoreRow, text, appendVersion(p.flattenArguments(parents), except)...)
		})
		if err != nil {
			return 0, err
		}
	}
	return s.valueLists.deleteRows(ctx, tx, p, parents, except)
}

func (s mysql) readText(p *plan, width, parents int, except bool) string {
	return s.beginStatement(p, "SELECT") + list(s.selectedColumns(p)) + " " + p.fromParents(width, parents, except)
}

// selectedColumns returns the expressions that read the columns.
func (s mysql) selectedColumns(p *plan) []string {
	names := slices.Clone(p.names)
	for i := range names {
		switch f, kind := s.fitOf(p, i), p.columns[i].Type.Kind; {
		case f.form == asNumber, f.byPlace && kind.IsNumber():
			names[i] += " + 0"
		case p.fits[i].enforced.hasDay(), // a driver would change it
			s.session.narrowTexts && (kind == value.Text || kind == value.JSON):
			names[i] = "CAST(CONVERT(" + names[i] + " USING utf8mb4) AS BINARY)"
		}
	}
	return names
}

// listParents compares column by column, because rows in parentheses do not use the index. The server
// sorts an ENUM by the places in its list but compares it as a text, so CONCAT makes it a text.
func (s mysql) listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, take func(*sql.Rows) error) error {
	key := slices.Clone(p.keyColumns(p.table.Parent))
	for i := range key {
		if s.fitOf(p, i).byPlace {
			key[i] += " + 0"
		} else if s.fitOf(p, i).form == asLabel {
			key[i] = "CONCAT(" + key[i] + ")"
		}
	}
	text := s.beginStatement(p, "SELECT") + "DISTINCT " + list(key) + " FROM " + p.name + p.whereKeyed()
	var alternatives []string
	var args []any
	for i := range after {
		args = p.appendArguments(args, after[:i+1])
		alternatives = append(alternatives, "("+strings.Join(key[:i+1], " = ? AND ")+" > ?)")
	}
	if len(after) > 0 {
		text += " AND (" + strings.Join(alternatives, " OR ") + ")"
	}
	return query(ctx, q, take, text+" ORDER BY "+list(key)+" LIMIT ?", append(args, limit)...)
}

func (s mysql) lookUpText(p *plan, keys int, lock rowLock) string {
	text, _ := s.writeLookUp(p, keys, lock)
	return text
}

// writeLookUp also returns the expression for the index of a key, unless the query returns the key. There is shareLock,
// because with REPEATABLE READ only a locking read sees the newest rows.
func (s mysql) writeLookUp(p *plan, keys int, lock rowLock) (text string, index *keyCase) {
	key, place := len(p.table.Key), p.names[0]
	if !s.returnsKey(p) {
		index = newKeyCase(p, keys, false, strconv.Itoa)
		place = index.text.String()
	}
	begin, table := s.beginForKeys(p, "SELECT", lock, keys)
	return begin + list(append([]string{place}, s.selectedColumns(p)[key:]...)) +
		" FROM " + table + " WHERE " + p.matchParents(key, keys) + s.lockClause(p, lock), index
}

func (s mysql) lockClause(p *plan, lock rowLock) string {
	refusesToWait := s.writesWait() && p.limits.lockWait == 0
	switch {
	case lock == noLock:
		return ""
	case lock == freeLock:
		return " FOR UPDATE SKIP LOCKED"
	case lock == shareLock && refusesToWait:
		return " FOR SHARE NOWAIT"
	case lock == shareLock:
		return " LOCK IN SHARE MODE"
	case refusesToWait:
		return " FOR UPDATE NOWAIT"
	}
	return " FOR UPDATE"
}

func (s mysql) lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, take func(*sql.Rows) error) error {
	args := p.flattenArguments(keys)
	text, index := s.writeLookUp(p, len(keys), lock)
	if index != nil {
		args = append(index.appendArguments(nil, args, len(p.table.Key), 0), args...)
	}
	return query(ctx, q, take, text, args...)
}

// listKeys keeps apart the texts with a character that the column lacks, which CONVERT makes a question mark.
func (s mysql) listKeys(p *plan, i int, rows [][]any) (from, equal string, args []any, err error) {
	selects := make([]string, len(rows))
	for n, row := range rows {
		selects[n], args = "SELECT "+strconv.Itoa(n)+" AS n, ? AS k", append(args, row[i])
	}
	set, _, _ := strings.Cut(p.fits[i].column.collate, "_")
	converted := "CONVERT(k USING " + set + ")"
	return strings.Join(selects, " UNION ALL "),
		converted + " COLLATE " + s.quote(p.fits[i].column.collate) + ", HEX(CONVERT(" + converted + " USING utf8mb4)) = HEX(k)", args, nil
}

func (s mysql) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	f := &p.fits[i]
	one := "(SELECT " + f.same + " FROM " + p.name + " WHERE " + p.matchParents(len(p.table.Key), 1) + ")"
	same := make([]bool, 0, len(want))
	err := forEachGroup(want, maxParents, maxStatementBytes, func(want [][]any) error {
		var args []any
		for _, row := range want {
			v := s.encodeArgument(f.encodeValue(row[i]))
			if text, is := v.(string); is && p.fits[i].enforced.isNumber() && !isNumeral(text) { // the server would take it for 0
				v = nil
			}
			args = p.appendArguments(append(args, v), row[:len(p.table.Key)])
		}
		return query(ctx, q, func(rows *sql.Rows) error {
			found, into := make([]sql.NullBool, len(want)), make([]any, len(want))
			for n := range found {
				into[n] = &found[n]
			}
			err := rows.Scan(into...)
			for _, is := range found {
				same = append(same, is.Bool)
			}
			return err
		}, s.beginStatement(p, "SELECT")+repeated(one, len(want)), args...)
	})
	return same, err
}

func (mysql) readPositionCapacity(ctx context.Context, q Queryer) (capacity, error) {
	var session mysqlSession
	err := query(ctx, q, scanInto(&session.maxPacket), "SELECT @@max_allowed_packet LIMIT 1")
	return session.capacity(), err
}

// updatePositions finds the place of a slot with INTERVAL, which searches by halving if the slots are in the text.
func (mysql) updatePositions(moves [][]any) (text string, args []any) {
	var slots []byte
	args = make([]any, 2*len(moves)+1)
	for n, m := range moves {
		slots = strconv.AppendInt(append(slots, ','), m[moveSlot].(int64), 10)
		args[n] = m[moveTo]
		args[len(moves)+1+n] = m[moveFrom]
	}
	args[len(moves)] = moves[0][moveJob]
	bySlot := "ELT(INTERVAL(slot" + string(slots) + "), " + repeated("?", len(moves)) + ")"
	return "UPDATE lockkeeper_taken SET position = " + bySlot + " WHERE job = ? AND slot IN (" + string(slots[1:]) + ") AND position = " + bySlot, args
}
