package dialect

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
