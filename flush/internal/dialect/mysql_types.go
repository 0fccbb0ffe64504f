package dialect

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A form is how MySQL or SQLite needs a value, if not as it is.
type form int

const (
	asLabel    form = iota + 1 // a label of an ENUM or SET, which would take a number for a place in its list
	asBytes                    // a UUID as 16 bytes
	asNumber                   // a BIT, SET or FLOAT as a number, when it is read
	asText                     // a number as a text: JSON needs one, and a text key would be compared with rounded numbers, without its index
	asHex                      // a UUID without dashes
	asDatetime                 // a time as sqlite.datetime spells it
)

// columns reads information_schema, for the table's database or the session's.
func (mysql) columns(ctx context.Context, q Queryer, p *plan) ([]foundColumn, error) {
	var columns []foundColumn
	err := query(ctx, q, func(rows *sql.Rows) error {
		var c foundColumn
		err := rows.Scan(&c.name, &c.typ, &c.collate, &c.notNull, &c.computed, &c.view, &c.filled)
		columns = append(columns, c)
		return err
	}, `SELECT COLUMN_NAME, COLUMN_TYPE, coalesce(COLLATION_NAME, ''),
  IS_NULLABLE = 'NO' AND EXTRA NOT LIKE '%auto_increment%' AND coalesce(GENERATION_EXPRESSION, '') = '',
  coalesce(GENERATION_EXPRESSION, '') <> '',
  EXISTS (SELECT 1 FROM information_schema.VIEWS WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?),
  COLUMN_DEFAULT IS NOT NULL AND (IS_NULLABLE = 'NO' OR COLUMN_DEFAULT <> 'NULL')
FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION`+allRows, append(p.place(), p.place()...)...)
	return columns, err
}

func (s mysql) fit(t value.Type, c *foundColumn, inKey bool) (f fit, instead string) {
	typ := strings.ToLower(c.typ)
	base, size, _ := declared(typ)
	f, instead = s.conversion(t, c, base)
	if base == "varchar" {
		f.max = size
	}
	if inKey {
		f.trims = base == "char"
		if base == "binary" {
			f.size = max(size, 1)
		}
		if isNumber(t.Kind) && (base == "char" || base == "varchar") {
			f.form = asText
		}
	}
	// Among labels that are numbers, a place would be taken for a label. In a text key, the place and
	// its label would be two keys with one row.
	f.byPlace = (base == "enum" || base == "set") && !slices.ContainsFunc(labels(c.typ), isNumeral) && (!inKey || isNumber(t.Kind))
	f.set, f.zoned = base == "set", base == "timestamp"
	f.read = f.zoned || base == "datetime" || base == "date"
	f.same, f.number = s.comparison(t, typ, s.quote(c.name))
	return f, instead
}

// vague finds the types that have several spellings of a value: the YEAR 26 is 2026.
func (s mysql) vague(p *plan, t value.Type, c *foundColumn) (why, change string, isWritten bool) {
	base, _, _ := declared(strings.ToLower(c.typ))
	isText := t.Kind == value.Text || t.Kind == value.Bytes
	alter := "ALTER TABLE " + p.name + " MODIFY " + s.quote(c.name) + " "
	vague := isText
	switch base {
	case "char", "binary", "varchar", "varbinary", "enum", "tinytext", "text", "mediumtext", "longtext", "tinyblob", "blob", "mediumblob", "longblob":
		vague = false
	case "year", "float", "double":
		vague = true
	}
	switch {
	case vague:
		return fmt.Sprintf("is of the type %s, for which keys that differ can be equal", c.typ), alter + s.columnType(t, true) + " NOT NULL", exact(c.collate)
	case isText && !exact(c.collate):
		return fmt.Sprintf("has the collation %s, for which keys that differ in case or in spaces at the end can be equal", c.collate),
			alter + c.typ + " CHARACTER SET utf8mb4 COLLATE " + s.binary() + " NOT NULL", t.Kind == value.Bytes // the first release accepts it
	}
	return "", "", false
}

// comparison returns SQL for whether a column has the value of an argument, and whether the column is a
// number. The SQL is "" for a column that keeps all values unchanged. The server rounds the argument as
// in a write: a fraction of a second up or down, by its sql_mode.
func (mysql) comparison(t value.Type, typ, column string) (same string, number bool) {
	base, size, scale := declared(typ)
	digits := max(size, 0)
	switch base {
	case "enum", "set", "year", "inet4", "inet6", "uuid":
		return column + " = ?", false
	case "time":
		return fmt.Sprintf("%s = CAST(? AS TIME(%d))", column, digits), false
	case "datetime", "timestamp":
		return fmt.Sprintf("%s = CAST(? AS DATETIME(%d))", column, digits), false
	case "date":
		return column + " = CAST(? AS DATE)", false
	case "json":
		return column + " = CAST(? AS JSON)", false
	case "char": // it has no spaces at the end, and this collation ignores them
		return "CONVERT(" + column + " USING utf8mb4) COLLATE utf8mb4_bin = ?", false
	case "binary": // the server fills it up
		return "TRIM(TRAILING X'00' FROM " + column + ") = TRIM(TRAILING X'00' FROM ?)", false
	case "decimal":
		return fmt.Sprintf("%s = CAST(? AS DECIMAL(65,%d))", column, scale), true
	case "float", "double":
		most := "0"
		if base == "float" { // it has 24 bits
			most = "ABS(" + column + ") * 6e-8"
		}
		if size >= 0 {
			most += fmt.Sprintf(" + 0.51e-%d", scale)
		}
		return "ABS(" + column + " - ?) <= " + most, true
	}
	switch {
	case integerBits[base] == 0:
		return "", false
	case t.Kind == value.Float64: // how a half is rounded depends on the driver's protocol
		return "ABS(" + column + " - ?) <= 0.5", true
	}
	return column + " = CAST(? AS DECIMAL(65,0))", true
}

// conversion returns the form in which values are sent. If the column accepts no value, it also returns
// the type that the mapping should have. The server itself converts most texts and numbers.
func (mysql) conversion(t value.Type, c *foundColumn, base string) (f fit, instead string) {
	isTime := t.Kind == value.Timestamp || t.Kind == value.Date
	switch base {
	case "enum", "set":
		switch {
		case t.Kind == value.Text, isNumber(t.Kind):
			return fit{form: asLabel, labels: labels(c.typ)}, ""
		case t.Kind == value.Bool && base == "set" && !isNumeral(labels(c.typ)[0]): // true is its first label
			return fit{form: asNumber}, ""
		case t.Kind == value.Bool:
			return fit{}, "text"
		}
	case "bit":
		switch {
		case isNumber(t.Kind):
			return fit{form: asNumber}, ""
		case t.Kind != value.Bool && t.Kind != value.Bytes: // the column would take the bytes of a text for its bits
			return fit{}, "uint64"
		}
	case "binary":
		if t.Kind == value.UUID && strings.EqualFold(c.typ, "binary(16)") {
			return fit{form: asBytes}, ""
		}
	case "tinyint", "smallint", "mediumint", "int", "bigint":
		if isTime || t.Kind == value.UUID {
			return fit{}, "int64"
		}
	case "decimal", "float", "double":
		if isTime || t.Kind == value.UUID {
			return fit{}, "float64"
		}
		if base == "float" && t.Kind == value.Float64 { // as a text it has 6 digits
			return fit{form: asNumber}, ""
		}
	case "date", "datetime", "timestamp":
		if t.Kind == value.Bool || t.Kind == value.UUID {
			return fit{}, "text"
		}
	case "json": // of MySQL: MariaDB's is a text
		switch {
		case isNumber(t.Kind):
			return fit{form: asText}, ""
		case t.Kind != value.Text && t.Kind != value.JSON:
			return fit{}, "json"
		}
	case "inet4", "inet6", "uuid":
		if t.Kind != value.Text && t.Kind != value.Bytes && t.Kind.String() != base {
			return fit{}, "text"
		}
	}
	return fit{}, ""
}

// labels returns the labels of a type such as enum('a','b'), in which a quote is doubled.
func labels(typ string) []string {
	_, list, _ := strings.Cut(typ, "('")
	var found []string
	for label := range strings.SplitSeq(strings.TrimSuffix(list, "')"), "','") {
		found = append(found, strings.ReplaceAll(label, "''", "'"))
	}
	return found
}

// checkLabels refuses digits that are no label of an ENUM or SET, unless they are meant as a place in its
// list, as the server takes them. In a key it refuses spaces at the end, which the server ignores. The server
// refuses other wrong texts by itself.
func (p *plan) checkLabels(rows [][]any) error {
	for i, f := range p.fits {
		if f.form != asLabel || i >= len(rows[0]) {
			continue
		}
		for _, row := range rows {
			label, _ := f.argument(row[i]).(string)
			_, err := strconv.ParseInt(strings.TrimSpace(label), 10, 64)
			vague := err == nil || i < len(p.table.Key) && strings.HasSuffix(label, " ")
			if vague && !slices.Contains(f.labels, label) {
				return fmt.Errorf("%w: the column %q does not have the label %q", errValue, p.columns[i].Name, label)
			}
		}
	}
	return nil
}

// argument returns a value in the form that its column needs.
func (f *fit) argument(v any) any {
	if _, is := v.(Unreadable); is || v == nil {
		return v
	}
	if f.byPlace {
		if place, err := (value.Type{Kind: value.Uint64}).Convert(value.Spell(v), value.Rules{}); err == nil {
			return place
		}
	}
	switch f.form {
	case asHex:
		return strings.ReplaceAll(value.Spell(v), "-", "")
	case asDatetime:
		return sqlite{}.datetime(v)
	case asText:
		return value.Spell(v)
	case asLabel:
		parts := strings.Split(fmt.Sprint(v), ",")
		if f.set { // a SET has its labels in its own order
			slices.SortStableFunc(parts, func(a, b string) int { return slices.Index(f.labels, a) - slices.Index(f.labels, b) })
		}
		return strings.Join(parts, ",")
	case asBytes:
		text, _ := v.(string)
		if raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", "")); err == nil && len(raw) == 16 {
			return raw
		}
	}
	return v
}
