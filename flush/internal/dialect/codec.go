package dialect

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A columnCodec describes how a mapping's values are written to a column and read back. The zero value is for a
// column that stores them unchanged.
type columnCodec struct {
	column   *columnInfo // nil if the column doesn't exist, or the catalog hasn't been read
	enforced sqlType     // the type to which the database converts values, copied from column
	native   any         // database-specific details

	// These fields describe a mismatch between the mapping's type and the column's.
	suggestedType string // the mapping type to suggest if the column accepts no value of the current one
	loss          string // a database-specific warning that the column alters values
	roundsSums    bool   // the column stores the mapping's exact numbers as floats, so adding to it would round

	// equalSQL is a condition that tests whether the column holds a value, such as opens = CAST(? AS TIME(0)).
	// It is set if the column may round or reformat values, such as 09:30 to 09:30:00.
	equalSQL string

	// These fields describe the format in which values are sent.
	encode func(v any) any // converts a value for the column; nil if none needs converting
	isHex  bool            // UUIDs are stored without dashes

	// A time column stores either instants, like MySQL's TIMESTAMP, or wall-clock times, like its DATETIME.
	storesInstants bool
	isZoned        bool           // instants only: the column interprets times in the session's time zone
	needsUTC       bool           // instants only: write in UTC, as the application's time zone would alter values
	storedIn       *time.Location // wall-clock times only: their time zone, or nil

	// The database would silently alter values outside these limits, so codec_limits.go rejects them.
	maxChars    int                               // trailing spaces beyond this length are truncated
	minBytes    int                               // shorter keys are padded
	trimsSpaces bool                              // keys lose their trailing spaces
	resolution  time.Duration                     // times in a key are rounded to a multiple of this
	rounding    roundingRule                      // which numbers lose digits
	checkFormat func(column string, v any) string // returns why the column would misinterpret v, or ""
}

// newCodec completes the database's codec for a column with the rules that all databases share. inKey says
// whether the column is part of the row's key.
func newCodec(info *tableInfo, mapped Column, inKey bool) columnCodec {
	dbColumn := info.findColumn(mapped.Name)
	if dbColumn == nil {
		return columnCodec{}
	}

	codec := info.server.buildCodec(info, mapped, dbColumn, inKey)
	codec.column = dbColumn
	codec.enforced = dbColumn.enforced

	codec.rounding = dbColumn.enforced.findRounding(mapped)
	if dbColumn.enforced.family == floatFamily && mapped.Type.Kind != value.Float64 {
		codec.roundsSums = true
	}

	// An instant is the same in any zone, so the mapping's time zone only applies to wall-clock times.
	if mapped.StoredIn != nil && !codec.storesInstants {
		codec.useWallClock(mapped.StoredIn)
	}
	if inKey && mapped.Type.Kind == value.Timestamp {
		codec.resolution = dbColumn.enforced.resolution()
	}
	return codec
}

// useWallClock makes the codec store times as wall-clock times in zone.
func (c *columnCodec) useWallClock(zone *time.Location) {
	c.storedIn = zone
	c.encode = func(v any) any { return toLocal(v, zone) }
}

// useHexIfDeclared omits the dashes of UUIDs if the column is declared as char(32) or varchar(32), which only has room
// for the hex digits. Web frameworks store UUIDs in such columns the same way.
func (c *columnCodec) useHexIfDeclared(t value.Type, dbColumn *columnInfo) {
	base, size, _ := splitType(strings.ToLower(dbColumn.typ))
	if t.Kind == value.UUID && size == uuidHexDigits && strings.HasSuffix(base, "char") {
		c.isHex = true
		c.encode = func(v any) any { return strings.ReplaceAll(value.PlainText(v), "-", "") }
	}
}

// The sizes of a UUID without dashes.
const (
	uuidBytes     = 16
	uuidHexDigits = 32
)

// encodeValue returns a value in the format that its column needs.
func (c *columnCodec) encodeValue(v any) any {
	if c.encode == nil || v == nil {
		return v
	}
	// An Unreadable came from the column, so it already has the column's format.
	if _, isUnreadable := v.(Unreadable); isUnreadable {
		return v
	}
	return c.encode(v)
}
