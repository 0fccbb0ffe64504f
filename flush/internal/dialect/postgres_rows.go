package dialect

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// insertSQL returns an INSERT that takes one array per column:
//
//	INSERT INTO t (id, name) SELECT unnest($1::bigint[]), unnest($2::text[])
//
// If the arrays were unnested in FROM, the server would materialize all rows before inserting the first.
func (s postgres) insertSQL(p *plan, _ int, existing onConflict) string {
	overriding := ""
	if p.setsIdentity {
		overriding = " OVERRIDING SYSTEM VALUE"
	}
	values := make([]string, len(p.columns))
	for i := range values {
		values[i] = s.codecOf(p, i).convert("unnest(" + s.parameter(p, i) + "[])")
	}
	if p.isVersioned {
		values = append(values, bigintParameter(len(values)+1))
	}
	if len(values) == 0 {
		return "INSERT INTO " + p.quotedName + " DEFAULT VALUES"
	}
	text := "INSERT INTO " + p.quotedName + " (" + list(p.insertedNames()) + ")" + overriding + "\nSELECT " + list(values)
	if existing == failOnConflict {
		return text
	}
	return text + "\n" + p.conflictSQL(existing, "EXCLUDED.")
}

func (s postgres) insertRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict) (count int64, err error) {
	return execArrays(ctx, tx, s.insertSQL(p, 0, existing), p.columns, rows, p.versionArgs(version))
}

// updateSQL returns an UPDATE that joins the table to one array per column:
//
//	UPDATE t SET name = lockkeeper_new.c1
//	FROM unnest($1::bigint[], $2::text[]) WITH ORDINALITY AS lockkeeper_new(c0, c1, n)
//	WHERE t.id = lockkeeper_new.c0
func (s postgres) updateSQL(p *plan, _ int) string {
	from, match := s.sentRows(p, len(p.columns))
	set := p.assignments(bigintParameter(len(p.columns)+1), func(i int) string {
		return s.mergeSQL(p, i, s.codecOf(p, i).convert("lockkeeper_new.c"+strconv.Itoa(i)))
	})
	return "UPDATE " + p.quotedName + " SET " + set + "\nFROM " + from + "\nWHERE " + match
}

func (s postgres) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	return execArrays(ctx, tx, s.updateSQL(p, 0), p.columns, rows, p.versionArgs(version))
}

// mergeSQL returns the expression that merges sent into column i. It casts money to numeric before computing with it.
func (s postgres) mergeSQL(p *plan, i int, sent string) string {
	stored := p.qualifiedColumn(i)
	merge := p.columns[i].Merge
	if s.codecOf(p, i).money && merge.Computes() {
		stored += "::numeric"
		sent += "::numeric"
	}
	return merge.SQL(stored, sent)
}

// deleteSQL returns a DELETE for the rows of several parents. A single-column parent is matched with = ANY instead of
// a join, for which the planner may scan the whole table if it has no statistics.
func (s postgres) deleteSQL(p *plan, width, _ int, excludesVersion bool) string {
	text := "DELETE FROM " + p.quotedName
	if width > 1 {
		text += " USING " + s.unnest(p, width)
	}
	return text + s.whereParents(p, width, excludesVersion)
}

func (s postgres) deleteRows(ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, excludedVersion int64) (count int64, err error) {
	width := len(parents[0])
	text := s.deleteSQL(p, width, 0, excludedVersion != noVersion)
	return execArrays(ctx, tx, text, p.columns[:width], parents, appendVersion(nil, excludedVersion))
}

// deletePolicyQuery returns the condition under which the row policies let this user delete a row, or no row if no
// policy applies (https://www.postgresql.org/docs/current/sql-createpolicy.html).
// It also returns no row if a DO INSTEAD rule replaces the DELETE (ev_type 4).
//
// A row must pass at least one permissive policy and every restrictive one. Role 0 stands for PUBLIC.
const deletePolicyQuery = `SELECT '(' || coalesce(string_agg(term, ' OR ') FILTER (WHERE polpermissive), 'false') || ') AND ' ||
  coalesce(string_agg(term, ' AND ') FILTER (WHERE NOT polpermissive), 'true')
FROM pg_policy, LATERAL (SELECT '(' || pg_get_expr(polqual, polrelid) || ')' AS term) AS t
WHERE polrelid = to_regclass($1::text) AND polcmd IN ('d', '*')
  AND EXISTS (SELECT FROM unnest(polroles) AS r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END)
HAVING row_security_active(to_regclass($1::text))
  AND NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = to_regclass($1::text) AND ev_type = '4' AND is_instead)`

// findUndeletable returns a row of the parents that a row policy kept from being deleted, or nil.
//
// A DELETE skips such rows silently, but so does a soft-delete trigger, so the row count proves nothing and the query
// evaluates the policies itself. age(xmin) > 0 excludes the rows that this transaction has modified, since those passed
// the policies and reached such a trigger.
func (s postgres) findUndeletable(ctx context.Context, q Queryer, p *plan, parents [][]any, excludedVersion int64) (row []any, err error) {
	var policy string
	err = query(ctx, q, scanInto(&policy), deletePolicyQuery, p.quotedName)
	if err != nil {
		return nil, err
	}
	if policy == "" {
		return nil, nil
	}
	width := len(parents[0])
	text := "SELECT " + list(s.selectedColumns(p, len(p.columns))) + " FROM " + p.quotedName +
		" WHERE (" + list(p.keyColumns(width)) + ") IN (SELECT * FROM " + s.unnest(p, width) + ") AND age(xmin) > 0 AND (" + policy + ") IS NOT TRUE" +
		p.exceptVersion(excludedVersion != noVersion, bigintParameter(width+1)) + " LIMIT 1"
	err = queryArrays(ctx, q, func(rows *sql.Rows) (err error) {
		row, err = p.scanRow(rows, len(p.columns))
		return err
	}, text, p.columns[:width], parents, appendVersion(nil, excludedVersion)...)
	return row, err
}

func (s postgres) readSQL(p *plan, width, _ int, excludesVersion bool) string {
	text := "SELECT " + list(s.selectedColumns(p, len(p.columns))) + " FROM " + p.quotedName
	if width > 1 {
		text += ", " + s.unnest(p, width)
	}
	return text + s.whereParents(p, width, excludesVersion)
}

func (s postgres) readRows(ctx context.Context, q Queryer, p *plan, parents [][]any, excludedVersion int64, scan func(*sql.Rows) error) error {
	width := len(parents[0])
	text := s.readSQL(p, width, 0, excludedVersion != noVersion)
	return forEachGroup(parents, len(parents), maxArrayBytes, func(parents [][]any) error {
		return queryArrays(ctx, q, scan, text, p.columns[:width], parents, appendVersion(nil, excludedVersion)...)
	})
}

// listParents reads up to limit distinct parents that sort after the given one. It uses GROUP BY, because with
// DISTINCT a key that is selected as text would also have to be sorted as text.
func (s postgres) listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error) error {
	var values []string
	var args []any
	for i, v := range after {
		b, err := appendBare(nil, p.columns[i].Type.Kind, value.ToWallClock(v, p.columns[i].StoredIn))
		if err != nil {
			return err
		}
		values = append(values, s.codecOf(p, i).convert(s.parameter(p, i)))
		args = append(args, string(b))
	}
	key := p.quotedName + "." + strings.Join(p.keyColumns(p.table.ParentWidth), ", "+p.quotedName+".")
	text := "SELECT " + list(s.selectedColumns(p, p.table.ParentWidth)) + " FROM " + p.quotedName + p.whereKeyed()
	if len(after) > 0 {
		text += " AND (" + key + ") > (" + list(values) + ")"
	}
	text += " GROUP BY " + key + " ORDER BY " + key + " LIMIT " + bigintParameter(len(after)+1)
	return query(ctx, q, scan, text, append(args, limit)...)
}

// lookupLimits allows any number of keys, because they are sent as one array per column.
func (postgres) lookupLimits(*plan, rowLock) (keys, bytes int) {
	return math.MaxInt, maxStatementBytes / 2
}

// lookUpSQL selects the zero-based index of each key that has a row, followed by the row's non-key columns. It locks
// with FOR NO KEY UPDATE, like an UPDATE, so that others can still insert rows that reference a locked one.
func (s postgres) lookUpSQL(p *plan, _ int, lock rowLock) string {
	keyWidth := len(p.table.Key)
	from, match := s.sentRows(p, keyWidth)
	text := "SELECT " + list(append([]string{"lockkeeper_new.n - 1"}, s.selectedColumns(p, len(p.columns))[keyWidth:]...)) +
		" FROM " + from + " JOIN " + p.quotedName + " ON " + match
	switch lock {
	case updateLock:
		text += " ORDER BY lockkeeper_new.n FOR NO KEY UPDATE"
	case skipLockedRows:
		text += " FOR NO KEY UPDATE SKIP LOCKED"
	}
	return text
}

func (s postgres) lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, scan func(*sql.Rows) error) error {
	return queryArrays(ctx, q, scan, s.lookUpSQL(p, 0, lock), p.table.Key, keys)
}

// listKeys starts with an empty SELECT of the column, which gives the list the column's collation.
func (s postgres) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	values := lists.Map(rows, func(row []any) []any { return row[i : i+1] })
	args, err := encodeArrays(p.columns[i:i+1], values)
	if err != nil {
		return keyList{}, err
	}
	text := "SELECT 0 AS n, " + p.quotedColumns[i] + " AS k FROM " + p.quotedName + " WHERE false" +
		" UNION ALL SELECT n - 1, " + s.codecOf(p, i).convert("v") +
		" FROM unnest($1::" + s.sentType(p, i) + "[]) WITH ORDINALITY AS u(v, n)"
	return keyList{query: text, args: args, partitionBy: "k"}, nil
}

// compareValues reports, for each row of want, whether the stored row with its key has the same value in column i.
// The codec's equalSQL relies on the aliases that this query defines: t for the table and u.want for the value.
func (s postgres) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	keyWidth := len(p.table.Key)
	columns := append(slices.Clone(p.table.Key), p.columns[i])
	rows := lists.Map(want, func(row []any) []any { return append(slices.Clone(row[:keyWidth]), row[i]) })
	args, err := encodeArrays(columns, rows)
	if err != nil {
		return nil, err
	}
	names := ""
	terms := make([]string, keyWidth)
	for k := range terms {
		name := "k" + strconv.Itoa(k)
		names += name + ", "
		terms[k] = "t." + p.quotedColumns[k] + " = " + s.codecOf(p, k).dropZone("u."+name)
	}
	arrays := append(s.arrayParameters(p, keyWidth), "$"+strconv.Itoa(keyWidth+1)+"::"+s.sentType(p, i)+"[]")
	text := "SELECT coalesce(" + p.codecs[i].equalSQL + ", false)" +
		" FROM unnest(" + list(arrays) + ") WITH ORDINALITY AS u(" + names + "want, n)" +
		" LEFT JOIN " + p.quotedName + " AS t ON " + strings.Join(terms, " AND ") +
		" ORDER BY u.n"
	return queryColumn[bool](ctx, q, text, args...)
}

// whereParents returns the WHERE clause that matches the parents, which are passed as the first width arrays. If
// width is more than 1, the statement must also include the FROM item from unnest.
func (s postgres) whereParents(p *plan, width int, excludesVersion bool) string {
	terms := make([]string, width)
	for i := range terms {
		terms[i] = p.qualifiedColumn(i) + " = u." + p.quotedColumns[i]
	}
	if width == 1 {
		terms[0] = p.qualifiedColumn(0) + " = ANY (" + s.arrayParameters(p, 1)[0] + ")"
	}
	return " WHERE " + strings.Join(terms, " AND ") + p.exceptVersion(excludesVersion, bigintParameter(width+1))
}

// sentRows returns a FROM item that unnests the first width arrays as lockkeeper_new(c0, c1, ..., n), where n is
// the row number, and the condition that joins it to the table.
func (s postgres) sentRows(p *plan, width int) (from, match string) {
	arrays := s.arrayParameters(p, len(p.table.Key))
	var names, terms []string
	for i := range width {
		names = append(names, "c"+strconv.Itoa(i))
		if p.isKeyColumn(i) {
			terms = append(terms, p.qualifiedColumn(i)+" = "+s.codecOf(p, i).dropZone("lockkeeper_new."+names[i]))
		} else {
			arrays = append(arrays, s.parameter(p, i)+"[]")
		}
	}
	if p.isUnique {
		// The key has an index, but the planner would scan the whole table if it saw many keys. A subquery hides the
		// array's length from it.
		for i := range arrays {
			arrays[i] = "(SELECT " + arrays[i] + ")"
		}
	}
	return "unnest(" + list(arrays) + ") WITH ORDINALITY AS lockkeeper_new(" + list(names) + ", n)", strings.Join(terms, " AND ")
}

// unnest returns a FROM item for the first width arrays, such as unnest($1::bigint[], $2::text[]) AS u(id, name).
func (s postgres) unnest(p *plan, width int) string {
	return "unnest(" + list(s.arrayParameters(p, width)) + ") AS u(" + list(p.quotedColumns[:width]) + ")"
}

// arrayParameters returns the array parameters for the first width columns. A key that is invalid for its column
// becomes NULL and matches nothing, instead of failing the whole statement.
func (s postgres) arrayParameters(p *plan, width int) []string {
	params := make([]string, width)
	for i := range params {
		params[i] = s.parameter(p, i) + "[]"
		switch codec := s.codecOf(p, i); {
		case codec.validKeySQL != "":
			params[i] = "ARRAY(SELECT CASE WHEN " + codec.validKeySQL + " THEN v::" + codec.cast + " END FROM unnest(" + params[i] + ") WITH ORDINALITY AS a(v, n) ORDER BY n)"
		case codec.cast != "":
			params[i] += "::" + codec.cast + "[]"
		}
	}
	return params
}

// parameter returns the typed placeholder for column i, such as $1::bigint.
func (s postgres) parameter(p *plan, i int) string {
	return "$" + strconv.Itoa(i+1) + "::" + s.sentType(p, i)
}

// bigintParameter returns parameter number n, counted from 1, as a bigint.
func bigintParameter(n int) string { return "$" + strconv.Itoa(n) + "::bigint" }

// selectedColumns returns the expressions that read the first width columns.
func (s postgres) selectedColumns(p *plan, width int) []string {
	columns := make([]string, width)
	for i := range columns {
		columns[i] = p.qualifiedColumn(i)
		if s.codecOf(p, i).money {
			columns[i] += "::numeric"
		}
		if s.codecOf(p, i).readAsText {
			columns[i] += "::text"
		}
	}
	return columns
}

func (postgres) readPositionCapacity(context.Context, Queryer) (capacity, error) {
	return capacity{arguments: math.MaxInt, bytes: maxArrayBytes}, nil
}

// updatePositions passes the positions as jsonb objects, whose keys the server binary-searches. A join with arrays
// would be quadratic until the table has statistics.
func (postgres) updatePositions(moves [][]any) (text string, args []any) {
	text = `UPDATE lockkeeper_taken SET position = ?::jsonb ->> slot::text
WHERE job = ? AND slot = ANY ((SELECT ?::integer[])::integer[]) AND position = ?::jsonb ->> slot::text`
	return text, []any{positionsBySlot(moves, moveTo), moves[0][moveJob], "{" + slotList(moves) + "}", positionsBySlot(moves, moveFrom)}
}

func (postgres) insertPositions(moves [][]any) (text string, args []any) {
	text = "INTO lockkeeper_taken (job, slot, position) SELECT ?::bytea, key::integer, value FROM json_each_text(?::json)"
	return text, []any{moves[0][moveJob], positionsBySlot(moves, moveTo)}
}

// positionsBySlot returns a JSON object that maps each slot to a position. field is moveFrom or moveTo.
func positionsBySlot(moves [][]any, field int) string {
	var b []byte
	for _, m := range moves {
		b = strconv.AppendInt(append(b, `,"`...), m[moveSlot].(int64), 10)
		b = appendQuoted(append(b, `":`...), m[field].(string))
	}
	return "{" + string(b[1:]) + "}" // b starts with a comma
}
