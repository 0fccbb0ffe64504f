package dialect

import (
	"context"
	"database/sql"
	"math"
	"strconv"
)

// This file builds and runs PostgreSQL's write statements. See unchanged_rows.go for how the writer first skips the
// rows that already have their values.

// PostgreSQL statements take one array per column, so their text doesn't depend on the number of rows or PK prefixes.
// anyRowCount is passed where the server interface asks for that number.
const anyRowCount = 0

// insertSQL returns an INSERT that takes one array per column:
//
//	INSERT INTO t (id, name) SELECT unnest($1::bigint[]), unnest($2::text[])
//
// If the arrays were unnested in FROM, the server would materialize all rows before inserting the first.
func (s postgres) insertSQL(p *plan, _ int, existing onConflict) string {
	values := make([]string, len(p.columns))
	for i := range values {
		sent := "unnest(" + s.parameter(p, i) + "[])"
		values[i] = s.codecOf(p, i).convert(sent)
	}
	if p.isVersioned {
		values = append(values, bigintParameterAfter(len(p.columns)))
	}
	if len(values) == 0 {
		return "INSERT INTO " + p.quotedName + " DEFAULT VALUES"
	}

	text := "INSERT INTO " + p.quotedName + " (" + commaList(p.insertedNames()) + ")"
	if p.setsIdentity {
		text += " OVERRIDING SYSTEM VALUE"
	}
	text += "\nSELECT " + commaList(values)
	if existing != failOnConflict {
		text += "\n" + p.conflictSQL(existing, "EXCLUDED.")
	}
	return text
}

func (s postgres) insertRows(
	ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict,
) (count int64, err error) {
	text := s.insertSQL(p, anyRowCount, existing)
	return execArrays(ctx, tx, text, p.columns, rows, p.versionArgs(version))
}

// updateSQL returns an UPDATE that joins the table to one array per column:
//
//	UPDATE t SET name = lockkeeper_new.c1
//	FROM unnest($1::bigint[], $2::text[]) WITH ORDINALITY AS lockkeeper_new(c0, c1, n)
//	WHERE t.id = lockkeeper_new.c0
func (s postgres) updateSQL(p *plan, _ int) string {
	version := bigintParameterAfter(len(p.columns))
	newValue := func(i int) string {
		sent := s.codecOf(p, i).convert("lockkeeper_new." + s.sentColumnName(i))
		return s.mergeSQL(p, i, sent)
	}

	return "UPDATE " + p.quotedName + " SET " + p.assignments(version, newValue) +
		"\nFROM " + s.sentRows(p, len(p.columns)) +
		"\nWHERE " + s.matchSentKeys(p)
}

func (s postgres) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	text := s.updateSQL(p, anyRowCount)
	return execArrays(ctx, tx, text, p.columns, rows, p.versionArgs(version))
}

// mergeSQL returns the expression that merges sent into column i. It casts money to numeric before computing with it.
func (s postgres) mergeSQL(p *plan, i int, sent string) string {
	stored := p.qualifiedColumn(i)
	merge := p.columns[i].Merge
	if s.codecOf(p, i).isMoney && merge.Computes() {
		stored += "::numeric"
		sent += "::numeric"
	}
	return merge.SQL(stored, sent)
}

// deleteSQL returns a DELETE for the rows of several PK prefixes. A single-column PK prefix is matched with = ANY
// instead of a join, for which the planner may scan the whole table if it has no statistics.
func (s postgres) deleteSQL(p *plan, width, _ int, excludesVersion bool) string {
	text := "DELETE FROM " + p.quotedName
	if width > 1 {
		text += " USING " + s.sentPKPrefixes(p, width)
	}
	return text + s.wherePKPrefixes(p, width, excludesVersion)
}

// deleteRows deletes the rows of the PK prefixes, except those that have excludedVersion. With noVersion, it deletes
// all of their rows.
func (s postgres) deleteRows(
	ctx context.Context, tx *sql.Tx, p *plan, pkPrefixes [][]any, excludedVersion int64,
) (count int64, err error) {
	width := len(pkPrefixes[0])
	text := s.deleteSQL(p, width, anyRowCount, excludedVersion != noVersion)
	return execArrays(ctx, tx, text, p.columns[:width], pkPrefixes, appendVersion(nil, excludedVersion))
}

// deletePolicyQuery returns the condition under which the row policies let this user delete a row, or no row if no
// policy applies (https://www.postgresql.org/docs/current/sql-createpolicy.html).
// It also returns no row if a DO INSTEAD rule replaces the DELETE (ev_type 4).
//
// A row must pass at least one permissive policy and every restrictive one. A policy applies if its command
// is DELETE ('d') or ALL ('*'), and it names one of the user's roles or PUBLIC (role 0).
const deletePolicyQuery = `SELECT '(' || coalesce(string_agg(term, ' OR ') FILTER (WHERE polpermissive), 'false') || ') AND ' ||
  coalesce(string_agg(term, ' AND ') FILTER (WHERE NOT polpermissive), 'true')
FROM pg_policy, LATERAL (SELECT '(' || pg_get_expr(polqual, polrelid) || ')' AS term) AS t
WHERE polrelid = to_regclass($1::text) AND polcmd IN ('d', '*')
  AND EXISTS (SELECT FROM unnest(polroles) AS r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END)
HAVING row_security_active(to_regclass($1::text))
  AND NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = to_regclass($1::text) AND ev_type = '4' AND is_instead)`

// findUndeletable returns a row of the PK prefixes that a row policy kept from being deleted, or nil.
//
// A DELETE skips such rows silently, but so does a soft-delete trigger, so the row count proves nothing. Instead,
// this reads the policies and searches for a row that fails them.
func (s postgres) findUndeletable(
	ctx context.Context, q Queryer, p *plan, pkPrefixes [][]any, excludedVersion int64,
) ([]any, error) {
	var policy string
	if err := query(ctx, q, scanInto(&policy), deletePolicyQuery, p.quotedName); err != nil {
		return nil, err
	}
	if policy == "" {
		return nil, nil
	}

	width := len(pkPrefixes[0])
	text := s.undeletableSQL(p, width, policy, excludedVersion)
	versionArgs := appendVersion(nil, excludedVersion)

	var row []any
	scan := func(rows *sql.Rows) (err error) {
		row, err = p.scanRow(rows, len(p.columns))
		return err
	}
	err := queryArrays(ctx, q, scan, text, p.columns[:width], pkPrefixes, versionArgs...)
	return row, err
}

// undeletableSQL selects one row of the PK prefixes that fails the condition in policy.
func (s postgres) undeletableSQL(p *plan, width int, policy string, excludedVersion int64) string {
	// A row that this transaction has modified did pass the policies, and then reached a soft-delete trigger.
	const notModifiedByThisTransaction = "age(xmin) > 0"

	columns := s.selectedColumns(p, len(p.columns))
	return "SELECT " + commaList(columns) + " FROM " + p.quotedName +
		" WHERE (" + commaList(p.keyColumns(width)) + ") IN (SELECT * FROM " + s.sentPKPrefixes(p, width) + ")" +
		" AND " + notModifiedByThisTransaction +
		" AND (" + policy + ") IS NOT TRUE" +
		p.exceptVersion(excludedVersion != noVersion, bigintParameterAfter(width)) +
		" LIMIT 1"
}

func (postgres) readPositionCapacity(context.Context, Queryer) (capacity, error) {
	return capacity{arguments: math.MaxInt, bytes: maxArrayBytes}, nil
}

// updatePositions returns a compare-and-set UPDATE of one job's checkpoints. To move slot 3 from "a" to "b" and slot 9
// from "x" to "y", the arguments are:
//
//	{"3":"b","9":"y"}, job, {3,9}, {"3":"a","9":"x"}
//
// The server binary-searches the keys of a jsonb. A join with arrays would be quadratic until the table has statistics.
func (postgres) updatePositions(moves [][]any) (text string, args []any) {
	text = `UPDATE lockkeeper_taken SET position = ?::jsonb ->> slot::text
WHERE job = ? AND slot = ANY ((SELECT ?::integer[])::integer[]) AND position = ?::jsonb ->> slot::text`

	newPositions := positionsBySlot(moves, moveTo)
	job := moves[0][moveJob]
	slots := "{" + slotList(moves) + "}"
	oldPositions := positionsBySlot(moves, moveFrom)
	return text, []any{newPositions, job, slots, oldPositions}
}

// insertPositions returns a statement that inserts a row for each slot. The caller adds the INSERT keyword.
func (postgres) insertPositions(moves [][]any) (text string, args []any) {
	text = "INTO lockkeeper_taken (job, slot, position) " +
		"SELECT ?::bytea, key::integer, value FROM json_each_text(?::json)"
	return text, []any{moves[0][moveJob], positionsBySlot(moves, moveTo)}
}

// positionsBySlot returns a JSON object that maps each slot to a position. field is moveFrom or moveTo.
func positionsBySlot(moves [][]any, field int) string {
	object := []byte{'{'}
	for n, move := range moves {
		if n > 0 {
			object = append(object, ',')
		}
		object = append(object, '"')
		object = strconv.AppendInt(object, move[moveSlot].(int64), 10)
		object = append(object, `":`...)
		object = appendQuoted(object, move[field].(string))
	}
	return string(object) + "}"
}
