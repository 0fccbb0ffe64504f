package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Refused returns the column whose type does not accept a value of these rows, and the reason, or "" if
// there is none. It has PostgreSQL convert the values without the table, because the code of the error is
// not enough: for a bad value, some types return that of a broken statement or of a server error.
func (db *DB) Refused(ctx context.Context, q Queryer, t *Table, rows [][]any, code func(error) string) (column, why string) {
	s, is := db.server.(postgres)
	if !is {
		return "", ""
	}
	p, f, err := db.look(ctx, q, t)
	if err != nil || len(f.columns) == 0 {
		return "", "" // report the database's error for the rows instead
	}
	for i, c := range p.columns {
		has := f.column(s, c.Name)
		if has == nil || c.Merge == value.Add { // only the sum has to fit
			continue
		}
		convert := func(values [][]any) error {
			return db.WithSettings(ctx, q, func(q Queryer) error { return s.convert(ctx, q, p, i, has, values) })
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
		if lacksCharacter(convert(values)) {
			return c.Name, value.Show(values[0][0]) + " has a character that the encoding of the database lacks: correct it, or use a database in UTF8"
		}
		return c.Name, fmt.Sprintf("the type %s does not take %s: %s", has.typ, value.Show(values[0][0]), s.remedy(ctx, q, has))
	}
	return "", ""
}

// convert has the server convert values of the i-th column to the column's type.
func (s postgres) convert(ctx context.Context, q Queryer, p *plan, i int, c *foundColumn, values [][]any) error {
	args, err := arrays(p.columns[i:i+1], values)
	if err != nil {
		return err
	}
	return query(ctx, q, func(*sql.Rows) error { return nil },
		"SELECT count("+p.fits[i].convert("u.v")+"::"+c.typ+") FROM unnest($1::"+s.sent(p, i)+"[]) AS u(v)", args...)
}

// remedy says which values the column accepts.
func (postgres) remedy(ctx context.Context, q Queryer, c *foundColumn) string {
	const most = 20
	var labels []string
	_ = query(ctx, q, func(rows *sql.Rows) error { // without an answer the remedy is shorter
		var label string
		err := rows.Scan(&label)
		labels = append(labels, value.Show(label))
		return err
	}, `SELECT enumlabel::text FROM pg_enum WHERE enumtypid = to_regtype($1::text) ORDER BY enumsortorder`, strings.TrimSuffix(c.base, "[]"))
	if len(labels) > most {
		labels = append(labels[:most], "...")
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

// named returns the column that an error of MySQL or MariaDB names, or nil. The message may be in any
// language, but the name of the column comes last in quotes.
func (f *found) named(p *plan, err error, code string) (column *foundColumn, i int) {
	switch code {
	case "1048", "1264", "1265", "1292", "1366", "1406", "1690", "3140":
	default:
		if !errors.Is(err, errValue) {
			return nil, 0
		}
	}
	text, last := err.Error(), -1
	for n, c := range p.columns {
		at := max(strings.LastIndex(text, "'"+c.Name+"'"), strings.LastIndex(text, "`"+c.Name+"`"), strings.LastIndex(text, strconv.Quote(c.Name)),
			strings.LastIndex(text, "."+c.Name+"'")) // with its table
		if has := f.column(mysql{}, c.Name); at > last && has != nil {
			column, i, last = has, n, at
		}
	}
	return column, i
}

// unconvertible returns the only column that can have caused MySQL's error 3988, or nil. The error names the
// character set into which a text can't be converted, but not the column.
func (f *found) unconvertible(p *plan, rows [][]any, err error) (column *foundColumn, i int) {
	for n, c := range p.columns {
		has := f.column(mysql{}, c.Name)
		if has == nil || characterSet(has) == "utf8mb4" || !strings.Contains(err.Error(), " "+characterSet(has)+"_") {
			continue
		}
		first := rune(utf8.RuneSelf) // that the character set may lack
		if characterSet(has) == "utf8mb3" {
			first = 1 << 16
		}
		if slices.ContainsFunc(rows, func(row []any) bool {
			if n >= len(row) {
				return false
			}
			text, _ := row[n].(string)
			return strings.ContainsFunc(text, func(r rune) bool { return r >= first })
		}) {
			if column != nil {
				return nil, 0
			}
			column, i = has, n
		}
	}
	return column, i
}
