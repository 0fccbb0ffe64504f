package dialect

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"strings"
	"time"
)

// The code below builds the SQL fragments that several databases share.

// keyColumns returns the quoted names of the first width key columns.
func (p *plan) keyColumns(width int) []string { return p.quotedColumns[:width] }

// qualifiedColumn returns the name of column i, with its table.
func (p *plan) qualifiedColumn(i int) string { return p.quotedName + "." + p.quotedColumns[i] }

// insertedNames returns the quoted column list of an INSERT: the plan's columns, and VersionColumn if the table has
// it.
func (p *plan) insertedNames() []string {
	if p.isVersioned {
		return append(slices.Clip(p.quotedColumns), p.server.quote(VersionColumn))
	}
	return p.quotedColumns
}

// versionArgs returns the version for a write to store, as an argument list, or nil if the table has no VersionColumn.
func (p *plan) versionArgs(version int64) []any {
	if p.isVersioned {
		return []any{version}
	}
	return nil
}

// assignments returns a SET list, such as "score" = ?, "lockkeeper_version" = ?. valueSQL(i) is the expression
// for mapped column i, and versionSQL is the one for VersionColumn. Key columns are not assigned.
func (p *plan) assignments(versionSQL string, valueSQL func(i int) string) string {
	keyWidth := len(p.table.Key)
	// The plan omits columns whose values are absent, and may end with unmapped auto-increment columns.
	mappedWidth := min(keyWidth+len(p.table.Columns), len(p.columns))

	var terms []string
	for i := keyWidth; i < mappedWidth; i++ {
		terms = append(terms, p.quotedColumns[i]+" = "+valueSQL(i))
	}
	if p.isVersioned {
		terms = append(terms, p.server.quote(VersionColumn)+" = "+versionSQL)
	}
	return commaList(terms)
}

// conflictSQL returns an ON CONFLICT clause that skips or updates an existing row. excluded is the prefix for the
// columns of the proposed row, including the dot, such as "EXCLUDED.".
func (p *plan) conflictSQL(action onConflict, excluded string) string {
	key := p.keyColumns(len(p.table.Key))
	prefix := "ON CONFLICT (" + commaList(key) + ") DO "

	proposedVersion := excluded + p.server.quote(VersionColumn)
	mergedValue := func(i int) string {
		return p.server.mergeSQL(p, i, excluded+p.quotedColumns[i])
	}
	set := p.assignments(proposedVersion, mergedValue)

	if action == skipOnConflict || set == "" {
		return prefix + "NOTHING"
	}
	return prefix + "UPDATE SET " + set
}

// wherePKPrefixNotNull excludes rows with NULL in the key, which a unique index allows. They correspond to no Redis
// key, and would break keyset pagination.
func (p *plan) wherePKPrefixNotNull() string {
	pkPrefixColumns := p.keyColumns(p.table.PKPrefixWidth)
	return " WHERE " + strings.Join(pkPrefixColumns, " IS NOT NULL AND ") + " IS NOT NULL"
}

// A write to a versioned table always stores a version, but a read or delete chooses whether to exclude one:
//
//	excludedVersion  SQL from exceptVersion          Argument from appendVersion
//	noVersion        none                            none
//	42               AND t.lockkeeper_version <> ?   42

// noVersion makes a read or delete cover all rows.
const noVersion = 0

// exceptVersion returns the condition that protects the rows that the transaction has just written, or "".
func (p *plan) exceptVersion(excludesVersion bool, parameter string) string {
	if !excludesVersion {
		return ""
	}
	return " AND " + p.quotedName + "." + p.server.quote(VersionColumn) + " <> " + parameter
}

// appendVersion appends the argument for the condition that exceptVersion returns, if any.
func appendVersion(args []any, excludedVersion int64) []any {
	if excludedVersion == noVersion {
		return args
	}
	return append(args, excludedVersion)
}

// commaList joins names with commas.
func commaList(names []string) string { return strings.Join(names, ", ") }

// buildList returns the SQL fragments item(0) to item(n-1), typically one for each column.
func buildList(n int, item func(i int) string) []string {
	items := make([]string, n)
	for i := range items {
		items[i] = item(i)
	}
	return items
}

// repeated returns "item, item, ..., item".
func repeated(item string, n int) string {
	return strings.TrimSuffix(strings.Repeat(item+", ", n), ", ")
}

// valueLists is embedded by mysql and sqlite, which use multi-row VALUES lists, with one parameter per value.
type valueLists struct{ defaults }

// maxPKPrefixes limits the PK prefixes in one WHERE clause, as in user_id IN (?, ?, ...). At 1,000 or more, a server
// may turn the list into a subquery.
const maxPKPrefixes = 100

// sendRows runs an INSERT or UPDATE with as many rows at a time as limit allows. text(n) returns its SQL for n rows.
func (valueLists) sendRows(
	ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, limit capacity, text func(rows int) string,
) (int64, error) {
	versionArgs := p.versionArgs(version)
	appendRow := func(args, row []any) []any {
		args = p.appendWritten(args, row)
		return append(args, versionArgs...)
	}

	argsPerRow := len(p.columns) + 1 // the columns, and possibly the version
	statement := groupedStatement{
		text:       text,
		appendItem: appendRow,
		maxItems:   limit.rows(argsPerRow),
		maxBytes:   limit.bytes,
	}
	return statement.execAll(ctx, tx, rows)
}

// deleteRows deletes the rows of the PK prefixes, except those that have excludedVersion. noVersion excludes none.
func (valueLists) deleteRows(
	ctx context.Context, tx *sql.Tx, p *plan, pkPrefixes [][]any, excludedVersion int64,
) (int64, error) {
	width := len(pkPrefixes[0])
	excludesVersion := excludedVersion != noVersion
	statement := groupedStatement{
		text:       func(n int) string { return p.server.deleteSQL(p, width, n, excludesVersion) },
		appendItem: p.appendWritten,
		finalArgs:  appendVersion(nil, excludedVersion),
		maxItems:   maxPKPrefixes,
		maxBytes:   maxStatementBytes,
	}
	return statement.execAll(ctx, tx, pkPrefixes)
}

// readRows calls scan for each row of the PK prefixes, except those that have excludedVersion. noVersion excludes none.
func (valueLists) readRows(
	ctx context.Context, q Queryer, p *plan, pkPrefixes [][]any, excludedVersion int64, scan func(*sql.Rows) error,
) error {
	width := len(pkPrefixes[0])
	excludesVersion := excludedVersion != noVersion
	return forEachGroup(pkPrefixes, maxPKPrefixes, maxStatementBytes, func(group [][]any) error {
		text := p.server.readSQL(p, width, len(group), excludesVersion)
		args := appendVersion(p.flattenArguments(group), excludedVersion)
		return query(ctx, q, scan, text, args...)
	})
}

// insertPositions returns an INSERT of the moves' new positions, from INTO onward. The caller adds the database's
// syntax for skipping rows that exist.
func (valueLists) insertPositions(moves [][]any) (text string, args []any) {
	for _, m := range moves {
		args = append(args, m[moveJob], m[moveSlot], m[moveTo])
	}
	return "INTO lockkeeper_taken (job, slot, position) VALUES " + repeated("(?, ?, ?)", len(moves)), args
}

// appendArguments encodes a row, or a prefix of one, for the driver and appends it to args.
func (p *plan) appendArguments(args, row []any) []any {
	for i, v := range row {
		args = append(args, p.server.encodeArgument(p.codecs[i].encodeValue(v)))
	}
	return args
}

// appendWritten is appendArguments for an INSERT, UPDATE or DELETE, which runs in the time zone p.zone. At UTC+2, it
// sends 10:00 UTC as 12:00 if the column interprets times in the session's zone.
func (p *plan) appendWritten(args, row []any) []any {
	start := len(args)
	args = p.appendArguments(args, row)
	if p.zone.offset == 0 {
		return args
	}

	rowArgs := args[start:]
	for i := range row {
		if at, ok := row[i].(time.Time); ok && p.codecs[i].isZoned {
			rowArgs[i] = p.server.encodeArgument(at.Add(p.zone.offset))
		}
	}
	return args
}

// flattenArguments returns the arguments for all keys, one after the other.
func (p *plan) flattenArguments(keys [][]any) []any {
	args := make([]any, 0, len(keys)*len(keys[0])+1) // the caller may append a version
	for _, key := range keys {
		args = p.appendArguments(args, key)
	}
	return args
}

// valuesSQL returns a VALUES list for the given number of rows, with a parameter for each of insertedNames.
func (p *plan) valuesSQL(rows int) string {
	row := "(" + repeated("?", len(p.insertedNames())) + ")"
	return "VALUES " + repeated(row, rows)
}

// fromPKPrefixes returns clauses such as "FROM t WHERE user_id IN (?, ?)", for two PK prefixes of one column each.
func (p *plan) fromPKPrefixes(pkPrefixWidth, pkPrefixCount int, excludesVersion bool) string {
	condition := p.pkPrefixesCondition(pkPrefixWidth, pkPrefixCount) + p.exceptVersion(excludesVersion, "?")
	return "FROM " + p.quotedName + " WHERE " + condition
}

// pkPrefixesCondition returns a condition that matches pkPrefixCount PK prefixes. It avoids (a, b) IN (...), for which
// these databases don't use the index.
func (p *plan) pkPrefixesCondition(pkPrefixWidth, pkPrefixCount int) string {
	if pkPrefixWidth == 1 {
		return p.quotedColumns[0] + " IN (" + repeated("?", pkPrefixCount) + ")"
	}
	return "(" + anyKeyCondition(p.keyColumns(pkPrefixWidth), pkPrefixCount) + ")"
}

// anyKeyCondition returns "(a = ? AND b = ?) OR ..." with n alternatives.
func anyKeyCondition(columns []string, n int) string {
	match := "(" + strings.Join(columns, " = ? AND ") + " = ?)"
	return strings.Repeat(match+" OR ", n-1) + match
}

// A groupedStatement is a statement that takes a variable number of items, which are rows or PK prefixes. If they don't
// all fit, it runs once for each group of them.
type groupedStatement struct {
	text       func(items int) string       // returns the SQL for a group of this size
	appendItem func(args, item []any) []any // appends one item's arguments
	finalArgs  []any                        // the arguments that follow those of the items
	maxItems   int                          // per group
	maxBytes   int                          // per group

	prepared *sql.Stmt // the statement for maxItems items, once execFullGroup has prepared it
}

// execAll runs the statement for all items, and returns the number of affected rows.
func (s *groupedStatement) execAll(ctx context.Context, tx *sql.Tx, items [][]any) (int64, error) {
	if len(items) == 0 {
		return 0, nil
	}
	defer s.closePrepared()

	// All groups share one buffer for their arguments.
	argsPerItem := len(items[0]) + 1 // appendItem may add a version
	largestGroup := min(len(items), s.maxItems)
	args := make([]any, 0, largestGroup*argsPerItem+len(s.finalArgs))

	hasSeveralFullGroups := len(items) >= 2*s.maxItems
	return sumGroups(items, s.maxItems, s.maxBytes, func(group [][]any) (sql.Result, error) {
		args = s.appendGroup(args[:0], group)
		if hasSeveralFullGroups && len(group) == s.maxItems {
			return s.execFullGroup(ctx, tx, args)
		}
		return s.execOnce(ctx, tx, group, args)
	})
}

// appendGroup appends all arguments of the statement for one group.
func (s *groupedStatement) appendGroup(args []any, group [][]any) []any {
	for _, item := range group {
		args = s.appendItem(args, item)
	}
	return append(args, s.finalArgs...)
}

// execFullGroup runs the prepared statement that all full groups share. That is a third faster, even though each
// transaction prepares it again. Preparing it on the *sql.DB instead would need a second connection.
func (s *groupedStatement) execFullGroup(ctx context.Context, tx *sql.Tx, args []any) (sql.Result, error) {
	if s.prepared == nil {
		prepared, err := tx.PrepareContext(ctx, s.text(s.maxItems))
		if err != nil {
			return nil, err
		}
		s.prepared = prepared
	}
	return s.prepared.ExecContext(ctx, args...)
}

// execOnce runs the statement for one group, without keeping it for others.
func (s *groupedStatement) execOnce(ctx context.Context, tx *sql.Tx, group [][]any, args []any) (sql.Result, error) {
	text := s.text(len(group))

	// A driver that interpolates an oversized item into the SQL could exceed the server's size limit.
	if len(group) == 1 && sizeOf(group[0]) > maxStatementBytes {
		return execPrepared(ctx, tx, text, args)
	}
	return tx.ExecContext(ctx, text, args...)
}

func (s *groupedStatement) closePrepared() {
	if s.prepared != nil {
		_ = s.prepared.Close() // the transaction's end closes it too
	}
}

// maxStatementBytes limits the total size of a statement's arguments. Servers accept 16 MiB by default, and escaping
// can double an argument that the driver interpolates. A single row may exceed this limit.
const maxStatementBytes = 4 << 20

// A capacity limits the size of one multi-row statement.
type capacity struct {
	arguments int
	bytes     int // as sizeOf counts them
}

// rows returns how many rows fit into a statement, given the arguments per row. The result is at least 1.
func (c capacity) rows(arguments int) int { return max(1, c.arguments/max(1, arguments)) }

// forEachGroup calls f with groups of the items, in order. A group has at most maxItems items and
// maxBytes bytes, or a single item that is larger.
func forEachGroup(items [][]any, maxItems, maxBytes int, f func(group [][]any) error) error {
	if len(items) == 0 {
		return nil
	}

	// MariaDB uses no index for a list with keys on both sides of 2^63. Items are sorted by key, so starting a new
	// group at the first such large key keeps the two sides apart.
	firstLarge := slices.IndexFunc(items, startsAboveBigint)

	start := 0
	groupBytes := 0
	for i, item := range items {
		group := items[start:i]
		itemBytes := sizeOf(item)
		fits := len(group) < maxItems && groupBytes+itemBytes <= maxBytes
		startsNewGroup := !fits || i == firstLarge
		if startsNewGroup && len(group) > 0 {
			if err := f(group); err != nil {
				return err
			}
			start = i
			groupBytes = 0
		}
		groupBytes += itemBytes
	}
	return f(items[start:])
}

// sumGroups splits items into groups like forEachGroup, calls exec for each, and returns the total number of affected
// rows.
func sumGroups(
	items [][]any, maxItems, maxBytes int, exec func(group [][]any) (sql.Result, error),
) (count int64, err error) {
	err = forEachGroup(items, maxItems, maxBytes, func(group [][]any) error {
		result, err := exec(group)
		if err != nil {
			return err
		}
		// If the driver can't count the rows, n is 0, and callers treat the write as unconfirmed.
		n, _ := result.RowsAffected()
		count += n
		return nil
	})
	return count, err
}

// ReadHalves reads the two halves of items separately, and joins the results.
func ReadHalves[T any](items [][]any, read func(half [][]any) ([]T, error)) ([]T, error) {
	first, err := read(items[:len(items)/2])
	if err != nil {
		return nil, err
	}
	second, err := read(items[len(items)/2:])
	return append(first, second...), err
}

// sizeOf estimates the size of the values on the wire, in bytes.
func sizeOf(values []any) int {
	const (
		headerBytes = 4
		scalarBytes = 8
	)
	n := 0
	for _, v := range values {
		switch v := v.(type) {
		case string:
			n += headerBytes + len(v)
		case []byte:
			n += headerBytes + len(v)
		case Unreadable:
			n += sizeOf([]any{v.raw})
		default:
			n += headerBytes + scalarBytes
		}
	}
	return n
}

// startsAboveBigint reports whether an item's first value is too large for a signed BIGINT.
func startsAboveBigint(item []any) bool { return len(item) > 0 && exceedsBigint(item[:1]) }

// exceedsBigint reports whether any of the values is too large for a signed BIGINT.
func exceedsBigint(values []any) bool {
	for _, v := range values {
		if n, ok := v.(uint64); ok && n > math.MaxInt64 {
			return true
		}
	}
	return false
}
