package dialect

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (sqlite) checkTable(t *Table) error {
	if strings.Contains(t.Name, ".") {
		return errors.New("SQLite has no schemas: write the name of the table alone")
	}
	return nil
}

func (sqlite) columnType(t value.Type, _ bool) string {
	types := map[value.Kind]string{value.Bytes: "BLOB", value.Int64: "INTEGER", value.Bool: "INTEGER", value.Float64: "REAL"}
	return cmp.Or(types[t.Kind], "TEXT")
}

// columnConstraint makes a column refuse values of other types. A STRICT table does that too, but SQLite
// before 3.37 can't read a file that has one. The check uses the order of types: numbers, texts,
// bytes. typeof() would take a twentieth of a worker's time.
func (s sqlite) columnConstraint(c Column) string {
	name := s.quote(c.Name)
	check := map[string]string{
		"TEXT": name + " < x''", "BLOB": name + " >= x''", "REAL": name + " < ''", "INTEGER": name + " = " + name + " | 0",
	}[s.columnType(c.Type, false)]
	return " CHECK (" + check + ")"
}

// nearestType returns the zero Type for a column that takes any.
func (sqlite) nearestType(declared string) value.Type {
	typ := parseType(sqliteTypes, declared)
	nearest := typ.nearestType()
	switch {
	case typ.kind == value.Decimal && changesAsNumber(nearest):
		return value.Type{Kind: value.Float64}
	case typ.kind == 0 && (declared == "" || strings.EqualFold(declared, "any") || hasNumericAffinity(declared)):
		return value.Type{}
	}
	return nearest
}

// fitColumn finds no better type: a column takes every value, or a STRICT table refuses it by itself. SQLite has no
// types for times and UUIDs (https://www.sqlite.org/datatype3.html), so it compares their texts.
func (s sqlite) fitColumn(info *tableInfo, c Column, has *columnInfo, inKey bool) fit {
	const hint = ": if the application writes them in another way, map the column as text"
	f := fit{roundsSums: c.Type.Kind == value.Int64 && hasRealAffinity(has.typ)}
	if checksNumerals(info.table, c) && hasNumericAffinity(has.typ) {
		f.checkFormat = checkNumeral
	}
	typ := parseType(sqliteTypes, has.typ)
	isDatetime := c.Type.Kind == value.Timestamp && typ.family == datetimeFamily
	switch {
	case c.StoredIn != nil:
	case isDatetime && info.usesApplicationFormat(inKey):
		f.encode = s.formatDatetime
	case isDatetime:
		f.loss = "gets times as texts such as 2006-01-02T15:04:05.000000Z" + hint
	case c.Type.Kind == value.UUID && typ.size == 32:
		f.loss = "gets UUIDs with dashes" + hint
	}
	if info.usesApplicationFormat(inKey) {
		f.useHexIfDeclared(c.Type, has)
	}
	return f
}

// findAmbiguity finds the types of floats, which round large numbers. readCollatedIndexes checks collations.
func (sqlite) findAmbiguity(_ *tableInfo, t value.Type, has *columnInfo) ambiguity {
	if t.Kind == value.Int64 && hasRealAffinity(has.typ) {
		return ambiguity{why: ambiguousType(has), change: "it must be INTEGER", converts: true}
	}
	return ambiguity{}
}

// checksNumerals reports whether a column of SQLite may have an affinity to numbers although it gets texts, as one
// of the type json or datetime has. Drivers read a text of the latter as a time, so verify could not compare it.
func checksNumerals(t *Table, c Column) bool {
	return (t.KeepsRows && c.Type.Kind == value.JSON) || (t.IsTaken && c.Type.Kind == value.Text)
}

var numeral = regexp.MustCompile(`^[[:space:]]*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?[[:space:]]*$`)

// checkNumeral refuses texts that SQLite would change by making numbers of them, such as 007.
func checkNumeral(column string, v any) string {
	text := value.Spell(v)
	if !numeral.MatchString(text) {
		return ""
	}
	if _, err := (value.Type{Kind: value.Int64}).Key(text); err != nil {
		return fmt.Sprintf("the column %q would make a number of %s", column, value.Show(text))
	}
	return ""
}

// changesAsNumber reports whether a column for numbers would change some values of the type. A
// date or a UUID is no number, and a number of up to 15 digits stays the same.
func changesAsNumber(t value.Type) bool {
	return t.Kind == value.Text || t.Kind == value.JSON || t.Kind == value.Uint64 || (t.Kind == value.Decimal && t.Precision > 15)
}

// hasNumericAffinity reports whether SQLite gives a column of this declared type an affinity to numbers.
func hasNumericAffinity(declared string) bool {
	upper := strings.ToUpper(declared)
	keepsTexts := containsAny(upper, "CHAR", "CLOB", "TEXT", "BLOB") || declared == "" || upper == "ANY"
	return strings.Contains(upper, "INT") || !keepsTexts
}

// hasRealAffinity reports whether SQLite makes floats of the numbers in a column of this declared type.
func hasRealAffinity(declared string) bool {
	typ := strings.ToUpper(declared)
	return containsAny(typ, "REAL", "FLOA", "DOUB") && hasNumericAffinity(typ) && !strings.Contains(typ, "INT")
}
