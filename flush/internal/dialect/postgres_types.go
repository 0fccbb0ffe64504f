package dialect

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A postgresType is a column's type, or the underlying type of its domain. It is stored in columnInfo.native.
type postgresType struct {
	full     string // including the length, as in character varying(20)
	base     string // without the length, so that a cast doesn't truncate and the column rejects long values
	category string // its typcategory
	isCustom bool   // it is an enum, or comes from an extension
}

// Values of pg_type.typcategory.
const (
	booleanCategory   = "B"
	compositeCategory = "C"
	datetimeCategory  = "D"
	enumCategory      = "E"
	numericCategory   = "N"
	stringCategory    = "S"
)

// isPlainText reports whether the type stores and compares strings without padding or conversion.
func (t postgresType) isPlainText() bool { return t.base == "text" || t.base == "character varying" }

// isPaddedText reports whether the type is char(n), which pads strings with spaces.
func (t postgresType) isPaddedText() bool { return t.base == "bpchar" }

// preservesText reports whether the type is known not to normalize the text that it stores.
func (t postgresType) preservesText() bool {
	return t.category == enumCategory || t.isPlainText() || t.isPaddedText()
}

func (t postgresType) isFloat() bool { return t.base == "real" || t.base == "double precision" }

// mayRound reports whether the type can have a precision to which it rounds, as numeric(5,2) and timestamp(0) do.
func (t postgresType) mayRound() bool {
	return strings.HasPrefix(t.base, "numeric") ||
		strings.HasPrefix(t.base, "time") ||
		strings.HasPrefix(t.base, "interval")
}

// naturalKind returns the kind that matches the type, such as Int64 for bigint. Arrays and unknown types are Text.
func (t postgresType) naturalKind() value.Kind {
	if strings.HasSuffix(t.base, "[]") {
		return value.Text
	}
	return cmp.Or(parseType(postgresTypes, t.base).kind, value.Text)
}

// needsTextCast reports whether a driver would alter the type's values unless they are selected as text.
func (t postgresType) needsTextCast() bool {
	switch t.category {
	case booleanCategory, datetimeCategory, numericCategory:
		return true
	}
	return t.isPaddedText()
}

// A postgresCodec is the PostgreSQL-specific part of a columnCodec.
type postgresCodec struct {
	sendAsText  bool   // values are sent as text
	readAsText  bool   // values are read as text, because a driver would change them
	cast        string // the type to which values are cast
	validKeySQL string // SQL that tests whether a key, named v, can be cast; "" if every key can
	lacksZone   bool   // the column has no time zone
	isMoney     bool   // the column has type money, and is read as a plain number
}

// convert returns SQL that converts a sent value to the column's type.
func (c postgresCodec) convert(expression string) string {
	if c.cast != "" {
		expression += "::" + c.cast
	}
	return c.dropZone(expression)
}

// dropZone converts a time to UTC if the column has no time zone, regardless of the session's zone.
func (c postgresCodec) dropZone(expression string) string {
	if c.lacksZone {
		expression = "(" + expression + " AT TIME ZONE 'UTC')"
	}
	return expression
}

func (postgres) codecOf(p *plan, i int) postgresCodec {
	codec, _ := p.codecs[i].native.(postgresCodec)
	return codec
}

// postgresSentTypes are the types as which values are sent, unless their codec has sendAsText.
var postgresSentTypes = map[value.Kind]string{
	value.Text:      "text",
	value.Bytes:     "bytea",
	value.Bool:      "boolean",
	value.UUID:      "uuid",
	value.JSON:      "json",
	value.Int64:     "bigint",
	value.Uint64:    "numeric",
	value.Decimal:   "numeric",
	value.Float64:   "double precision",
	value.Timestamp: "timestamptz",
	value.Date:      "date",
}

// sentType returns the type as which a column's values are sent.
func (s postgres) sentType(p *plan, i int) string {
	if s.codecOf(p, i).sendAsText {
		return "text"
	}
	return postgresSentTypes[p.columns[i].Type.Kind]
}

// columnType returns the type for a new column. Text keys use the C collation, which is faster, and keeps their index
// valid when the operating system's collation rules change.
func (s postgres) columnType(t value.Type, inKey bool) string {
	switch {
	case t.Kind == value.Text && inKey:
		return `text COLLATE "C"`
	case t.Kind == value.Uint64:
		return "numeric(20,0)"
	case t.Kind == value.Decimal:
		return fmt.Sprintf("numeric(%d,%d)", t.Precision, t.Scale)
	}
	return postgresSentTypes[t.Kind]
}

// buildCodec decides how the values of a mapping's column are written to, read from and compared with dbColumn.
func (s postgres) buildCodec(_ *tableInfo, c Column, dbColumn *columnInfo, inKey bool) columnCodec {
	typ := dbColumn.native.(postgresType)
	conversion := postgresConversion{from: c.Type.Kind, to: typ, inKey: inKey}
	native, suitable := conversion.chooseCodec()

	// equalSQL becomes part of the query in compareValuesSQL, where t is the table and u.want is the value to write.
	stored := "t." + s.quote(dbColumn.name)
	wanted := native.convert("u.want")

	codec := columnCodec{
		equalSQL:       s.comparisonSQL(c.Type, typ, stored, wanted),
		storesInstants: !native.lacksZone, // as opposed to wall-clock times; irrelevant for other values
		needsUTC:       !native.lacksZone && conversion.usesSessionZone(),
		trimsSpaces:    inKey && typ.isPaddedText(),
	}
	if !suitable {
		codec.suggestedType = conversion.suggestType()
	}
	if typ.base == "character varying" {
		codec.maxChars = dbColumn.enforced.size // the n of varchar(n)
	}

	native.isMoney = typ.base == "money" && c.Type.Kind.IsNumber()

	// numeric + float would use float arithmetic and round the stored value, so cast the float to numeric first.
	if dbColumn.enforced.mergesFloatExactly(c) {
		native.sendAsText = true
		native.cast = "numeric"
	}
	codec.native = native
	return codec
}

// comparisonSQL returns a condition that is true if writing want would leave column unchanged. It converts want as
// the column would, so that 1.234 matches a stored 1.23:
//
//	t.price::text = u.want::numeric(5,2)::text
//
// It returns "" if the column stores values exactly as they are sent.
func (postgres) comparisonSQL(mapped value.Type, typ postgresType, column, want string) string {
	// char(n) ignores trailing spaces. Casting to it also truncates, so a second comparison uses the whole value.
	hasLength := typ.full != typ.base
	if typ.isPaddedText() && hasLength {
		return column + "::text = " + want + "::" + typ.full + "::text" +
			" AND rtrim(" + column + "::text) = rtrim(" + want + "::text)"
	}
	if typ.base == "jsonb" {
		return column + " = " + want + "::jsonb"
	}

	storedType := typ.base
	if typ.mayRound() {
		storedType = typ.full
	}
	if storedType == postgresSentTypes[mapped.Kind] {
		return ""
	}

	// Compare as text, because types such as json have no = operator.
	return column + "::text = " + want + "::" + storedType + "::text"
}

// findAmbiguity detects a key column whose type or collation can make different keys equal. It returns the reason and
// an ALTER TABLE statement that fixes the column, or the zero ambiguity if there is no problem.
func (s postgres) findAmbiguity(info *tableInfo, mapped value.Type, dbColumn *columnInfo) ambiguity {
	typ := dbColumn.native.(postgresType)
	column := s.quote(dbColumn.name)
	alter := "ALTER TABLE " + info.quotedName + " ALTER COLUMN " + column + " TYPE "

	isText := mapped.Kind == value.Text
	normalizesText := isText && !typ.preservesText()
	roundsNumbers := mapped.Kind.IsNumber() && typ.isFloat()
	if normalizesText || roundsNumbers {
		const inKey = true
		alter += s.columnType(mapped, inKey)
		// A plain cast to text would turn the address 10.0.0.1 into 10.0.0.1/32.
		if typ.base == "inet" {
			alter += " USING abbrev(" + column + ")"
		}
		return ambiguity{reason: ambiguousType(dbColumn), change: alter, converts: roundsNumbers}
	}

	// The collation is recorded only if it is nondeterministic, as a case-insensitive one is.
	if isText && dbColumn.collation != "" {
		return ambiguity{
			reason: fmt.Sprintf("has collation %q, which can treat different keys as equal", dbColumn.collation),
			change: alter + dbColumn.typ + ` COLLATE "C"`,
		}
	}
	return ambiguity{}
}
