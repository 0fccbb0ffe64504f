package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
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

// mergeSQL returns SQL that merges the expression newValue into column i.
func (s mysql) mergeSQL(p *plan, i int, newValue string) string {
	if p.columns[i].Merge.Computes() {
		newValue = s.castForMerge(p, i, newValue)
	}
	return s.defaults.mergeSQL(p, i, newValue)
}

// castForMerge casts a value that is sent as a string, which the server would otherwise add as a float and compare as
// a string. A DECIMAL has at most 65 digits, 30 of them after the point.
func (mysql) castForMerge(p *plan, i int, newValue string) string {
	column := p.columns[i]
	kind := column.Type.Kind
	switch {
	case kind == value.Decimal, kind == value.Uint64:
		return fmt.Sprintf("CAST(%s AS DECIMAL(65,%d))", newValue, column.Type.Scale)
	case p.codecs[i].enforced.mergesFloatExactly(column):
		return "CAST(" + newValue + " AS DECIMAL(65,30))"
	case kind == value.Timestamp:
		return "CAST(" + newValue + " AS DATETIME(6))"
	case kind == value.Date:
		return "CAST(" + newValue + " AS DATE)"
	}
	return newValue
}

// adjustStrategy allows the fast paths for ambiguous keys, provided that every column has a merge.
//
// Suppose that a batch contains Ann and ann, which share a row. An upsert merges both into that row, which is
// correct. An UPDATE reports fewer affected rows than were sent, so the writer falls back to a lookup. A column
// without a merge always needs the lookup, which ensures that the last value wins.
func (mysql) adjustStrategy(p *plan) {
	if lists.Every(p.table.Columns, func(c Column) bool { return c.hasMerge() }) {
		p.needsLookup = false
	}
}

func (s mysql) deleteSQL(p *plan, width, pkPrefixes int, excludesVersion bool) string {
	return s.statementPrefix(p, "DELETE") + p.fromPKPrefixes(width, pkPrefixes, excludesVersion)
}

// deleteRows deletes the rows of the given PK prefixes, except for those with excludedVersion. If the DELETE would
// block on locked rows, it first locks them with a SELECT, whose wait can be limited.
func (s mysql) deleteRows(
	ctx context.Context, tx *sql.Tx, p *plan, pkPrefixes [][]any, excludedVersion int64,
) (int64, error) {
	if s.writesWait() {
		if err := s.lockRowsToDelete(ctx, tx, p, pkPrefixes, excludedVersion); err != nil {
			return 0, err
		}
	}
	return s.valueLists.deleteRows(ctx, tx, p, pkPrefixes, excludedVersion)
}

func (s mysql) lockRowsToDelete(
	ctx context.Context, tx *sql.Tx, p *plan, pkPrefixes [][]any, excludedVersion int64,
) error {
	excludesVersion := excludedVersion != noVersion
	return forEachGroup(pkPrefixes, maxPKPrefixes, maxStatementBytes, func(group [][]any) error {
		width := len(group[0])
		from := p.fromPKPrefixes(width, len(group), excludesVersion)
		text := s.prefixWithLock(p, "SELECT", updateLock) + "1 " + from + s.lockClause(p, updateLock)
		args := appendVersion(p.flattenArguments(group), excludedVersion)
		return query(ctx, tx, ignoreRow, text, args...)
	})
}

// insertRows sends rows in multi-row INSERTs, and returns the number of affected rows. If the driver uses prepared
// statements, the INSERTs are shorter, because preparing one statement for all rows would double the server's time.
func (s mysql) insertRows(
	ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict,
) (int64, error) {
	if s.insertsZeroDefault(p) {
		if err := s.rejectZeroDates(p, rows); err != nil {
			return 0, err
		}
		s.session = s.session.allowingZeroDates()
	}

	const preparedArguments = 7200
	limit := s.writeCapacity(p)
	if s.session.prepares {
		limit.arguments = min(limit.arguments, preparedArguments)
	}

	buildSQL := func(rowCount int) string { return s.insertSQL(p, rowCount, existing) }
	return s.sendRows(ctx, tx, p, rows, version, limit, buildSQL)
}

func (s mysql) insertSQL(p *plan, rows int, existing onConflict) string {
	columns := commaList(p.insertedNames())
	text := s.statementPrefix(p, "INSERT") + "INTO " + p.quotedName + " (" + columns + ") " + p.valuesSQL(rows)
	if existing != updateOnConflict {
		return text
	}
	if !s.isMariaDB {
		text += " AS lockkeeper_new"
	}
	return text + " ON DUPLICATE KEY UPDATE " + s.upsertAssignments(p)
}

// upsertAssignments returns the list for ON DUPLICATE KEY UPDATE. That clause fires for any unique index, so it could
// overwrite a row with a different key. One assignment is therefore built to fail unless the keys match. In a
// versioned table on MariaDB, for example:
//
//	name = VALUES(name),
//	lockkeeper_version = IF(t.id = VALUES(id), VALUES(lockkeeper_version), 'the row of another key')
//
// The version column is numeric, so the server rejects that string. An unversioned table fails with an overflow
// instead. It gets the check on its first non-key column, or on the key if no other column is mapped.
func (s mysql) upsertAssignments(p *plan) string {
	sameKey := s.sameKeyCondition(p)
	newVersion := s.proposedValue(s.quote(VersionColumn))
	checkedVersion := "IF(" + sameKey + ", " + newVersion + ", '" + otherKey + "')"

	firstNonKey := len(p.table.Key)
	assignments := p.assignments(checkedVersion, func(i int) string {
		merged := s.mergeSQL(p, i, s.proposedValue(p.quotedColumns[i]))
		if !p.isVersioned && i == firstNonKey {
			return overflowUnless(sameKey, merged)
		}
		return merged
	})
	if assignments != "" {
		return assignments
	}

	// There is nothing to update, so the check assigns the first key column to itself.
	return p.quotedColumns[0] + " = " + overflowUnless(sameKey, p.qualifiedColumn(0))
}

// sameKeyCondition returns SQL that is true if the conflicting row has the key of the row being inserted.
func (s mysql) sameKeyCondition(p *plan) string {
	terms := buildList(len(p.table.Key), func(i int) string {
		return p.qualifiedColumn(i) + " = " + s.proposedValue(p.quotedColumns[i])
	})
	return strings.Join(terms, " AND ")
}

// proposedValue refers to a column of the row being inserted. MySQL has deprecated VALUES(), and MariaDB has no row
// aliases.
func (s mysql) proposedValue(column string) string {
	if s.isMariaDB {
		return "VALUES(" + column + ")"
	}
	return "lockkeeper_new." + column
}

// overflowUnless returns SQL that evaluates to result if condition is true, and fails otherwise.
//
// It adds 0 or 1 to the largest integer. Adding 0 gives a nonzero number, which IF treats as true, and adding 1 is an
// out-of-range error. The NULL branch is never reached.
func overflowUnless(condition, result string) string {
	return "IF(" + maxUnsignedBigint + " + ((" + condition + ") IS NOT TRUE), " + result + ", NULL)"
}

// maxUnsignedBigint is the maximum of BIGINT UNSIGNED, so adding 1 overflows.
const maxUnsignedBigint = "18446744073709551615"

// otherKey is assigned to the version column when an upsert hits a row with a different key. It is not a number,
// so the server rejects the statement.
const otherKey = "the row of another key"

// hitOtherKey reports whether an upsert failed the check in upsertAssignments, because it conflicted with a row that
// has a different key.
func hitOtherKey(err error, code string) bool {
	switch code {
	case mysqlResultOutOfRange:
		// The message quotes the addition from overflowUnless.
		return errorContains(err, maxUnsignedBigint+" + ")
	case mysqlIncorrectValue:
		return errorContains(err, "'"+otherKey+"'") && errorContains(err, VersionColumn)
	}
	return false
}

// One UPDATE gives many rows different values by using a CASE expression (a keyCase) for each column:
//
//	UPDATE t SET name = CASE id WHEN ? THEN ? WHEN ? THEN ? END WHERE id IN (?, ?)

// updateRows updates many rows per statement, and returns the number of affected rows.
func (s mysql) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	order := p.caseOrderOf(rows)
	layout := s.layOutUpdate(p, order)

	return sumGroups(rows, layout.maxRows, layout.maxBytes, func(group [][]any) (sql.Result, error) {
		newValue := newKeyCase(p, len(group), order, thenNewValue)
		args := layout.buildArguments(p, newValue, group, version)
		text := s.updateWithCaseSQL(p, len(group), newValue)

		// An oversized row is alone in its group. Preparing the statement keeps the driver from interpolating its
		// values, which escaping could double in size.
		if sizeOf(group[0]) > maxStatementBytes {
			return execPrepared(ctx, tx, text, args)
		}
		text, args = s.inlineIntegers(text, args)
		return tx.ExecContext(ctx, text, args...)
	})
}

// inlineIntegers writes the arguments into the SQL if all of them are integers, which need no escaping. The driver then
// doesn't prepare the statement, which costs a round trip and, for thousands of counters, much of the server's time.
func (s mysql) inlineIntegers(text string, args []any) (string, []any) {
	if !s.session.prepares || strings.Count(text, "?") != len(args) {
		return text, args
	}

	inlined := make([]byte, 0, 2*len(text))
	rest := text
	for _, arg := range args {
		n, isInteger := arg.(int64)
		if !isInteger {
			return text, args
		}
		before, after, _ := strings.Cut(rest, "?")
		inlined = append(inlined, before...)
		inlined = strconv.AppendInt(inlined, n, 10)
		rest = after
	}
	return string(inlined) + rest, nil
}

// updateSQL returns the UPDATE for the given number of rows, whose keys may be in any order.
func (s mysql) updateSQL(p *plan, rows int) string {
	newValue := newKeyCase(p, rows, arbitraryKeys, thenNewValue)
	return s.updateWithCaseSQL(p, rows, newValue)
}

// updateWithCaseSQL returns an UPDATE of several rows, in which the CASE newValue picks each row's new value.
func (s mysql) updateWithCaseSQL(p *plan, rows int, newValue *keyCase) string {
	// The prefix is the word UPDATE with any settings and hints, such as lock timeouts.
	prefix, table := s.prefixForKeys(p, "UPDATE", updateLock, rows)
	const versionSQL = "?"
	set := p.assignments(versionSQL, func(i int) string { return s.mergeSQL(p, i, newValue.text.String()) })
	return prefix + table + " SET " + set + " WHERE " + p.pkPrefixesCondition(len(p.table.Key), rows)
}

// An updateLayout describes the arguments and size limits of the statement that updateWithCaseSQL returns.
type updateLayout struct {
	caseColumns     []int // the index of the column that each CASE sets
	argumentsPerRow int   // an upper bound, including the WHERE clause
	maxRows         int
	maxBytes        int
}

// layOutUpdate computes how many rows fit into one UPDATE.
func (s mysql) layOutUpdate(p *plan, order caseOrder) updateLayout {
	keyWidth := len(p.table.Key)
	caseColumns := listCaseColumns(p)
	cases := len(caseColumns)

	// Count one row's arguments. For example, to set two columns by sorted integer IDs, a row needs:
	//
	//	keys    3  one in each CASE, and one in the WHERE clause
	//	values  2  one in each CASE
	//	bounds  1  its share of the "id <= ?" conditions that nest a long CASE, rounded up
	keyCopies := cases*keyCopiesPerCase(keyWidth, order) + 1
	keyArguments := keyCopies * keyWidth
	valueArguments := cases
	boundArguments := (cases + keysPerBound - 1) / keysPerBound
	argumentsPerRow := keyArguments + valueArguments + boundArguments

	var maxKeys int
	if order == ascendingIntegers {
		maxKeys = s.maxIntegerKeys(p, updateLock)
	} else {
		maxKeys = s.maxArbitraryKeys(p, updateLock)
	}

	limit := s.writeCapacity(p)
	return updateLayout{
		caseColumns:     caseColumns,
		argumentsPerRow: argumentsPerRow,
		maxRows:         min(maxKeys, limit.rows(argumentsPerRow)),
		maxBytes:        limit.bytes / keyCopies, // in the worst case, all of a row's bytes are in its key
	}
}

// listCaseColumns returns the column index for each CASE in the SET clause. A column is listed twice if the SQL of
// its merge uses the new value twice.
func listCaseColumns(p *plan) []int {
	var columns []int
	for i := len(p.table.Key); i < len(p.columns); i++ {
		for range p.columns[i].Merge.CountSent() {
			columns = append(columns, i)
		}
	}
	return columns
}

// keyCopiesPerCase returns how often one keyCase can bind the same key.
func keyCopiesPerCase(keyWidth int, order caseOrder) int {
	nestsWithInLists := order == arbitraryKeys && keyWidth <= 1
	if nestsWithInLists {
		return 3 // in up to two levels of "WHEN id IN (?, ...)", and in the key's own "WHEN ?"
	}
	return 1
}

// buildArguments returns the arguments of each CASE, then the version, and then the keys for the WHERE clause.
func (layout updateLayout) buildArguments(p *plan, newValue *keyCase, rows [][]any, version int64) []any {
	width := len(p.columns)
	values := make([]any, 0, len(rows)*width)
	for _, row := range rows {
		values = p.appendWritten(values, row)
	}
	encoded := flatRows{values: values, width: width}

	args := make([]any, 0, len(rows)*layout.argumentsPerRow+1)
	for _, i := range layout.caseColumns {
		args = newValue.appendArguments(args, encoded, i)
	}
	args = append(args, p.versionArgs(version)...)
	for n := range rows {
		key := encoded.row(n)[:len(p.table.Key)]
		args = append(args, key...)
	}
	return args
}

// A keyCase builds a CASE expression that maps each key to a result, such as CASE id WHEN ? THEN ? ... END. Unlike
// a join with a VALUES list, it compares keys using the type and collation of their columns.
//
// The server evaluates a CASE linearly for every row, so a long one is nested as a search tree:
//
//	CASE WHEN id <= ? THEN CASE id WHEN ? THEN ? ... END
//	     WHEN id <= ? THEN CASE id WHEN ? THEN ? ... END
//	     ELSE CASE id WHEN ? THEN ? ... END END
//
// Unless the keys are sorted integers, each subtree is selected with id IN (?, ...) instead.
type keyCase struct {
	plan   *plan
	order  caseOrder
	result caseResult

	text      strings.Builder
	arguments []caseArgument // in the order of the placeholders in text
}

// A caseOrder says what is known about the order of the keys.
type caseOrder int

const (
	arbitraryKeys caseOrder = iota
	ascendingIntegers
)

// A caseResult says what follows THEN for each key.
type caseResult int

const (
	thenNewValue caseResult = iota // a placeholder for the row's new value, for an UPDATE
	thenKeyIndex                   // 0 for the first key, 1 for the second and so on, for a lookup
)

// A caseArgument says what to bind at one place in the expression: a row's key, or its new value.
type caseArgument struct {
	row     int
	isValue bool
}

const (
	subtreeGrowth   = 12                // a full subtree has 12 keys, or 144, or 1,728
	maxCaseBranches = 2 * subtreeGrowth // in one CASE, whether its branches are keys or subtrees
	keysPerBound    = 8                 // for estimates: a tree has at most one "id <= ?" for this many keys
)

// newKeyCase builds the expression for the given number of keys.
func newKeyCase(p *plan, keys int, order caseOrder, result caseResult) *keyCase {
	// Leave room for each key, its value, and the bounds of the subtrees.
	expectedArguments := 2*keys + keys/keysPerBound
	c := &keyCase{
		plan:      p,
		order:     order,
		result:    result,
		arguments: make([]caseArgument, 0, expectedArguments),
	}
	c.writeTree(0, keys)
	return c
}

// writeTree writes the CASE for the keys from start up to, but not including, end.
func (c *keyCase) writeTree(start, end int) {
	// A composite key is never nested, because writeCondition selects a subtree by one column.
	if end-start <= maxCaseBranches || len(c.plan.table.Key) > 1 {
		c.writeLeaf(start, end)
		return
	}

	size := subtreeSize(end - start)
	c.text.WriteString("CASE")
	for end-start > size {
		c.writeCondition(start, start+size)
		c.writeTree(start, start+size)
		start += size
	}

	// The last subtree needs no condition.
	c.text.WriteString(" ELSE ")
	c.writeTree(start, end)
	c.text.WriteString(" END")
}

// subtreeSize returns the smallest power of subtreeGrowth that splits the keys into at most maxCaseBranches subtrees.
// For example, 1,000 keys are split into subtrees of 144, and those into subtrees of 12.
func subtreeSize(keys int) int {
	size := subtreeGrowth
	for size*maxCaseBranches < keys {
		size *= subtreeGrowth
	}
	return size
}

// writeCondition writes the WHEN clause that selects the subtree for the keys from start to end.
func (c *keyCase) writeCondition(start, end int) {
	if c.order == ascendingIntegers {
		largest := end - 1
		c.text.WriteString(" WHEN " + c.plan.quotedColumns[0] + " <= ? THEN ")
		c.bindKey(largest)
		return
	}

	const keyWidth = 1
	inList := c.plan.pkPrefixesCondition(keyWidth, end-start) // such as id IN (?, ?, ?)
	c.text.WriteString(" WHEN " + inList + " THEN ")
	for row := start; row < end; row++ {
		c.bindKey(row)
	}
}

// writeLeaf writes an innermost CASE, with one branch per key. The second form is for a composite key:
//
//	CASE id WHEN ? THEN ... END
//	CASE WHEN a = ? AND b = ? THEN ... END
func (c *keyCase) writeLeaf(start, end int) {
	var when string
	if keyWidth := len(c.plan.table.Key); keyWidth == 1 {
		c.text.WriteString("CASE ")
		c.text.WriteString(c.plan.quotedColumns[0])
		when = " WHEN ? THEN "
	} else {
		c.text.WriteString("CASE")
		when = " WHEN " + strings.Join(c.plan.keyColumns(keyWidth), " = ? AND ") + " = ? THEN "
	}

	for row := start; row < end; row++ {
		c.text.WriteString(when)
		c.bindKey(row)

		switch c.result {
		case thenNewValue:
			c.text.WriteString("?")
			c.bindValue(row)
		case thenKeyIndex:
			c.text.WriteString(strconv.Itoa(row))
		}
	}
	c.text.WriteString(" END")
}

func (c *keyCase) bindKey(row int) {
	c.arguments = append(c.arguments, caseArgument{row: row})
}

func (c *keyCase) bindValue(row int) {
	c.arguments = append(c.arguments, caseArgument{row: row, isValue: true})
}

// flatRows holds rows of encoded values back to back in one slice.
type flatRows struct {
	values []any
	width  int // the number of values in each row
}

func (r flatRows) row(n int) []any { return r.values[n*r.width : (n+1)*r.width] }

// appendArguments appends the arguments of the expression. With thenNewValue, it takes the new values from column i.
func (c *keyCase) appendArguments(args []any, rows flatRows, i int) []any {
	keyWidth := len(c.plan.table.Key)
	for _, argument := range c.arguments {
		row := rows.row(argument.row)
		if argument.isValue {
			args = append(args, row[i])
		} else {
			args = append(args, row[:keyWidth]...)
		}
	}
	return args
}

// caseOrderOf returns ascendingIntegers if the key is a single integer column, and the rows are sorted by it.
func (p *plan) caseOrderOf(rows [][]any) caseOrder {
	if len(p.table.Key) != 1 {
		return arbitraryKeys
	}

	// Inspect each key as it will be sent, because a codec may turn an integer into a string.
	var encoded []any
	previous := int64(math.MinInt64)
	for _, row := range rows {
		encoded = p.appendArguments(encoded[:0], row[:1])
		key, isInteger := encoded[0].(int64)
		if !isInteger || key < previous {
			return arbitraryKeys
		}
		previous = key
	}
	return ascendingIntegers
}

// readPositionCapacity returns the size limits for the statements that write checkpoints to lockkeeper_taken.
func (mysql) readPositionCapacity(ctx context.Context, q Queryer) (capacity, error) {
	var session mysqlSession
	err := query(ctx, q, scanInto(&session.maxPacket), "SELECT @@max_allowed_packet LIMIT 1")
	return session.capacity(), err
}

// updatePositions returns a compare-and-set of several checkpoints, which must belong to one job and be sorted by slot:
//
//	UPDATE lockkeeper_taken SET position = ELT(INTERVAL(slot,3,8), <new for 3>, <new for 8>)
//	WHERE job = ? AND slot IN (3,8) AND position = ELT(INTERVAL(slot,3,8), <old for 3>, <old for 8>)
//
// INTERVAL returns 1 for slot 3 and 2 for slot 8, and ELT picks that argument. The slots are literals so that INTERVAL
// uses a binary search.
func (mysql) updatePositions(moves [][]any) (text string, args []any) {
	slots := slotList(moves)
	bySlot := "ELT(INTERVAL(slot," + slots + "), " + repeated("?", len(moves)) + ")"
	text = "UPDATE lockkeeper_taken SET position = " + bySlot +
		" WHERE job = ? AND slot IN (" + slots + ") AND position = " + bySlot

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
