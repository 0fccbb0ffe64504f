package dialect

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// buildLoop returns a DO block that runs the statements for many rows, if PL/pgSQL can do that. Each parameter
// becomes a variable of the same type. A block takes no arguments, so it reads them from settings of the transaction.
// It changes the time zone and restores the settings as runRows does.
//
// The core of the block looks like this:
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
		if !canLoop || stmt.Has("LOOP") { // PL/pgSQL would take that word for the end of a FOR loop's query
			return "", false, nil
		}
		body.WriteString("DECLARE ")
		for n, param := range stmt.Params {
			fmt.Fprintf(&body, "lockkeeper_%d %s := lockkeeper_row.v%d; ", n+1, types[n], param)
		}
		text := renderWithCasts(stmt, "lockkeeper_", r.casts[i], 0)
		if returnsRows(stmt) { // PL/pgSQL rejects a result without a destination, so an empty loop discards it
			text = "FOR lockkeeper_result IN " + text + " LOOP END LOOP"
		}
		body.WriteString("BEGIN " + text + "; END;\n")
	}
	return r.wrapInLoop(body.String()), true, nil
}

// wrapInLoop returns a DO block that runs body once for each row.
func (r *postgresRun) wrapInLoop(body string) string {
	columns := make([]string, len(r.params))
	for i := range columns {
		columns[i] = fmt.Sprintf("unnest(current_setting('lockkeeper.v%d')::text[]) AS v%[1]d", i)
	}
	quote := "$loop$"
	if strings.Contains(body, quote) {
		quote = "$loop" + rand.Text() + "$"
	}
	zone := ""
	if !r.staysInUTC() {
		zone = postgresFacts.localZoneSQL + ";\n"
	}
	// use_column resolves a name that is both a column and a variable to the column, as in plain SQL. The final PERFORM,
	// which is PL/pgSQL's SELECT without a result, restores the transaction's settings.
	block := "\n#variable_conflict use_column\n" +
		"DECLARE lockkeeper_row record; lockkeeper_result record;\n" +
		"BEGIN " + zone +
		"FOR lockkeeper_row IN SELECT " + list(columns) + " LOOP\n" +
		body +
		"END LOOP;\n" +
		"PERFORM" + strings.TrimPrefix(postgresSettings, "SELECT") + "; END "
	return "DO " + quote + block + quote
}

func returnsRows(stmt *usersql.Statement) bool {
	if stmt.At(stmt.Verb).Is("SELECT") {
		return true
	}
	return slices.ContainsFunc(stmt.Tokens, func(t usersql.Token) bool { return t.Depth == 0 && t.Is("RETURNING") })
}

// readParameterTypes returns the parameter types of prepared statement i. canLoop is false if the user can't use
// PL/pgSQL, or if the statement calls a procedure with output parameters.
func (r *postgresRun) readParameterTypes(ctx context.Context, i int) (types []string, canLoop bool, err error) {
	stmt := r.parsed[i]
	procedure := ""
	if stmt.At(stmt.Verb).Is("CALL") {
		procedure = stmt.QualifiedName(stmt.Verb + 1).Name
	}
	// The query returns one row per parameter, or no rows if a loop is impossible. A procedure's return type is void
	// unless it has output parameters.
	names, err := queryColumn[sql.NullString](ctx, r.tx, `SELECT format_type(p.type, -1) FROM pg_prepared_statements LEFT JOIN unnest(parameter_types) WITH ORDINALITY AS p(type, n) ON true
WHERE statement = $1::text AND EXISTS (SELECT FROM pg_language WHERE lanname = 'plpgsql' AND has_language_privilege(oid, 'USAGE'))
  AND NOT EXISTS (SELECT FROM pg_proc WHERE proname IN ($2::text::name, lower($2::text)::name) AND prorettype <> 'void'::regtype)
ORDER BY p.n`, r.sent[i], procedure)
	if err != nil {
		return nil, false, err
	}
	types = lists.Map(names, func(name sql.NullString) string { return name.String })
	expectedRows := max(1, len(stmt.Params)) // without parameters, the LEFT JOIN still returns a row
	return types, len(types) == expectedRows, nil
}

func (r *postgresRun) runLoops(ctx context.Context, loop string, rows [][]any) error {
	return forEachGroup(rows, len(rows), maxArrayBytes, func(rows [][]any) error { return r.runLoop(ctx, loop, rows) })
}

// runLoop stores the values of each parameter as an array in the settings lockkeeper.v0, lockkeeper.v1 and so on, and
// then runs the DO block that reads them.
func (r *postgresRun) runLoop(ctx context.Context, loop string, rows [][]any) error {
	settings := make([]string, len(r.params))
	args := make([]any, len(r.params))
	var array []byte
	for i := range r.params {
		used := slices.ContainsFunc(r.parsed, func(stmt *usersql.Statement) bool { return slices.Contains(stmt.Params, i) })
		array = array[:0]
		for _, row := range rows {
			if text, ok := r.encode(row[i]).(string); ok && used {
				array = appendQuoted(append(array, ','), text)
			} else {
				array = append(array, ",NULL"...)
			}
		}
		// set_config returns the new value. IS NULL keeps the server from sending the whole array back.
		settings[i] = fmt.Sprintf("set_config('lockkeeper.v%d', $%d::text, true) IS NULL", i, i+1)
		args[i] = "{" + string(array[1:]) + "}" // array starts with a comma
	}
	if _, err := r.tx.ExecContext(ctx, "SELECT "+list(settings), args...); err != nil {
		return err
	}
	_, err := r.tx.ExecContext(ctx, loop)
	return err
}
