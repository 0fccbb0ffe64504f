package dialect

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// maxIndexBytes is how many bytes a key of an InnoDB index can have.
const maxIndexBytes = 3072

// checkTable rejects a mapping whose key is too long for an index.
func (mysql) checkTable(t *Table) error {
	bytes := 0
	for _, c := range t.Key {
		bytes += mysqlIndexBytes(c.Type.Kind)
	}
	// The sum assumes the column types that Lockkeeper would create. Rows that outlive their Redis keys may be in the
	// application's own table, whose key columns can be shorter or unindexed.
	if bytes > maxIndexBytes && !t.KeepsRows {
		return fmt.Errorf("the key can take %d bytes, but an index is limited to %d: "+
			"use at most three text columns", bytes, maxIndexBytes)
	}
	return nil
}

// mysqlIndexBytes returns the most bytes that a key column from columnType takes in an index.
func mysqlIndexBytes(kind value.Kind) int {
	switch kind {
	case value.Text:
		return utf8.UTFMax * value.MaxKeyChars
	case value.Bytes:
		return value.MaxKeyBytes
	case value.UUID:
		return 36 // CHAR(36) in ASCII
	case value.Date:
		return 3
	}
	return 8 // such as BIGINT or DATETIME(6)
}

// binaryCollation returns the collation that compares bytes, and does not ignore trailing spaces.
// With any other collation, two Redis keys could have one row.
func (s mysql) binaryCollation() string {
	if s.isMariaDB {
		return "utf8mb4_nopad_bin"
	}
	return "utf8mb4_0900_bin"
}

// comparesBytes reports whether a collation compares all bytes. A column of bytes has no collation.
func comparesBytes(collation string) bool {
	return collation == "" || collation == "binary" ||
		strings.HasSuffix(collation, "_nopad_bin") || strings.HasSuffix(collation, "_0900_bin")
}

// mysqlFixedTypes are the types of the kinds that have neither a length nor digits.
var mysqlFixedTypes = map[value.Kind]string{
	value.Int64:     "BIGINT",
	value.Uint64:    "BIGINT UNSIGNED",
	value.Float64:   "DOUBLE",
	value.Bool:      "BOOLEAN",
	value.Timestamp: "DATETIME(6)",
	value.Date:      "DATE",
	value.UUID:      "CHAR(36) CHARACTER SET ascii COLLATE ascii_bin",
}

// columnType returns the type to use in CREATE TABLE. Key columns get a length, so that they can be indexed.
func (s mysql) columnType(t value.Type, inKey bool) string {
	if fixed, ok := mysqlFixedTypes[t.Kind]; ok {
		return fixed
	}

	switch t.Kind {
	case value.Decimal:
		return fmt.Sprintf("DECIMAL(%d,%d)", t.Precision, t.Scale)
	case value.Bytes:
		if inKey {
			return fmt.Sprintf("VARBINARY(%d)", value.MaxKeyBytes)
		}
		return "LONGBLOB"
	}

	textType := "LONGTEXT"
	if inKey {
		textType = fmt.Sprintf("VARCHAR(%d)", value.MaxKeyChars)
	}
	return textType + " CHARACTER SET utf8mb4 COLLATE " + s.binaryCollation()
}

// findAmbiguity explains how a key column's type or collation can treat different values as equal, and how to fix
// that. It returns the zero value if the column keeps all values apart.
func (s mysql) findAmbiguity(info *tableInfo, t value.Type, dbColumn *columnInfo) ambiguity {
	alter := "ALTER TABLE " + info.quotedName + " MODIFY " + s.quote(dbColumn.name) + " "

	if s.typeConflatesKeys(t.Kind, dbColumn) {
		const inKey = true
		// Unless both sides are text, a comparison converts the key, so the text 7up may find the number 7.
		comparesAsText := t.Kind == value.Text && dbColumn.collation != ""
		return ambiguity{
			reason:   ambiguousType(dbColumn),
			change:   alter + s.columnType(t, inKey) + " NOT NULL",
			converts: !comparesAsText,
		}
	}

	if isTextOrBytes(t.Kind) && !comparesBytes(dbColumn.collation) {
		const reason = "has collation %s, which can treat keys that differ in case or trailing spaces as equal"
		return ambiguity{
			reason:   fmt.Sprintf(reason, dbColumn.collation),
			change:   alter + dbColumn.typ + " CHARACTER SET utf8mb4 COLLATE " + s.binaryCollation() + " NOT NULL",
			converts: t.Kind == value.Bytes,
			onlyPads: strings.HasSuffix(dbColumn.collation, "_bin"),
		}
	}
	return ambiguity{}
}

// typeConflatesKeys reports whether the column's type can store two different keys as the same value.
func (mysql) typeConflatesKeys(kind value.Kind, dbColumn *columnInfo) bool {
	base, _, _ := splitType(strings.ToLower(dbColumn.typ))
	switch base {
	case "char", "binary", "varchar", "varbinary", "enum",
		"tinytext", "text", "mediumtext", "longtext",
		"tinyblob", "blob", "mediumblob", "longblob":
		// A string column stores the text itself, so only its collation matters.
		return false
	case "year", "float", "double":
		// A YEAR column stores 26 as 2026, and floats are rounded.
		return true
	}
	// Any other column parses text. An INT, for example, stores both "7" and "07" as 7.
	return isTextOrBytes(kind)
}

func isTextOrBytes(kind value.Kind) bool { return kind == value.Text || kind == value.Bytes }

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
	return raw, err == nil && len(raw) == uuidBytes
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
