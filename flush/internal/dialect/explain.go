package dialect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Explain returns the column that can't hold a value of these rows, which the database has refused,
// and the reason. It returns "" if neither the types of the columns nor the error show it. A reason without
// a column is about the whole row.
func (db *DB) Explain(ctx context.Context, q Queryer, t *Table, rows [][]any, refusal error, code func(error) string) (column, why string) {
	if errors.Is(refusal, ErrSkipped) || errors.Is(refusal, errMerge) || errors.Is(refusal, errSeveralRows) {
		return "", ""
	}
	p, f, err := db.look(ctx, q, t)
	if err != nil {
		return "", "" // report the database's error for the row instead
	}
	if column, why := db.findMisfit(p, f, rows); why != "" {
		return column, why
	}
	if column, why := db.explainSum(p, f, rows, refusal, code(refusal)); why != "" {
		return column, why
	}
	s, is := db.server.(mysql)
	if !is {
		return db.Refused(ctx, q, t, rows, code)
	}
	if hitOtherKey(refusal, code(refusal)) {
		return "", s.explainOtherKey(ctx, q, p)
	}
	has, i := f.named(p, refusal, code(refusal))
	isCharacter := code(refusal) == "1366" || code(refusal) == "3988"
	if code(refusal) == "3988" {
		has, i = f.unconvertible(p, rows, refusal)
	}
	if has == nil {
		return "", ""
	}
	shown := "a value"
	if len(rows) == 1 && i < len(rows[0]) {
		if isAbsent(rows[0][i]) && has.notNull {
			return p.columns[i].Name, "it is missing, and the column is NOT NULL: make the row and retry, or write the field with the others"
		}
		shown = value.Show(rows[0][i])
	}
	if set := characterSet(has); set != "utf8mb4" && isCharacter {
		return p.columns[i].Name, fmt.Sprintf("%s has a character that %s lacks: give the column the character set utf8mb4", shown, set)
	}
	return p.columns[i].Name, fmt.Sprintf("%s does not fit into %s: correct it", shown, has.typ)
}

// findMisfit returns the first column whose declared type can't hold a value of the rows, and the reason.
func (db *DB) findMisfit(p *plan, f *found, rows [][]any) (column, why string) {
	for i, c := range p.columns {
		has := f.column(db.server, c.Name)
		for _, row := range rows {
			if has == nil || i >= len(row) || isAbsent(row[i]) {
				continue
			}
			if c.Merge != value.Add && (p.fits[i].form != asHex || row[i] == nil) { // only a sum has to fit, and no dashes
				why = db.misfit(has, row[i])
			}
			if why = cmp.Or(why, p.fits[i].rounding.misfit(row[i], has.typ)); why != "" {
				return c.Name, why
			}
		}
	}
	return "", ""
}

// explainSum explains a number that is out of range in a row that adds. PostgreSQL does not name the column.
func (db *DB) explainSum(p *plan, f *found, rows [][]any, refusal error, code string) (column, why string) {
	if len(rows) != 1 || !slices.Contains([]string{"22003", "1264", "1690"}, code) || hitOtherKey(refusal, code) {
		return "", ""
	}
	named, _ := f.named(p, refusal, code)
	var sums []string
	for i, v := range rows[0] {
		c := p.columns[i]
		if has := f.column(db.server, c.Name); c.Merge == value.Add && !isAbsent(v) && has != nil && (named == nil || named == has) {
			column, sums = c.Name, append(sums, fmt.Sprintf("%q plus %s does not fit into %s", c.Name, value.Show(v), has.typ))
		}
	}
	if len(sums) == 0 {
		return "", ""
	}
	if len(sums) > 1 {
		column = ""
	}
	return column, strings.Join(sums, ", or ") + ": correct the row, or give the column a larger type"
}

// characterSet returns the character set of a column of MySQL or MariaDB. Other types than texts have any
// character.
func characterSet(c *foundColumn) string {
	switch set, _, _ := strings.Cut(c.collate, "_"); set {
	case "":
		return "utf8mb4"
	case "utf8":
		return "utf8mb3"
	default:
		return set
	}
}

// explainOtherKey names the unique indexes in which another row can have the same values.
func (s mysql) explainOtherKey(ctx context.Context, q Queryer, p *plan) string {
	f := &found{}
	err := s.inspect(ctx, q, p, f)
	f.unique = slices.DeleteFunc(f.unique, func(index foundIndex) bool {
		return len(index.columns) == len(p.table.Key) && p.table.hasInKey(s, index.columns...)
	})
	if err != nil || len(f.unique) == 0 {
		return "the row of another key has the same values in a unique index"
	}
	names := make([]string, len(f.unique))
	for i, index := range f.unique {
		names[i] = fmt.Sprintf("%q on (%s)", index.name, list(index.columns))
	}
	return "the row of another key has the same values in the unique index " + strings.Join(names, " or ") + ": correct one of them"
}

// misfit returns why a column can't hold a value, or "".
func (db *DB) misfit(c *foundColumn, v any) string {
	switch {
	case v == nil && c.notNull:
		return "it is NULL, and the column is NOT NULL: write a value, or set a default in the mapping"
	case v == nil:
	case !db.holds(cmp.Or(c.full, c.typ), v):
		return fmt.Sprintf("%s does not fit into %s: correct it, or give the column a larger type", value.Show(v), c.typ)
	}
	return ""
}

// integerBits are the sizes of integers in PostgreSQL, MySQL and MariaDB.
var integerBits = map[string]int{"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "integer": 32, "bigint": 64}

// textBytes are the largest sizes of texts in MySQL and MariaDB.
var textBytes = map[string]int{"tinytext": 1<<8 - 1, "tinyblob": 1<<8 - 1, "text": 1<<16 - 1, "blob": 1<<16 - 1, "mediumtext": 1<<24 - 1, "mediumblob": 1<<24 - 1}

// holds reports whether a column of this declared type has room for a value. It returns true for
// types that it does not know.
func (db *DB) holds(typ string, v any) bool {
	if _, is := db.server.(sqlite); is {
		return true // whatever the name of the type
	}
	base, size, scale := declared(typ)
	text := fmt.Sprint(v)
	s, _ := v.(string)
	if b, is := v.([]byte); is {
		text = string(b)
	}
	whole, _, _ := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	switch base {
	case "character", "varchar", "char":
		return size < 0 || utf8.RuneCountInString(text) <= size
	case "bit":
		return s == "" || size < 0 || len(s) <= size
	case "varbinary", "binary":
		return len(text) <= size
	case "numeric", "decimal":
		return size < 0 || len(strings.TrimLeft(whole, "0")) <= size-scale
	}
	if bits := integerBits[base]; bits > 0 {
		_, err := strconv.ParseInt(text, 10, bits)
		if strings.Contains(typ, "unsigned") {
			_, err = strconv.ParseUint(whole, 10, bits)
			return text == whole && err == nil
		}
		return !errors.Is(err, strconv.ErrRange)
	}
	_, limited := db.server.(mysql)
	return !limited || textBytes[base] == 0 || len(text) <= textBytes[base]
}

// declared parses a type such as decimal(10,2) unsigned. A missing size is -1.
func declared(typ string) (base string, size, scale int) {
	base, inside, _ := strings.Cut(typ, "(")
	base, _, _ = strings.Cut(base, " ")
	size = -1
	_, _ = fmt.Sscanf(inside, "%d,%d", &size, &scale) // missing numbers stay as they are
	return base, size, scale
}
