package dialect

import (
	"context"
	"database/sql"
	"strconv"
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
