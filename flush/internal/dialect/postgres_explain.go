package dialect

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (postgres) explainRejection(_ context.Context, _ Queryer, p *plan, rows [][]any, _ error, code string) (column, reason string) {
	if code != "22003" { // numeric_value_out_of_range, which does not name the column
		return "", ""
	}
	return explainSum(p, rows, nil)
}

// findRejectedColumn has the server cast the values without writing them. The SQLSTATE alone is not enough, because some
// types report a bad value as a syntax error or an internal error.
func (s postgres) findRejectedColumn(ctx context.Context, db *DB, q Queryer, t *Table, rows [][]any, code func(error) string) (column, reason string) {
	p, err := db.refreshPlan(ctx, q, t)
	if err != nil {
		return "", "" // report the database's error for the rows instead
	}
	for i, c := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil || c.Merge.Accumulates() { // a delta needn't fit the column, as long as the sum does
			continue
		}
		var values [][]any
		for _, row := range rows {
			if i < len(row) && hasValue(row[i]) {
				values = append(values, row[i:i+1])
			}
		}
		trial := castTrial{db: db, queryer: q, plan: p, column: i, code: code}
		rejected := trial.findRejected(ctx, values)
		if rejected == nil {
			continue
		}
		shown := value.Show(rejected[0])
		if s.lacksCharacter(trial.cast(ctx, [][]any{rejected})) {
			return c.Name, shown + " contains a character that the database's encoding can't store: fix the value, or use a UTF8 database"
		}
		return c.Name, fmt.Sprintf("type %s does not accept %s: %s", dbColumn.typ, shown, s.hintValues(ctx, q, dbColumn.native.(postgresType)))
	}
	return "", ""
}

// A castTrial tests values against the type of one column. Each value is passed as a one-column row.
type castTrial struct {
	db      *DB
	queryer Queryer
	plan    *plan
	column  int
	code    func(error) string // extracts the SQLSTATE from a driver's error
}

// findRejected bisects values to find one that the type rejects. It returns nil if there is none.
func (t castTrial) findRejected(ctx context.Context, values [][]any) []any {
	if len(values) == 0 || !t.rejects(ctx, values) {
		return nil
	}
	for len(values) > 1 {
		half := len(values) / 2
		if t.rejects(ctx, values[:half]) {
			values = values[:half]
		} else {
			values = values[half:]
		}
	}
	return values[0]
}

func (t castTrial) rejects(ctx context.Context, values [][]any) bool {
	err := t.cast(ctx, values)
	if err == nil {
		return false
	}
	if t.db.Classify(err, t.code) == Transient {
		return false
	}
	return t.cast(ctx, nil) == nil // the values are only at fault if the query works without them
}

func (t castTrial) cast(ctx context.Context, values [][]any) error {
	return t.db.WithSettings(ctx, t.queryer, func(q Queryer) error {
		return postgres{}.convertValues(ctx, q, t.plan, t.column, values)
	})
}

// convertValues has the server convert values of column i to the column's type.
func (s postgres) convertValues(ctx context.Context, q Queryer, p *plan, i int, values [][]any) error {
	text := "SELECT count(" + s.codecOf(p, i).convert("u.v") + "::" + p.codecs[i].column.typ + ") FROM unnest($1::" + s.sentType(p, i) + "[]) AS u(v)"
	return queryArrays(ctx, q, ignoreRow, text, p.columns[i:i+1], values)
}

// hintValues returns advice for a value that the type rejected. For an enum or an array of one, it lists the labels.
func (postgres) hintValues(ctx context.Context, q Queryer, c postgresType) string {
	const maxLabels = 20
	labels, _ := queryColumn[string](ctx, q, // if the query fails, the hint omits the labels
		`SELECT enumlabel::text FROM pg_enum WHERE enumtypid = to_regtype($1::text) ORDER BY enumsortorder`, strings.TrimSuffix(c.base, "[]"))
	labels = lists.Map(labels, func(label string) string { return value.Show(label) })
	if len(labels) > maxLabels {
		labels = append(labels[:maxLabels], "...")
	}
	switch {
	case strings.HasSuffix(c.base, "[]") && len(labels) > 0:
		return "use an array such as {a,b} with elements from " + list(labels)
	case strings.HasSuffix(c.base, "[]"):
		return "use an array such as {a,b}"
	case len(labels) > 0:
		return "use one of " + list(labels)
	}
	return "fix the value"
}
