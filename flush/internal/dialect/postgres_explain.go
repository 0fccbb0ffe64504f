package dialect

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// explainRejection names the column that overflowed when a delta was added to it, which the server's error doesn't do.
func (postgres) explainRejection(
	_ context.Context, _ Queryer, p *plan, rows [][]any, _ error, code string,
) (column, reason string) {
	if code != "22003" { // numeric_value_out_of_range
		return "", ""
	}
	return explainSum(p, rows, nil)
}

// findRejectedColumn has the server cast the values of each column without writing them. The SQLSTATE of the failed
// write is not enough, because some types report a bad value as a syntax error or an internal error.
//
// If it finds no column, it returns empty strings, and the caller reports the database's own error.
func (postgres) findRejectedColumn(
	ctx context.Context, db *DB, q Queryer, t *Table, rows [][]any, code func(error) string,
) (column, reason string) {
	p, err := db.refreshPlan(ctx, q, t)
	if err != nil {
		return "", ""
	}

	for i, c := range p.columns {
		if p.codecs[i].column == nil { // the table has no such column
			continue
		}
		// A delta needn't fit the column, as long as the sum does.
		if c.Merge.Accumulates() {
			continue
		}

		trial := castTrial{db: db, queryer: q, plan: p, column: i, code: code}
		values := trial.columnValues(rows)
		if rejected, found := trial.findRejected(ctx, values); found {
			return c.Name, trial.explain(ctx, rejected)
		}
	}
	return "", ""
}

// A castTrial tests values against the type of one column. Each value is passed as a one-column row.
type castTrial struct {
	server  postgres
	db      *DB
	queryer Queryer
	plan    *plan
	column  int                // an index into plan.columns
	code    func(error) string // extracts the SQLSTATE from a driver's error
}

// columnValues returns the values that rows have in the trial's column, except NULL and absent ones.
func (t castTrial) columnValues(rows [][]any) [][]any {
	i := t.column
	var values [][]any
	for _, row := range rows {
		if i < len(row) && hasValue(row[i]) {
			values = append(values, row[i:i+1])
		}
	}
	return values
}

// findRejected bisects values to find one that the type rejects.
func (t castTrial) findRejected(ctx context.Context, values [][]any) (rejected any, found bool) {
	if len(values) == 0 || !t.rejects(ctx, values) {
		return nil, false
	}

	for len(values) > 1 {
		half := len(values) / 2
		if t.rejects(ctx, values[:half]) {
			values = values[:half]
		} else {
			values = values[half:]
		}
	}
	return values[0][0], true
}

// rejects reports whether the column's type rejects at least one of the values.
func (t castTrial) rejects(ctx context.Context, values [][]any) bool {
	err := t.cast(ctx, values)
	if err == nil {
		return false
	}
	if t.db.Classify(err, t.code) == Transient {
		return false
	}

	// The values are only at fault if the query works without them.
	return t.cast(ctx, nil) == nil
}

// cast has the server convert values to the column's type, and discards the result.
func (t castTrial) cast(ctx context.Context, values [][]any) error {
	i := t.column
	converted := t.server.codecOf(t.plan, i).convert("u.v")
	columnType := t.plan.codecs[i].column.typ
	sentType := t.server.sentType(t.plan, i)
	text := "SELECT count(" + converted + "::" + columnType + ") FROM unnest($1::" + sentType + "[]) AS u(v)"

	return t.db.WithSettings(ctx, t.queryer, func(q Queryer) error {
		return queryArrays(ctx, q, ignoreRow, text, t.plan.columns[i:i+1], values)
	})
}

// explain says why the column rejects a value, and how to fix that. It repeats the cast to get the server's error.
func (t castTrial) explain(ctx context.Context, rejected any) string {
	shown := value.Show(rejected)
	err := t.cast(ctx, [][]any{{rejected}})
	if t.server.lacksCharacter(err) {
		return shown + " contains a character that the database's encoding can't store: " +
			"fix the value, or use a UTF8 database"
	}

	dbColumn := t.plan.codecs[t.column].column
	hint := t.server.hintValues(ctx, t.queryer, dbColumn.native.(postgresType))
	return fmt.Sprintf("type %s does not accept %s: %s", dbColumn.typ, shown, hint)
}

// hintValues returns advice for a value that the type rejected. For an enum or an array of one, it lists the labels.
func (s postgres) hintValues(ctx context.Context, q Queryer, typ postgresType) string {
	elementType, isArray := strings.CutSuffix(typ.base, "[]")
	labels := s.readEnumLabels(ctx, q, elementType)
	isEnum := len(labels) > 0

	switch {
	case isArray && isEnum:
		return "use an array such as {a,b} with elements from " + commaList(labels)
	case isArray:
		return "use an array such as {a,b}"
	case isEnum:
		return "use one of " + commaList(labels)
	}
	return "fix the value"
}

// readEnumLabels returns the first labels of an enum, formatted for a message. Other types have none. It ignores a
// failed query, because the labels only serve as a hint.
func (postgres) readEnumLabels(ctx context.Context, q Queryer, typeName string) []string {
	const text = `SELECT enumlabel::text FROM pg_enum WHERE enumtypid = to_regtype($1::text) ORDER BY enumsortorder`
	labels, _ := queryColumn[string](ctx, q, text, typeName)
	for n, label := range labels {
		labels[n] = value.Show(label)
	}

	const maxLabels = 20
	if len(labels) > maxLabels {
		return append(labels[:maxLabels], "...")
	}
	return labels
}
