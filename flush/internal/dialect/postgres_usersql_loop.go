package dialect

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// buildLoop returns a DO block that runs the statements for many rows in one round trip. ok is false if PL/pgSQL
// can't run them.
//
// A DO block takes no arguments, so storeArrays passes the values in transaction-local settings. With lockkeeper.v0
// set to {"7","8"}, this loop runs "DELETE FROM t WHERE id = :id" for the IDs 7 and 8:
//
//	FOR lockkeeper_row IN SELECT unnest(current_setting('lockkeeper.v0')::text[]) AS v0 LOOP
//	  DECLARE lockkeeper_1 bigint := lockkeeper_row.v0;
//	  BEGIN DELETE FROM t WHERE id = (lockkeeper_1::bigint); END;
//	END LOOP;
func (r *postgresRun) buildLoop(ctx context.Context) (loop string, ok bool, err error) {
	var body strings.Builder
	for i, stmt := range r.parsed {
		types, canLoop, err := r.readParameterTypes(ctx, i)
		if err != nil {
			return "", false, err
		}
		if !canLoop {
			return "", false, nil
		}
		// PL/pgSQL would take the word LOOP for the end of a FOR loop's query.
		if stmt.Has("LOOP") {
			return "", false, nil
		}

		body.WriteString(r.statementBlock(i, types))
	}
	return r.wrapInLoop(body.String()), true, nil
}

// statementBlock returns a block that declares a variable for each parameter of statement i, and runs the statement.
func (r *postgresRun) statementBlock(i int, types []string) string {
	stmt := r.parsed[i]
	var variables strings.Builder
	for n, param := range stmt.Params {
		fmt.Fprintf(&variables, "lockkeeper_%d %s := lockkeeper_row.v%d; ", n+1, types[n], param)
	}

	text := renderWithCasts(stmt, "lockkeeper_", r.casts[i])
	if returnsRows(stmt) {
		// PL/pgSQL rejects a result without a destination, so an empty loop discards it.
		text = "FOR lockkeeper_result IN " + text + " LOOP END LOOP"
	}
	return "DECLARE " + variables.String() + "BEGIN " + text + "; END;\n"
}

// wrapInLoop returns a DO block that runs body once for each row. Like runRows, it normally switches to the
// database's time zone first, and restores the worker's settings afterward.
func (r *postgresRun) wrapInLoop(body string) string {
	columns := make([]string, len(r.params))
	for i := range columns {
		columns[i] = fmt.Sprintf("unnest(current_setting('lockkeeper.v%d')::text[]) AS v%[1]d", i)
	}

	setZone := ""
	if r.usesLocalZone() {
		setZone = postgresFacts.localZoneSQL + ";\n"
	}
	// PERFORM is PL/pgSQL's SELECT without a result.
	restoreSettings := "PERFORM" + strings.TrimPrefix(postgresSettings, "SELECT")

	// use_column resolves a name that is both a column and a variable to the column, as in plain SQL.
	block := "\n#variable_conflict use_column\n" +
		"DECLARE lockkeeper_row record; lockkeeper_result record;\n" +
		"BEGIN " + setZone +
		"FOR lockkeeper_row IN SELECT " + commaList(columns) + " LOOP\n" +
		body +
		"END LOOP;\n" +
		restoreSettings + "; END "

	// The block is a dollar-quoted string, whose delimiter must not occur in the user's statements.
	delimiter := "$loop$"
	if strings.Contains(body, delimiter) {
		delimiter = "$loop" + rand.Text() + "$"
	}
	return "DO " + delimiter + block + delimiter
}

// returnsRows reports whether a statement is a SELECT, or has a RETURNING clause outside of any parentheses.
func returnsRows(stmt *usersql.Statement) bool {
	if stmt.At(stmt.Verb).Is("SELECT") {
		return true
	}
	for _, token := range stmt.Tokens {
		if token.Depth == 0 && token.Is("RETURNING") {
			return true
		}
	}
	return false
}

// parameterTypesQuery describes the prepared statement $1. $2 is the procedure that it calls, or "". It returns:
//
//   - no rows if the user can't use PL/pgSQL, or the procedure has output parameters (its return type isn't void)
//   - one NULL if the statement has no parameters
//   - otherwise, the type of each parameter
const parameterTypesQuery = "SELECT format_type(p.type, -1) FROM pg_prepared_statements " +
	"LEFT JOIN unnest(parameter_types) WITH ORDINALITY AS p(type, n) ON true\n" +
	"WHERE statement = $1::text " +
	"AND EXISTS (SELECT FROM pg_language WHERE lanname = 'plpgsql' AND has_language_privilege(oid, 'USAGE'))\n" +
	"  AND NOT EXISTS (SELECT FROM pg_proc " +
	"WHERE proname IN ($2::text::name, lower($2::text)::name) AND prorettype <> 'void'::regtype)\n" +
	"ORDER BY p.n"

// readParameterTypes returns the parameter types of prepared statement i. canLoop is false if the user can't use
// PL/pgSQL, or if the statement calls a procedure with output parameters.
func (r *postgresRun) readParameterTypes(ctx context.Context, i int) (types []string, canLoop bool, err error) {
	stmt := r.parsed[i]
	procedure, _ := procedureCalledBy(stmt)
	names, err := queryColumn[sql.NullString](ctx, r.tx, parameterTypesQuery, r.sent[i], procedure)
	if err != nil {
		return nil, false, err
	}

	expectedRows := max(1, len(stmt.Params)) // a statement without parameters yields one NULL
	if len(names) != expectedRows {
		return nil, false, nil
	}
	for _, name := range names {
		types = append(types, name.String)
	}
	return types, true, nil
}

// runLoops splits rows into groups of at most maxArrayBytes, and runs the loop for each.
func (r *postgresRun) runLoops(ctx context.Context, loop string, rows [][]any) error {
	return forEachGroup(rows, len(rows), maxArrayBytes, func(group [][]any) error {
		if err := r.storeArrays(ctx, group); err != nil {
			return err
		}
		_, err := r.tx.ExecContext(ctx, loop)
		return err
	})
}

// storeArrays stores the values of each parameter as an array in the settings lockkeeper.v0, lockkeeper.v1 and so
// on, where the loop reads them.
func (r *postgresRun) storeArrays(ctx context.Context, rows [][]any) error {
	settings := make([]string, len(r.params))
	args := make([]any, len(r.params))
	var buf []byte
	for param := range r.params {
		// set_config returns the new value. IS NULL keeps the server from sending the whole array back.
		settings[param] = fmt.Sprintf("set_config('lockkeeper.v%d', $%d::text, true) IS NULL", param, param+1)

		buf = r.appendArray(buf[:0], rows, param)
		args[param] = string(buf)
	}

	_, err := r.tx.ExecContext(ctx, "SELECT "+commaList(settings), args...)
	return err
}

// appendArray appends the values of one parameter as an array literal, such as {"7",NULL}. If no statement uses the
// parameter, all elements are NULL.
func (r *postgresRun) appendArray(buf []byte, rows [][]any, param int) []byte {
	used := r.usesParameter(param)

	buf = append(buf, '{')
	for n, row := range rows {
		if n > 0 {
			buf = append(buf, ',')
		}
		text, hasText := r.encode(row[param]).(string)
		if hasText && used {
			buf = appendQuoted(buf, text)
		} else {
			buf = append(buf, "NULL"...)
		}
	}
	return append(buf, '}')
}

func (r *postgresRun) usesParameter(param int) bool {
	for _, stmt := range r.parsed {
		if slices.Contains(stmt.Params, param) {
			return true
		}
	}
	return false
}
