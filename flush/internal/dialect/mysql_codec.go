package dialect

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A mysqlCodec is the MySQL-specific part of a columnCodec.
type mysqlCodec struct {
	form      form
	labels    []string // of an ENUM or SET
	isSet     bool     // the column is a SET
	byOrdinal bool     // a number means an ENUM ordinal or a SET bitmask
}

// A form is the representation in which a column's values are sent or read.
type form int

const (
	asIs     form = iota
	asLabel       // an ENUM or SET label, sent as a string so that it isn't mistaken for an ordinal
	asBytes       // a UUID as 16 bytes
	asNumber      // a BIT, SET or FLOAT as a number, when it is read
	asText        // a number as a string, for a JSON column or a text key column
)

func (mysql) codecOf(p *plan, i int) mysqlCodec {
	codec, _ := p.codecs[i].native.(mysqlCodec)
	return codec
}

// maxOffset is the largest UTC offset that MariaDB accepts for time_zone.
const maxOffset = 13 * time.Hour

func (s mysql) buildCodec(info *tableInfo, c Column, dbColumn *columnInfo, inKey bool) columnCodec {
	t := c.Type
	base, size, _ := splitType(strings.ToLower(dbColumn.typ))
	native, suggestedType := s.chooseConversion(t, dbColumn, base)
	codec := columnCodec{suggestedType: suggestedType, isZoned: base == "timestamp", trimsSpaces: inKey && base == "char"}
	codec.storesInstants = codec.isZoned
	// The server interprets a value for a TIMESTAMP column in the session's zone. A write can only use the
	// application's zone if the value is a time that can be converted to it, and the server accepts its offset.
	canShiftToLocalZone := t.Kind == value.Timestamp && info.localZone.offset <= maxOffset
	codec.needsUTC = codec.isZoned && !canShiftToLocalZone
	if base == "varchar" {
		codec.maxChars = size
	}
	if inKey && base == "binary" {
		codec.minBytes = max(size, 1)
	}
	native = native.adaptToColumn(t, dbColumn, base, inKey)
	codec.equalSQL = s.comparisonSQL(t, dbColumn)
	codec.native = native
	if native.form != asIs || native.byOrdinal {
		codec.encode = native.encodeValue
	}
	if native.form == asLabel {
		codec.checkFormat = func(column string, v any) string {
			return checkLabel(column, codec.encodeValue(v), native.labels, inKey)
		}
	}
	if info.usesApplicationFormat(inKey) {
		codec.useHexIfDeclared(t, dbColumn)
	}
	return codec
}

// chooseConversion returns the form in which values are sent. If the column accepts no value, it also returns
// the type that the mapping should have. The server itself converts most texts and numbers.
func (mysql) chooseConversion(t value.Type, c *columnInfo, base string) (codec mysqlCodec, suggestedType string) {
	isTime := t.Kind == value.Timestamp || t.Kind == value.Date
	switch base {
	case "enum", "set":
		switch {
		case t.Kind == value.Text, t.Kind.IsNumber():
			return mysqlCodec{form: asLabel, labels: parseLabels(c.typ)}, ""
		case t.Kind == value.Bool && base == "set" && !isNumeral(parseLabels(c.typ)[0]): // true is the bitmask 1, the first label
			return mysqlCodec{form: asNumber}, ""
		case t.Kind == value.Bool:
			return mysqlCodec{}, "text"
		}
	case "bit":
		switch {
		case t.Kind.IsNumber():
			return mysqlCodec{form: asNumber}, ""
		case t.Kind != value.Bool && t.Kind != value.Bytes: // the column would take the bytes of a text for its bits
			return mysqlCodec{}, "uint64"
		}
	case "binary":
		if t.Kind == value.UUID && strings.EqualFold(c.typ, "binary(16)") {
			return mysqlCodec{form: asBytes}, ""
		}
	case "tinyint", "smallint", "mediumint", "int", "bigint":
		if isTime || t.Kind == value.UUID {
			return mysqlCodec{}, "int64"
		}
	case "decimal", "float", "double":
		if isTime || t.Kind == value.UUID {
			return mysqlCodec{}, "float64"
		}
		if base == "float" && t.Kind == value.Float64 { // reading it as text would return only 6 digits
			return mysqlCodec{form: asNumber}, ""
		}
	case "date", "datetime", "timestamp":
		if t.Kind == value.Bool || t.Kind == value.UUID {
			return mysqlCodec{}, "text"
		}
	case "json": // only on MySQL, because MariaDB reports JSON columns as longtext
		switch {
		case t.Kind.IsNumber():
			return mysqlCodec{form: asText}, ""
		case t.Kind != value.Text && t.Kind != value.JSON:
			return mysqlCodec{}, "json"
		}
	case "inet4", "inet6", "uuid":
		if t.Kind != value.Text && t.Kind != value.Bytes && t.Kind.String() != base { // a uuid column also accepts the kind uuid
			return mysqlCodec{}, "text"
		}
	}
	return mysqlCodec{}, ""
}

// adaptToColumn adds the rules for numbers in text keys, and for ENUM and SET columns. base is the column's type
// without its size.
func (c mysqlCodec) adaptToColumn(t value.Type, dbColumn *columnInfo, base string, inKey bool) mysqlCodec {
	// Given a number, the server would compare a text column as floats, which rounds the keys and bypasses the index.
	if inKey && t.Kind.IsNumber() && (base == "char" || base == "varchar") {
		c.form = asText
	}
	if base == "enum" || base == "set" {
		// Ordinals would be confused with numeric labels. In a text key, an ordinal and its label would share a row.
		numericLabels := slices.ContainsFunc(parseLabels(dbColumn.typ), isNumeral)
		textKey := inKey && !t.Kind.IsNumber()
		c.byOrdinal = !numericLabels && !textKey
	}
	c.isSet = base == "set"
	return c
}

// encodeValue converts a value to the form in which its column expects it.
func (c mysqlCodec) encodeValue(v any) any {
	if c.byOrdinal {
		if ordinal, err := (value.Type{Kind: value.Uint64}).Convert(value.PlainText(v), value.Rules{}); err == nil {
			return ordinal
		}
	}
	switch c.form {
	case asText:
		return value.PlainText(v)
	case asLabel:
		parts := strings.Split(fmt.Sprint(v), ",")
		if c.isSet { // a SET stores its labels in the order of their declaration
			slices.SortStableFunc(parts, func(a, b string) int { return slices.Index(c.labels, a) - slices.Index(c.labels, b) })
		}
		return strings.Join(parts, ",")
	case asBytes:
		text, _ := v.(string)
		raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
		if err != nil {
			return v
		}
		if len(raw) == uuidBytes {
			return raw
		}
	}
	return v
}

// checkLabel rejects unknown ENUM or SET labels that the server would accept: digits, which it reads as an
// ordinal, and keys with trailing spaces, which it ignores. Intended ordinals are already encoded as numbers, and
// pass.
func checkLabel(column string, encoded any, labels []string, inKey bool) string {
	label, _ := encoded.(string)
	_, err := strconv.ParseInt(strings.TrimSpace(label), 10, 64)
	numeric := err == nil
	isAmbiguous := numeric || (inKey && strings.HasSuffix(label, " "))
	if isAmbiguous && !slices.Contains(labels, label) {
		return fmt.Sprintf("column %q does not allow the value %q", column, label)
	}
	return ""
}

// parseLabels returns the labels of a type such as enum('a','b'), in which a quote is doubled.
func parseLabels(typ string) []string {
	_, list, _ := strings.Cut(typ, "('")
	labels := strings.Split(strings.TrimSuffix(list, "')"), "','")
	return lists.Map(labels, func(label string) string { return strings.ReplaceAll(label, "''", "'") })
}

func isNumeral(text string) bool {
	_, err := value.Type{Kind: value.Float64}.Convert(text, value.Rules{})
	return err == nil
}
