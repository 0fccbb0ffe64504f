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

// A postgresConversion decides how to write a mapping's values to a column, whose type may differ from theirs. For
// example:
//
//	from       to         SQL                                  codec
//	Int64      bigint     $1::bigint                           direct
//	Text       inet       $1::text::inet                       viaText
//	Bool       smallint   $1::boolean::integer                 cast
//	Timestamp  timestamp  $1::timestamptz AT TIME ZONE 'UTC'   lacksZone
type postgresConversion struct {
	from  value.Kind
	to    postgresType
	inKey bool // the column is part of the key, so its values are also compared
}

// chooseCodec returns how values are sent and read, and whether the column is suitable for them. The codec is set
// in either case.
func (c postgresConversion) chooseCodec() (codec postgresCodec, suitable bool) {
	fromBytes := c.from == value.Bytes
	toBytes := c.to.naturalKind() == value.Bytes

	switch {
	case c.isHexUUIDKey():
		return c.viaText(), false
	case c.to.category == stringCategory && !fromBytes:
		return c.toStringColumn(), true
	case c.from == value.Text && !toBytes:
		return c.viaText(), !c.normalizesTextKey()
	case c.to.isCustom && fromBytes:
		// A type from an extension may accept bytes.
		return c.direct(), true
	case c.to.isCustom: // an enum, or a type from an extension
		return c.viaText(), true
	default:
		return c.toBuiltinColumn()
	}
}

// isHexUUIDKey reports whether a key column stores UUIDs as hex digits without dashes. A UUID is sent with its
// dashes, so it would find no row there.
func (c postgresConversion) isHexUUIDKey() bool {
	if !c.inKey || c.from != value.UUID {
		return false
	}
	_, size, _ := splitType(c.to.full)
	return c.to.category == stringCategory && size == uuidHexDigits
}

// toStringColumn returns the codec for a column such as text or char(n).
func (c postgresConversion) toStringColumn() postgresCodec {
	if c.from == value.Text {
		if c.to.isPlainText() {
			return c.direct()
		}
		return c.viaText()
	}

	// A UUID or a number can be assigned to a text column, but not compared with it.
	if c.inKey {
		return c.viaText()
	}
	return c.direct()
}

// normalizesTextKey reports whether different texts would become the same key, as 7 and 07 do in an integer column.
func (c postgresConversion) normalizesTextKey() bool {
	switch c.to.naturalKind() {
	case value.Int64, value.UUID, value.Date:
		return c.inKey
	}
	return false
}

// toBuiltinColumn handles the cases that depend on PostgreSQL's casts between built-in types.
func (c postgresConversion) toBuiltinColumn() (codec postgresCodec, suitable bool) {
	columnKind := c.to.naturalKind()
	switch c.from {
	case value.Bool:
		if columnKind == value.Int64 || c.to.base == "numeric" {
			return postgresCodec{cast: "integer"}, true
		}

	case value.Timestamp:
		switch c.to.base {
		case "timestamp without time zone", "date", "time without time zone":
			// These columns receive the time in UTC, regardless of the session's time zone.
			return postgresCodec{lacksZone: true}, true
		case "time with time zone":
			return c.direct(), true
		}

	case value.Date:
		if strings.HasPrefix(c.to.base, "timestamp ") {
			return c.direct(), true
		}

	case value.Int64, value.Uint64, value.Decimal, value.Float64:
		// A uint64 is sent as a numeric, which can't use an integer index, so keys are cast to bigint. A key v that
		// is too large must match no row, rather than fail the cast and with it the whole statement.
		if c.inKey && c.from == value.Uint64 && columnKind == value.Int64 {
			return postgresCodec{cast: "bigint", validKeySQL: "v <= 9223372036854775807"}, true
		}
		if c.to.category == numericCategory {
			return c.direct(), true
		}
		if columnKind == value.JSON {
			return c.viaText(), true
		}
	}
	return c.direct(), columnKind == c.from
}

// direct returns the codec that sends values with their type in postgresSentTypes, and without a cast.
func (postgresConversion) direct() postgresCodec { return postgresCodec{} }

// viaText returns the codec that sends values as text, and casts that to the column's type.
func (c postgresConversion) viaText() postgresCodec {
	codec := postgresCodec{
		sendAsText: true,
		readAsText: c.to.needsTextCast(),
		cast:       c.to.base,
	}
	if c.inKey && c.to.category == enumCategory {
		// A key that isn't one of the enum's labels must match no row, rather than fail the cast.
		codec.validKeySQL = "v = ANY (enum_range(NULL::" + c.to.base + ")::text[])"
	}
	return codec
}

// suggestType returns the type that the mapping should declare, if chooseCodec has found the column unsuitable.
func (c postgresConversion) suggestType() string {
	if c.isHexUUIDKey() {
		return "text"
	}
	columnKind := c.to.naturalKind()
	if columnKind == value.Decimal {
		return "decimal(p,s)"
	}
	return columnKind.String()
}

// usesSessionZone reports whether PostgreSQL may use the session's time zone to convert a value. That applies to a
// timestamp in any column but timestamptz, and to other values if the column can contain a zoned time, as a
// tstzrange or a composite type can.
func (c postgresConversion) usesSessionZone() bool {
	if c.from == value.Timestamp {
		return c.to.base != "timestamp with time zone"
	}
	return strings.Contains(c.to.base, "with time zone") ||
		strings.HasPrefix(c.to.base, "tstz") ||
		c.to.category == compositeCategory
}
