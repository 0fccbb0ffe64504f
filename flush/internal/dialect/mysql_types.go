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

// A mysqlFit is the MySQL-specific part of a columnCodec.
type mysqlFit struct {
	form    form
	labels  []string // of an ENUM or SET
	set     bool     // the column is a SET
	byPlace bool     // a number means an ENUM ordinal or a SET bitmask
}

// A form is the representation in which a column's values are sent or read.
type form int

const (
	asIs     form = iota
	asLabel       // an ENUM or SET label, sent as a string so that it isn't mistaken for an ordinal
	asBytes       // a UUID as 16 bytes
	asNumber      // a BIT, SET or FLOAT as a number, when it is read
	asText        // a number as a text: JSON needs one, and a text key would be compared with rounded numbers, without its index
)

// encodeValue implements columnCodec.encode.
func (f mysqlFit) encodeValue(v any) any {
	if f.byPlace {
		if place, err := (value.Type{Kind: value.Uint64}).Convert(value.Spell(v), value.Rules{}); err == nil {
			return place
		}
	}
	switch f.form {
	case asText:
		return value.Spell(v)
	case asLabel:
		parts := strings.Split(fmt.Sprint(v), ",")
		if f.set { // a SET has its labels in its own order
			slices.SortStableFunc(parts, func(a, b string) int { return slices.Index(f.labels, a) - slices.Index(f.labels, b) })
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

func (mysql) fitOf(p *plan, i int) mysqlFit {
	f, _ := p.fits[i].native.(mysqlFit)
	return f
}

// maxIndexBytes is how many bytes a key of an InnoDB index can have.
const maxIndexBytes = 3072

func (mysql) checkTable(t *Table) error {
	bytes := 0
	for _, c := range t.Key {
		bytes += mysqlIndexBytes(c.Type.Kind)
	}
	if bytes > maxIndexBytes && !t.KeepsRows { // such a table may have shorter columns, or no index
		return fmt.Errorf("a key of up to %d bytes: an index holds %d, enough for three text columns", bytes, maxIndexBytes)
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
	return 8
}

// binaryCollation returns the collation that compares bytes, and does not ignore spaces at the end.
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

// maxOffset is the largest offset that MariaDB takes for a zone.
const maxOffset = 13 * time.Hour

func (s mysql) fitColumn(info *tableInfo, c Column, has *columnInfo, inKey bool) fit {
	t := c.Type
	base, size, _ := splitType(strings.ToLower(has.typ))
	own, betterType := s.chooseConversion(t, has, base)
	f := fit{betterType: betterType, isZoned: base == "timestamp", trimsSpaces: inKey && base == "char"}
	f.keepsMoments = f.isZoned
	f.needsUTC = f.isZoned && (t.Kind != value.Timestamp || info.localZone.offset > maxOffset)
	if base == "varchar" {
		f.maxChars = size
	}
	if inKey && base == "binary" {
		f.minBytes = max(size, 1)
	}
	if inKey && t.Kind.IsNumber() && (base == "char" || base == "varchar") {
		own.form = asText
	}
	if base == "enum" || base == "set" {
		// Ordinals would be confused with numeric labels. In a text key, an ordinal and its label would share a row.
		numericLabels := slices.ContainsFunc(parseLabels(has.typ), isNumeral)
		textKey := inKey && !t.Kind.IsNumber()
		own.byPlace = !numericLabels && !textKey
	}
	own.set = base == "set"
	f.same = s.comparisonText(t, has)
	f.native = own
	if own.form != asIs || own.byPlace {
		f.encode = own.encodeValue
	}
	if own.form == asLabel {
		f.checkFormat = func(column string, v any) string { return checkLabel(column, f.encodeValue(v), own.labels, inKey) }
	}
	if info.usesApplicationFormat(inKey) {
		f.useHexIfDeclared(t, has)
	}
	return f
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
		return fmt.Sprintf("the column %q does not have the label %q", column, label)
	}
	return ""
}

// findAmbiguity detects key types that have several spellings of one value, such as 26 and 2026 in a YEAR column.
func (s mysql) findAmbiguity(info *tableInfo, t value.Type, c *columnInfo) ambiguity {
	base, _, _ := splitType(strings.ToLower(c.typ))
	isText := t.Kind == value.Text || t.Kind == value.Bytes
	alter := "ALTER TABLE " + info.name + " MODIFY " + s.quote(c.name) + " "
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
		return ambiguity{why: ambiguousType(c), change: change, converts: t.Kind != value.Text || c.collate == ""}
	case isText && !comparesBytes(c.collate):
		return ambiguity{
			why:      fmt.Sprintf("has the collation %s, for which keys that differ in case or in spaces at the end can be equal", c.collate),
			change:   alter + c.typ + " CHARACTER SET utf8mb4 COLLATE " + s.binaryCollation() + " NOT NULL",
			converts: t.Kind == value.Bytes,
		}
	}
	return ambiguity{}
}

// comparisonText returns columnCodec.equalSQL, with a parameter for the wanted value. The server rounds that value
// as it would in a write, which for fractional seconds depends on sql_mode.
func (s mysql) comparisonText(t value.Type, has *columnInfo) string {
	base, size, scale := splitType(strings.ToLower(has.typ))
	column := s.quote(has.name)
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
	case "char": // it has no spaces at the end, and this collation ignores them
		return "CONVERT(" + column + " USING utf8mb4) COLLATE utf8mb4_bin = ?"
	case "binary": // the server fills it up
		return "TRIM(TRAILING X'00' FROM " + column + ") = TRIM(TRAILING X'00' FROM ?)"
	case "decimal":
		return fmt.Sprintf("%s = CAST(? AS DECIMAL(65,%d))", column, scale)
	case "float", "double":
		tolerance := "0"
		if base == "float" { // it has 24 bits
			tolerance = "ABS(" + column + ") * 6e-8"
		}
		if size >= 0 {
			tolerance += fmt.Sprintf(" + 0.51e-%d", scale)
		}
		return "ABS(" + column + " - ?) <= " + tolerance
	}
	switch {
	case has.enforced.family != integerFamily:
		return ""
	case t.Kind == value.Float64: // how a half is rounded depends on the driver's protocol
		return "ABS(" + column + " - ?) <= 0.5"
	}
	return column + " = CAST(? AS DECIMAL(65,0))"
}

// chooseConversion returns the form in which values are sent. If the column accepts no value, it also returns
// the type that the mapping should have. The server itself converts most texts and numbers.
func (mysql) chooseConversion(t value.Type, c *columnInfo, base string) (f mysqlFit, betterType string) {
	isTime := t.Kind == value.Timestamp || t.Kind == value.Date
	switch base {
	case "enum", "set":
		switch {
		case t.Kind == value.Text, t.Kind.IsNumber():
			return mysqlFit{form: asLabel, labels: parseLabels(c.typ)}, ""
		case t.Kind == value.Bool && base == "set" && !isNumeral(parseLabels(c.typ)[0]): // true is its first label
			return mysqlFit{form: asNumber}, ""
		case t.Kind == value.Bool:
			return mysqlFit{}, "text"
		}
	case "bit":
		switch {
		case t.Kind.IsNumber():
			return mysqlFit{form: asNumber}, ""
		case t.Kind != value.Bool && t.Kind != value.Bytes: // the column would take the bytes of a text for its bits
			return mysqlFit{}, "uint64"
		}
	case "binary":
		if t.Kind == value.UUID && strings.EqualFold(c.typ, "binary(16)") {
			return mysqlFit{form: asBytes}, ""
		}
	case "tinyint", "smallint", "mediumint", "int", "bigint":
		if isTime || t.Kind == value.UUID {
			return mysqlFit{}, "int64"
		}
	case "decimal", "float", "double":
		if isTime || t.Kind == value.UUID {
			return mysqlFit{}, "float64"
		}
		if base == "float" && t.Kind == value.Float64 { // as a text it has 6 digits
			return mysqlFit{form: asNumber}, ""
		}
	case "date", "datetime", "timestamp":
		if t.Kind == value.Bool || t.Kind == value.UUID {
			return mysqlFit{}, "text"
		}
	case "json": // of MySQL: MariaDB's is a text
		switch {
		case t.Kind.IsNumber():
			return mysqlFit{form: asText}, ""
		case t.Kind != value.Text && t.Kind != value.JSON:
			return mysqlFit{}, "json"
		}
	case "inet4", "inet6", "uuid":
		if t.Kind != value.Text && t.Kind != value.Bytes && t.Kind.String() != base {
			return mysqlFit{}, "text"
		}
	}
	return mysqlFit{}, ""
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
