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
	validKeySQL string // a condition that the key v is valid for that type, or "" if every key is
	utc         bool   // the column has no time zone
	money       bool   // the column has type money, and is read as a plain number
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
	if c.utc {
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

func (s postgres) buildCodec(_ *tableInfo, c Column, dbColumn *columnInfo, inKey bool) columnCodec {
	typ := dbColumn.native.(postgresType)
	native, suggestedType := s.chooseConversion(c.Type, typ, inKey)
	codec := columnCodec{
		suggestedType:  suggestedType,
		equalSQL:       s.comparisonSQL(c.Type, typ, "t."+s.quote(dbColumn.name), native.convert("u.want")),
		storesInstants: !native.utc,
		needsUTC:       !native.utc && isConvertedInZone(c.Type.Kind, typ),
		trimsSpaces:    inKey && typ.isPaddedText(),
	}
	if typ.base == "character varying" {
		codec.maxChars = dbColumn.enforced.size
	}
	native.money = typ.base == "money" && c.Type.Kind.IsNumber()
	if dbColumn.enforced.mergesFloatExactly(c) { // arithmetic with a float would round the stored number
		native.sendAsText = true
		native.cast = "numeric"
	}
	codec.native = native
	return codec
}

// comparisonSQL returns a condition that is true if column holds what writing want would store, or "" if the column
// stores values as they are sent. For a type that rounds, want is cast with the column's precision, so that 1.234
// matches 1.23 in a numeric(5,2).
func (s postgres) comparisonSQL(t value.Type, c postgresType, column, want string) string {
	typ := c.base
	for _, roundingType := range []string{"numeric", "time", "interval"} {
		if strings.HasPrefix(c.base, roundingType) {
			typ = c.full
		}
	}
	switch {
	case c.isPaddedText() && c.full != c.base: // char(n) ignores trailing spaces
		return column + "::text = " + want + "::" + c.full + "::text AND rtrim(" + column + "::text) = rtrim(" + want + "::text)"
	case c.base == "jsonb":
		return column + " = " + want + "::jsonb"
	case typ != postgresSentTypes[t.Kind]: // compare as text, because types such as json have no = operator
		return column + "::text = " + want + "::" + typ + "::text"
	}
	return ""
}

// chooseConversion returns how values are sent and read. If the column is unsuitable for type t, it also returns
// the type that the mapping should have.
func (postgres) chooseConversion(t value.Type, c postgresType, inKey bool) (codec postgresCodec, suggestedType string) {
	sentAsText := postgresCodec{sendAsText: true, cast: c.base, readAsText: c.needsTextCast()}
	if inKey && c.category == enumCategory {
		sentAsText.validKeySQL = "v = ANY (enum_range(NULL::" + c.base + ")::text[])"
	}
	natural := c.naturalKind()
	_, size, _ := splitType(c.full)
	storesHexUUIDs := t.Kind == value.UUID && c.category == stringCategory && size == uuidHexDigits
	switch {
	case inKey && storesHexUUIDs: // with its dashes, a UUID would find no row
		return sentAsText, "text"
	case c.category == stringCategory && t.Kind != value.Bytes: // a text column accepts everything
		if t.Kind == value.Text && c.isPlainText() {
			return postgresCodec{}, ""
		}
		if t.Kind != value.Text && !inKey {
			return postgresCodec{}, ""
		}
		return sentAsText, "" // text can't be compared with a UUID or a number
	case t.Kind == value.Text && natural != value.Bytes:
		if inKey && (natural == value.Int64 || natural == value.UUID || natural == value.Date) {
			return sentAsText, natural.String() // 7 and 07 would be one row
		}
		return sentAsText, ""
	case c.isCustom && t.Kind == value.Bytes: // a type of an extension may accept bytes
		return postgresCodec{}, ""
	case c.isCustom:
		return sentAsText, ""
	}
	return chooseBuiltinConversion(t, c, inKey, sentAsText)
}

// chooseBuiltinConversion handles the cases that depend on PostgreSQL's casts between built-in types, such as a bool in
// an integer column. sentAsText is the codec that sends the column's values as text.
func chooseBuiltinConversion(t value.Type, c postgresType, inKey bool, sentAsText postgresCodec) (codec postgresCodec, suggestedType string) {
	natural := c.naturalKind()
	switch t.Kind {
	case value.Bool:
		if natural == value.Int64 || c.base == "numeric" {
			return postgresCodec{cast: "integer"}, ""
		}
	case value.Timestamp:
		switch c.base {
		case "timestamp without time zone", "date", "time without time zone":
			return postgresCodec{utc: true}, ""
		case "time with time zone":
			return postgresCodec{}, ""
		}
	case value.Date:
		if strings.HasPrefix(c.base, "timestamp ") {
			return postgresCodec{}, ""
		}
	case value.Int64, value.Uint64, value.Decimal, value.Float64:
		if inKey && t.Kind == value.Uint64 && natural == value.Int64 { // a numeric can't use an index on integers
			return postgresCodec{cast: "bigint", validKeySQL: "v <= 9223372036854775807"}, ""
		}
		if c.category == numericCategory {
			return postgresCodec{}, ""
		}
		if natural == value.JSON {
			return sentAsText, ""
		}
	}
	switch natural {
	case t.Kind:
		return postgresCodec{}, ""
	case value.Decimal:
		return postgresCodec{}, "decimal(p,s)"
	}
	return postgresCodec{}, natural.String()
}

// isConvertedInZone reports whether PostgreSQL may use the session's zone to convert a value for its column.
// That applies to a timestamp in any column but timestamptz, and to other values if the column can contain a zoned
// time, as a tstzrange or a composite type can.
func isConvertedInZone(kind value.Kind, c postgresType) bool {
	if kind == value.Timestamp {
		return c.base != "timestamp with time zone"
	}
	return strings.Contains(c.base, "with time zone") || strings.HasPrefix(c.base, "tstz") || c.category == compositeCategory
}

// findAmbiguity detects key types that normalize or round values. For text keys, it assumes that all but a few
// known types do.
func (s postgres) findAmbiguity(info *tableInfo, t value.Type, dbColumn *columnInfo) ambiguity {
	typ := dbColumn.native.(postgresType)
	column := s.quote(dbColumn.name)
	alter := "ALTER TABLE " + info.quotedName + " ALTER COLUMN " + column + " TYPE "
	isText := t.Kind == value.Text
	keepsText := typ.category == enumCategory || typ.isPlainText() || typ.isPaddedText()
	isFloat := typ.base == "real" || typ.base == "double precision"
	switch {
	case isText && !keepsText, t.Kind.IsNumber() && isFloat:
		alter += s.columnType(t, true)
		if typ.base == "inet" { // as text, an address has /32 at its end
			alter += " USING abbrev(" + column + ")"
		}
		return ambiguity{reason: ambiguousType(dbColumn), change: alter, converts: !isText}
	case isText && dbColumn.collation != "":
		return ambiguity{reason: fmt.Sprintf("has collation %q, which can treat different keys as equal", dbColumn.collation), change: alter + dbColumn.typ + ` COLLATE "C"`}
	}
	return ambiguity{}
}

// naturalKind returns the kind that a mapping should have for a column.
func (t postgresType) naturalKind() value.Kind {
	if strings.HasSuffix(t.base, "[]") {
		return value.Text
	}
	return cmp.Or(parseType(postgresTypes, t.base).kind, value.Text)
}
