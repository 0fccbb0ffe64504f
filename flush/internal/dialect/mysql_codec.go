package dialect

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A mysqlCodec is the MySQL-specific part of a columnCodec. The server converts most texts and numbers by itself, so
// the zero value suits most columns.
//
// The main exceptions are ENUM and SET, which accept a label, or a number as an ordinal or a bitmask:
//
//	column              value     sent as  stored
//	enum('low','high')  high      'high'   'high'
//	enum('low','high')  2         2        'high'
//	enum('2','5')       2         '2'      '2'
//	set('a','b')        3         3        'a,b'
type mysqlCodec struct {
	form      form
	labels    []string // of an ENUM or SET
	isSet     bool     // the column is a SET
	byOrdinal bool     // an unsigned integer is sent as an ENUM ordinal or a SET bitmask, regardless of form
}

// A form is the representation in which a column's values are sent or read.
type form int

const (
	asIs     form = iota
	asLabel       // an ENUM or SET label, sent as a string so that it isn't mistaken for an ordinal
	asBytes       // a UUID as 16 bytes
	asNumber      // a BIT, SET or FLOAT, read with + 0 so that the server returns a number
	asText        // a number as a string, for a JSON column or a text key column
)

func (mysql) codecOf(p *plan, i int) mysqlCodec {
	codec, _ := p.codecs[i].native.(mysqlCodec)
	return codec
}

// maxOffset is the largest UTC offset that MariaDB accepts for time_zone.
const maxOffset = 13 * time.Hour

// buildCodec decides how the values of mapped column c are written to dbColumn and read back.
func (s mysql) buildCodec(info *tableInfo, c Column, dbColumn *columnInfo, inKey bool) columnCodec {
	base, size, _ := splitType(strings.ToLower(dbColumn.typ))
	pair := mysqlPairing{
		kind:     c.Type.Kind,
		declared: dbColumn.typ,
		base:     base,
		inKey:    inKey,
	}
	native := pair.newNativeCodec()
	codec := columnCodec{
		native:        native,
		suggestedType: pair.suggestMappingType(),
		equalSQL:      s.comparisonSQL(c.Type, dbColumn),
	}

	switch base {
	case "timestamp":
		codec.isZoned = true
		codec.storesInstants = true
		// The server reads a TIMESTAMP in the session's time zone, which is normally the application's. Use UTC if we
		// can't convert the values to that zone, or if the server would reject its offset.
		codec.needsUTC = c.Type.Kind != value.Timestamp || info.localZone.offset > maxOffset
	case "varchar":
		codec.maxChars = size
	case "char":
		// The column drops trailing spaces, which would give two keys the same row.
		codec.trimsSpaces = inKey
	case "binary":
		// The column pads short values, which would also give two keys the same row.
		if inKey {
			codec.minBytes = max(size, 1)
		}
	}

	if native.form != asIs || native.byOrdinal {
		codec.encode = native.encodeValue
	}
	if native.form == asLabel {
		codec.checkFormat = func(column string, v any) string {
			return pair.checkLabel(column, codec.encodeValue(v), native.labels)
		}
	}
	if info.usesApplicationFormat(inKey) {
		codec.useHexIfDeclared(c.Type, dbColumn)
	}
	return codec
}

// A mysqlPairing is the kind of a mapping's values, together with the type of the column that stores them.
type mysqlPairing struct {
	kind     value.Kind
	declared string // the column's type, such as binary(16)
	base     string // the same without its size or labels, such as binary
	inKey    bool
}

func (p mysqlPairing) newNativeCodec() mysqlCodec {
	codec := mysqlCodec{form: p.chooseForm(), isSet: p.base == "set"}
	if p.base != "enum" && p.base != "set" {
		return codec
	}

	labels := parseLabels(p.declared)
	if codec.form == asLabel {
		codec.labels = labels
	}

	// Ordinals are ambiguous if a label is a number, or in a text key, where "2" and "high" would write the same row.
	hasNumericLabels := slices.ContainsFunc(labels, isNumeral)
	isTextKey := p.inKey && !p.kind.IsNumber()
	codec.byOrdinal = !hasNumericLabels && !isTextKey
	return codec
}

func (p mysqlPairing) chooseForm() form {
	switch p.base {
	case "enum", "set":
		if p.kind == value.Text || p.kind.IsNumber() {
			return asLabel
		}
		if p.kind == value.Bool && p.acceptsBoolAsBitmask() {
			return asNumber
		}
	case "bit":
		if p.kind.IsNumber() {
			return asNumber
		}
	case "binary":
		if p.kind == value.UUID && strings.EqualFold(p.declared, "binary(16)") {
			return asBytes
		}
	case "float":
		// Reading a FLOAT as text would return only 6 digits.
		if p.kind == value.Float64 {
			return asNumber
		}
	case "json":
		// This only occurs on MySQL, because MariaDB reports JSON columns as longtext.
		if p.kind.IsNumber() {
			return asText
		}
	case "char", "varchar":
		// Given a number, the server would compare the column as floats, which rounds the keys and bypasses the index.
		if p.inKey && p.kind.IsNumber() {
			return asText
		}
	}
	return asIs
}

// acceptsBoolAsBitmask reports whether the column is a SET in which true, the bitmask 1, stands for the first label.
func (p mysqlPairing) acceptsBoolAsBitmask() bool {
	return p.base == "set" && !isNumeral(parseLabels(p.declared)[0])
}

// suggestMappingType returns the type that the mapping should have if the column accepts no value of its current
// kind. It returns "" if the kind is usable.
func (p mysqlPairing) suggestMappingType() string {
	kind := p.kind
	isTimeOrUUID := kind == value.Timestamp || kind == value.Date || kind == value.UUID

	switch p.base {
	case "enum", "set":
		if kind == value.Bool && !p.acceptsBoolAsBitmask() {
			return "text"
		}
	case "bit":
		// Given a text, the column would use its bytes as the bits.
		if !kind.IsNumber() && kind != value.Bool && kind != value.Bytes {
			return "uint64"
		}
	case "tinyint", "smallint", "mediumint", "int", "bigint":
		if isTimeOrUUID {
			return "int64"
		}
	case "decimal", "float", "double":
		if isTimeOrUUID {
			return "float64"
		}
	case "date", "datetime", "timestamp":
		if kind == value.Bool || kind == value.UUID {
			return "text"
		}
	case "json":
		if !kind.IsNumber() && kind != value.Text && kind != value.JSON {
			return "json"
		}
	case "inet4", "inet6":
		if !isTextOrBytes(kind) {
			return "text"
		}
	case "uuid":
		if !isTextOrBytes(kind) && kind != value.UUID {
			return "text"
		}
	}
	return ""
}

// checkLabel returns why a string must be rejected, or "". Most unknown labels fail on the server, but
// enum('low','high') would silently store both "2" and "high " as 'high'.
func (p mysqlPairing) checkLabel(column string, encoded any, labels []string) string {
	label, isLabel := encoded.(string)
	if !isLabel {
		// An intended ordinal has already been encoded as a number.
		return ""
	}

	_, err := strconv.ParseInt(strings.TrimSpace(label), 10, 64)
	looksLikeOrdinal := err == nil
	isPaddedKey := p.inKey && strings.HasSuffix(label, " ")
	if (looksLikeOrdinal || isPaddedKey) && !slices.Contains(labels, label) {
		return fmt.Sprintf("column %q does not allow the value %q", column, label)
	}
	return ""
}

// encodeValue converts a value to the form in which its column expects it.
func (c mysqlCodec) encodeValue(v any) any {
	if c.byOrdinal {
		unsigned := value.Type{Kind: value.Uint64}
		if ordinal, err := unsigned.Convert(value.PlainText(v), value.Rules{}); err == nil {
			return ordinal
		}
	}

	switch c.form {
	case asText:
		return value.PlainText(v)
	case asLabel:
		if c.isSet {
			return sortSetLabels(fmt.Sprint(v), c.labels)
		}
		return fmt.Sprint(v)
	case asBytes:
		if raw, ok := packUUID(v); ok {
			return raw
		}
	}
	return v
}

// sortSetLabels puts comma-separated labels into the order of their declaration, which is how a SET stores them.
func sortSetLabels(text string, declared []string) string {
	labels := strings.Split(text, ",")
	slices.SortStableFunc(labels, func(a, b string) int {
		return slices.Index(declared, a) - slices.Index(declared, b)
	})
	return strings.Join(labels, ",")
}

// packUUID converts the text of a UUID to its 16 bytes.
func packUUID(v any) (raw []byte, ok bool) {
	text, _ := v.(string)
	raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil {
		return nil, false
	}
	return raw, len(raw) == uuidBytes
}

// parseLabels returns the labels of a type such as enum('a','b'), in which a quote is doubled.
func parseLabels(typ string) []string {
	_, inside, _ := strings.Cut(typ, "('")
	inside = strings.TrimSuffix(inside, "')")

	labels := strings.Split(inside, "','")
	for i, label := range labels {
		labels[i] = strings.ReplaceAll(label, "''", "'")
	}
	return labels
}

func isNumeral(text string) bool {
	_, err := value.Type{Kind: value.Float64}.Convert(text, value.Rules{})
	return err == nil
}
