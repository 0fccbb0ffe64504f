package dialect

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (postgres) guessCode(err error) string {
	var state interface{ SQLState() string }
	if errors.As(err, &state) {
		return state.SQLState()
	}
	return ""
}

func (s postgres) lacksCharacter(err error) bool {
	return s.guessCode(err) == "22P05" // untranslatable_character
}

// classify uses the class of a SQLSTATE, and the whole SQLSTATE where that differs.
func (postgres) classify(err error, state string) Class {
	switch state {
	case "42501": // insufficient_privilege
		if deniesRow(err) {
			return BadRow
		}
	case "0A000": // feature_not_supported
		if errorField(err, "Routine") == "RevalidateCachedQuery" { // a column has a new type, and the driver prepares the query again
			return Transient
		}
	case "42P05", // duplicate_prepared_statement, behind a pooler
		"XX001", "XX002": // data_corrupted, index_corrupted
		return Transient
	case "23503", // foreign_key_violation
		"23001": // restrict_violation
		return BadReference
	case "54000": // program_limit_exceeded: a key that is too long for its index
		return BadRow
	case "55000": // object_not_in_prerequisite_state: such as a table without a replica identity
		return BadSchema
	}
	if len(state) != 5 {
		return Transient
	}
	switch state[:2] {
	case "22", "23", // data exception, integrity constraint violation
		"21",       // cardinality violation: rows of one batch that are equal for the database
		"27", "44", // triggered data change violation, WITH CHECK OPTION violation
		"P0": // an exception that a trigger raises
		return BadRow
	case "42", "28", "3D", "3F", // syntax or access rule, authorization, no such database, no such schema
		"0A", "2F", "38", "39", "54": // not supported, errors of functions, limits of the program
		return BadSchema
	case "08", "53", "57", "58", // connection, resources, operator intervention, system error
		"25", "26", "40", "55", "72", // state of the transaction or session, rollback, locks, snapshot too old
		"F0", "HV": // configuration file, another server
		return Transient
	}
	return Unclear // such as internal_error, with which hstore refuses a text, or a code that a trigger invents
}

// deniesRow tells the refusal of one row, by a policy or a trigger, from a missing right. Both have the same
// code, and the message may be in any language. But pgx and lib/pq also name the server's routine.
func deniesRow(err error) bool {
	routine := errorField(err, "Routine")
	return routine == "ExecWithCheckOptions" || routine == "exec_stmt_raise" || hasMark(err, "violates row-level security")
}

// errorField returns a field of an error of pgx or lib/pq, or "".
func errorField(err error, name string) string {
	for ; err != nil; err = errors.Unwrap(err) {
		if v := reflect.Indirect(reflect.ValueOf(err)); v.Kind() == reflect.Struct && v.FieldByName(name).IsValid() {
			return fmt.Sprint(v.FieldByName(name))
		}
	}
	return ""
}

func (postgres) findCause(_ context.Context, _ Queryer, err error, code string) string {
	if hasMark(err, "unsupported startup parameter") {
		return "a pooler between refuses the settings of a session: add ?pooler=true to the URL, and restart the worker"
	}
	switch code {
	case "25006": // read_only_sql_transaction
		return readOnlyCause
	case "26000", "42P05": // invalid_sql_statement_name, duplicate_prepared_statement
		return "a pooler between changes the session with each transaction, and prepared statements stay behind: add ?pooler=true to the URL, " +
			"or in your own program with pgx, ?default_query_exec_mode=exec"
	}
	return ""
}

func (postgres) explainRefusal(_ context.Context, _ Queryer, p *plan, rows [][]any, _ error, code string) (column, why string) {
	if code != "22003" { // numeric_value_out_of_range, which does not name the column
		return "", ""
	}
	return explainSum(p, rows, nil)
}

// findRefused has the server convert the values without the table, because the code of the error is not enough: for a
// bad value, some types return that of a broken statement or of a server error.
func (s postgres) findRefused(ctx context.Context, db *DB, q Queryer, t *Table, rows [][]any, code func(error) string) (column, why string) {
	p, err := db.renewPlan(ctx, q, t)
	if err != nil {
		return "", "" // report the database's error for the rows instead
	}
	for i, c := range p.columns {
		has := p.fits[i].column
		if has == nil || c.Merge.Accumulates() { // only the sum has to fit
			continue
		}
		convert := func(values [][]any) error {
			return db.WithSettings(ctx, q, func(q Queryer) error { return s.convertValues(ctx, q, p, i, values) })
		}
		refuses := func(values [][]any) bool {
			err := convert(values)
			return err != nil && db.Classify(err, code) != Transient && convert(nil) == nil
		}
		var values [][]any
		for _, row := range rows {
			if i < len(row) && row[i] != nil && !isAbsent(row[i]) {
				values = append(values, row[i:i+1])
			}
		}
		if len(values) == 0 || !refuses(values) {
			continue
		}
		for len(values) > 1 {
			half := len(values) / 2
			if refuses(values[:half]) {
				values = values[:half]
			} else {
				values = values[half:]
			}
		}
		if s.lacksCharacter(convert(values)) {
			return c.Name, value.Show(values[0][0]) + " has a character that the encoding of the database lacks: correct it, or use a database in UTF8"
		}
		return c.Name, fmt.Sprintf("the type %s does not take %s: %s", has.typ, value.Show(values[0][0]), s.hintValues(ctx, q, has.native.(postgresType)))
	}
	return "", ""
}

// convertValues has the server convert values of the i-th column to the column's type.
func (s postgres) convertValues(ctx context.Context, q Queryer, p *plan, i int, values [][]any) error {
	text := "SELECT count(" + s.fitOf(p, i).convert("u.v") + "::" + p.fits[i].column.typ + ") FROM unnest($1::" + s.sentType(p, i) + "[]) AS u(v)"
	return queryArrays(ctx, q, ignoreRow, text, p.columns[i:i+1], values)
}

// hintValues says which values the column accepts.
func (postgres) hintValues(ctx context.Context, q Queryer, c postgresType) string {
	const maxLabels = 20
	labels, _ := queryColumn[string](ctx, q, // without an answer the hint is shorter
		`SELECT enumlabel::text FROM pg_enum WHERE enumtypid = to_regtype($1::text) ORDER BY enumsortorder`, strings.TrimSuffix(c.base, "[]"))
	labels = lists.Map(labels, func(label string) string { return value.Show(label) })
	if len(labels) > maxLabels {
		labels = append(labels[:maxLabels], "...")
	}
	switch {
	case strings.HasSuffix(c.base, "[]") && len(labels) > 0:
		return "write an array such as {a,b} of " + list(labels)
	case strings.HasSuffix(c.base, "[]"):
		return "write an array such as {a,b}"
	case len(labels) > 0:
		return "write one of " + list(labels)
	}
	return "correct it"
}
