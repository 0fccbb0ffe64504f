package dialect

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// In SQLite, a column's declared type normally doesn't restrict its values. It only gives the column an affinity: a
// preferred type to which values are converted where possible. With numeric affinity, the text 007 is stored as 7.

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
// instead:
//
//	numbers < '' <= text < x'' <= blobs
func (s sqlite) columnConstraint(c Column) string {
	name := s.quote(c.Name)
	var check string
	switch s.columnType(c.Type, false) {
	case "TEXT":
		check = name + " < x''" // the column's affinity has already converted numbers to text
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
	if isKnownName := typ.kind != 0; isKnownName {
		byName := typ.nearestType()
		// SQLite stores decimals as floats, so decimal(30,2) can't keep all the digits that it declares.
		if typ.kind == value.Decimal && changesAsNumber(byName) {
			return value.Type{Kind: value.Float64}
		}
		return byName
	}

	// Other names go by their affinity: varchar(20) holds text, whereas point would convert 007 to a number.
	untyped := declared == "" || strings.EqualFold(declared, "any")
	if untyped || affinityOf(declared).isNumber() {
		return value.Type{}
	}
	return value.Type{Kind: value.Text}
}

// buildCodec returns the codec for a mapped column, which says how values are formatted and checked. It never sets
// suggestedType, because a column accepts any value unless its table is STRICT.
func (s sqlite) buildCodec(info *tableInfo, c Column, dbColumn *columnInfo, inKey bool) columnCodec {
	codec := columnCodec{roundsSums: c.Type.Kind == value.Int64 && affinityOf(dbColumn.typ) == realAffinity}
	if affinityOf(dbColumn.typ).isNumber() && allowsTextInNumericColumn(info.table, c) {
		codec.checkFormat = checkNumeral
	}

	// SQLite stores times and UUIDs as text (https://www.sqlite.org/datatype3.html), so their format matters:
	//
	//	declared type  application's format  Lockkeeper's format
	//	datetime       2006-01-02 15:04:05   2006-01-02T15:04:05.000000Z
	//	char(32)       UUID without dashes   UUID with dashes
	//
	// Versioned mirrors get Lockkeeper's format, which their stored rows have. Other tables get the application's.
	usesApplicationFormat := info.usesApplicationFormat(inKey)
	if usesApplicationFormat {
		codec.useHexIfDeclared(c.Type, dbColumn)
	}
	if c.StoredIn != nil {
		return codec // newCodec sets the encoder for times with stored_in
	}

	typ := parseType(sqliteTypes, dbColumn.typ)
	isDatetime := c.Type.Kind == value.Timestamp && typ.family == datetimeFamily
	isSizedForHexUUID := c.Type.Kind == value.UUID && typ.size == uuidHexDigits

	// codec.loss is the warning for a column that gets Lockkeeper's format.
	const hint = ": if the application uses a different format, map the column as text"
	switch {
	case isDatetime && usesApplicationFormat:
		codec.encode = s.formatDatetime
	case isDatetime:
		codec.loss = "receives timestamps as text, such as 2006-01-02T15:04:05.000000Z" + hint
	case isSizedForHexUUID && !codec.isHex:
		codec.loss = "receives UUIDs with dashes" + hint
	}
	return codec
}

// findAmbiguity detects an integer key in a floating-point column, which rounds large numbers. Collations are checked
// by readCollatedIndexes instead.
func (sqlite) findAmbiguity(_ *tableInfo, t value.Type, dbColumn *columnInfo) ambiguity {
	if t.Kind == value.Int64 && affinityOf(dbColumn.typ) == realAffinity {
		return ambiguity{reason: ambiguousType(dbColumn), change: "it must be INTEGER", converts: true}
	}
	return ambiguity{}
}

// allowsTextInNumericColumn reports whether c may write text or JSON to a column with numeric affinity, which includes
// columns declared as json or datetime. If so, checkNumeral rejects only the values that SQLite would alter.
// Otherwise, checkAffinities rejects the whole mapping.
func allowsTextInNumericColumn(t *Table, c Column) bool {
	switch c.Type.Kind {
	case value.JSON:
		// A mapping whose Redis keys own their rows, such as a mirror, needs a TEXT column instead.
		return t.KeepsRows
	case value.Text:
		// Drivers read a datetime column as a time, which verify could not compare with text. Plain text is therefore
		// limited to take mappings.
		return t.IsTaken
	}
	return false
}

// numeral matches the text that numeric affinity converts, such as 007, -.5 and 1e3.
var numeral = regexp.MustCompile(`^[[:space:]]*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?[[:space:]]*$`)

// checkNumeral returns a reason to reject text that SQLite would alter by converting it to a number, such as 007.
// It returns "" for all other text.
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
	switch t.Kind {
	case value.Text, value.JSON, value.Uint64:
		return true
	case value.Decimal:
		return t.Precision > float64Digits
	}
	return false
}

// An affinity is the type to which a SQLite column converts values where possible.
type affinity int

const (
	noAffinity affinity = iota
	textAffinity
	numericAffinity // includes INTEGER, which stores values the same way
	realAffinity
	anyAffinity // noAffinity in a STRICT table, and otherwise numericAffinity
)

// affinityOf applies SQLite's rules, which look for substrings of the declared type in this order.
func affinityOf(declared string) affinity {
	switch name := strings.ToUpper(declared); {
	case name == "ANY":
		return anyAffinity
	case strings.Contains(name, "INT"):
		return numericAffinity
	case containsAny(name, "CHAR", "CLOB", "TEXT"):
		return textAffinity
	case name == "" || strings.Contains(name, "BLOB"):
		return noAffinity
	case containsAny(name, "REAL", "FLOA", "DOUB"):
		return realAffinity
	}
	return numericAffinity
}

// isNumber reports whether a column is sure to convert text that looks like a number.
func (a affinity) isNumber() bool { return a == numericAffinity || a == realAffinity }
