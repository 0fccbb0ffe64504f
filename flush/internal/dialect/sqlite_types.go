package dialect

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (sqlite) checkTable(t *Table) error {
	if strings.Contains(t.Name, ".") {
		return errors.New("SQLite has no schemas: use an unqualified table name")
	}
	return nil
}

func (sqlite) columnType(t value.Type, _ bool) string {
	switch t.Kind {
	case value.Bytes:
		return "BLOB"
	case value.Int64, value.Bool:
		return "INTEGER"
	case value.Float64:
		return "REAL"
	}
	return "TEXT"
}

// columnConstraint makes a column reject values of other types. A STRICT table would too, but SQLite before 3.37
// can't open a file that has one. typeof() would take 5% of a worker's time, so the check relies on the sort order
// instead: numbers come before the empty string, and all text before the empty blob.
func (s sqlite) columnConstraint(c Column) string {
	name := s.quote(c.Name)
	var check string
	switch s.columnType(c.Type, false) {
	case "TEXT":
		check = name + " < x''"
	case "BLOB":
		check = name + " >= x''"
	case "REAL":
		check = name + " < ''"
	case "INTEGER":
		check = name + " = " + name + " | 0" // a bitwise OR converts to an integer, which changes any other value
	}
	return " CHECK (" + check + ")"
}

// nearestType returns the mapping type that best matches a declared type, or the zero Type if the column accepts any.
func (sqlite) nearestType(declared string) value.Type {
	typ := parseType(sqliteTypes, declared)
	nearest := typ.nearestType()
	unknownName := typ.kind == 0
	untyped := declared == "" || strings.EqualFold(declared, "any")
	switch {
	case typ.kind == value.Decimal && changesAsNumber(nearest): // it declares more digits than SQLite's floats keep
		return value.Type{Kind: value.Float64}
	case unknownName && (untyped || hasNumericAffinity(declared)):
		return value.Type{}
	}
	return nearest
}

// buildCodec never suggests another type, because a column accepts any value unless its table is STRICT. SQLite has
// no types for times and UUIDs (https://www.sqlite.org/datatype3.html), so their text format matters.
func (s sqlite) buildCodec(info *tableInfo, c Column, dbColumn *columnInfo, inKey bool) columnCodec {
	const hint = ": if the application uses a different format, map the column as text"
	codec := columnCodec{roundsSums: c.Type.Kind == value.Int64 && hasRealAffinity(dbColumn.typ)}
	if checksNumerals(info.table, c) && hasNumericAffinity(dbColumn.typ) {
		codec.checkFormat = checkNumeral
	}
	typ := parseType(sqliteTypes, dbColumn.typ)
	isDatetime := c.Type.Kind == value.Timestamp && typ.family == datetimeFamily
	if c.StoredIn == nil { // with a time zone in the mapping, times are already written like datetime()
		switch {
		case isDatetime && info.usesApplicationFormat(inKey):
			codec.encode = s.formatDatetime
		case isDatetime:
			codec.loss = "receives timestamps as text, such as 2006-01-02T15:04:05.000000Z" + hint
		case c.Type.Kind == value.UUID && typ.size == uuidHexDigits:
			codec.loss = "receives UUIDs with dashes" + hint
		}
	}
	if info.usesApplicationFormat(inKey) {
		codec.useHexIfDeclared(c.Type, dbColumn)
	}
	return codec
}

// findAmbiguity detects an integer key in a floating-point column, which rounds large numbers. Collations are checked
// by readCollatedIndexes instead.
func (sqlite) findAmbiguity(_ *tableInfo, t value.Type, dbColumn *columnInfo) ambiguity {
	if t.Kind == value.Int64 && hasRealAffinity(dbColumn.typ) {
		return ambiguity{reason: ambiguousType(dbColumn), change: "it must be INTEGER", converts: true}
	}
	return ambiguity{}
}

// checksNumerals reports whether text may be written to a column with numeric affinity, such as one declared as
// json or datetime, provided that each value passes checkNumeral. Plain text is limited to take mappings, because
// drivers read a datetime column as a time, which verify could not compare.
func checksNumerals(t *Table, c Column) bool {
	return (t.KeepsRows && c.Type.Kind == value.JSON) || (t.IsTaken && c.Type.Kind == value.Text)
}

var numeral = regexp.MustCompile(`^[[:space:]]*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?[[:space:]]*$`)

// checkNumeral rejects text that SQLite would alter by converting it to a number, such as 007.
func checkNumeral(column string, v any) string {
	text := value.PlainText(v)
	if !numeral.MatchString(text) {
		return ""
	}
	// Key accepts only an integer's canonical form, such as 7, which reads back as the same text.
	if _, err := (value.Type{Kind: value.Int64}).Key(text); err != nil {
		return fmt.Sprintf("column %q would convert %s to a number", column, value.Show(text))
	}
	return ""
}

// changesAsNumber reports whether numeric affinity would alter some values of the type. Dates and UUIDs never look
// like numbers, and numbers of up to 15 digits are preserved.
func changesAsNumber(t value.Type) bool {
	return t.Kind == value.Text || t.Kind == value.JSON || t.Kind == value.Uint64 || (t.Kind == value.Decimal && t.Precision > float64Digits)
}

// hasNumericAffinity reports whether a column of this declared type converts text that looks like a number. SQLite
// decides by substrings of the type's name, and INT takes precedence over all others.
func hasNumericAffinity(declared string) bool {
	upper := strings.ToUpper(declared)
	keepsTexts := containsAny(upper, "CHAR", "CLOB", "TEXT", "BLOB") || declared == "" || upper == "ANY"
	return strings.Contains(upper, "INT") || !keepsTexts
}

// hasRealAffinity reports whether SQLite converts integers to floats in a column of this declared type.
func hasRealAffinity(declared string) bool {
	typ := strings.ToUpper(declared)
	return containsAny(typ, "REAL", "FLOA", "DOUB") && hasNumericAffinity(typ) && !strings.Contains(typ, "INT")
}
