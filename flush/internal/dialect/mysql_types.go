package dialect

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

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

func (mysql) codecOf(p *plan, i int) mysqlCodec {
	codec, _ := p.codecs[i].native.(mysqlCodec)
	return codec
}

// maxIndexBytes is how many bytes a key of an InnoDB index can have.
const maxIndexBytes = 3072

func (mysql) checkTable(t *Table) error {
	bytes := 0
	for _, c := range t.Key {
		bytes += mysqlIndexBytes(c.Type.Kind)
	}
	// The sum assumes the column types that columnType would create. A mapping with KeepsRows is exempt, because the
	// key columns of its table may be shorter or unindexed.
	if bytes > maxIndexBytes && !t.KeepsRows {
		return fmt.Errorf("the key can take %d bytes, but an index is limited to %d: use at most three text columns", bytes, maxIndexBytes)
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

func (s mysql) columnType(t value.Type, inKey bool) string {
	text := "LONGTEXT"
	bytes := "LONGBLOB"
	if inKey {
		text = fmt.Sprintf("VARCHAR(%d)", value.MaxKeyChars)
		bytes = fmt.Sprintf("VARBINARY(%d)", value.MaxKeyBytes)
	}
	switch t.Kind {
	case value.Bytes:
		return bytes
	case value.Decimal:
		return fmt.Sprintf("DECIMAL(%d,%d)", t.Precision, t.Scale)
	}
	if fixed, ok := mysqlFixedTypes[t.Kind]; ok {
		return fixed
	}
	return text + " CHARACTER SET utf8mb4 COLLATE " + s.binaryCollation()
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

// findAmbiguity detects key types that have several spellings of one value, such as 26 and 2026 in a YEAR column.
func (s mysql) findAmbiguity(info *tableInfo, t value.Type, c *columnInfo) ambiguity {
	base, _, _ := splitType(strings.ToLower(c.typ))
	isText := t.Kind == value.Text || t.Kind == value.Bytes
	alter := "ALTER TABLE " + info.quotedName + " MODIFY " + s.quote(c.name) + " "
	// A column that parses text, such as an INT, maps several strings to one value. A string column stores the text
	// itself, so only its collation matters.
	isAmbiguous := isText
	switch base {
	case "char", "binary", "varchar", "varbinary", "enum", "tinytext", "text", "mediumtext", "longtext", "tinyblob", "blob", "mediumblob", "longblob":
		isAmbiguous = false
	case "year", "float", "double":
		isAmbiguous = true
	}
	switch {
	case isAmbiguous:
		change := alter + s.columnType(t, true) + " NOT NULL"
		return ambiguity{reason: ambiguousType(c), change: change, converts: t.Kind != value.Text || c.collation == ""}
	case isText && !comparesBytes(c.collation):
		return ambiguity{
			reason:   fmt.Sprintf("has collation %s, which can treat keys that differ in case or trailing spaces as equal", c.collation),
			change:   alter + c.typ + " CHARACTER SET utf8mb4 COLLATE " + s.binaryCollation() + " NOT NULL",
			converts: t.Kind == value.Bytes,
		}
	}
	return ambiguity{}
}

// comparisonSQL returns a condition that compares the column with one parameter, the wanted value, or "" if the type
// has no such condition. The server rounds that value as it would in a write, which for fractional seconds depends on
// sql_mode.
func (s mysql) comparisonSQL(t value.Type, dbColumn *columnInfo) string {
	base, size, scale := splitType(strings.ToLower(dbColumn.typ))
	column := s.quote(dbColumn.name)
	digits := max(size, 0)
	switch base {
	case "enum", "set", "year", "inet4", "inet6", "uuid":
		return column + " = ?"
	case "time":
		return fmt.Sprintf("%s = CAST(? AS TIME(%d))", column, digits)
	case "datetime", "timestamp":
		return fmt.Sprintf("%s = CAST(? AS DATETIME(%d))", column, digits)
	case "date":
		return column + " = CAST(? AS DATE)"
	case "json":
		return column + " = CAST(? AS JSON)"
	case "char": // it has no trailing spaces, and this collation ignores them
		return "CONVERT(" + column + " USING utf8mb4) COLLATE utf8mb4_bin = ?"
	case "binary": // the server pads it
		return "TRIM(TRAILING X'00' FROM " + column + ") = TRIM(TRAILING X'00' FROM ?)"
	case "decimal":
		return fmt.Sprintf("%s = CAST(? AS DECIMAL(65,%d))", column, scale)
	case "float", "double":
		tolerance := "0"
		if base == "float" { // a FLOAT has 24 bits of precision, and 6e-8 is just over 2^-24
			tolerance = "ABS(" + column + ") * 6e-8"
		}
		if size >= 0 { // FLOAT(7,2) also rounds to two decimals, so allow just over half of the last digit
			tolerance += fmt.Sprintf(" + 0.51e-%d", scale)
		}
		return "ABS(" + column + " - ?) <= " + tolerance
	}
	switch {
	case dbColumn.enforced.family != integerFamily:
		return ""
	case t.Kind == value.Float64: // how a half is rounded depends on the driver's protocol
		return "ABS(" + column + " - ?) <= 0.5"
	}
	return column + " = CAST(? AS DECIMAL(65,0))"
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
