package dialect

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A mysqlFit is fit.native.
type mysqlFit struct {
	form    form
	labels  []string // of an ENUM or SET
	set     bool     // the column is a SET
	byPlace bool     // a number is the place of a label, or the bits of a SET
}

// A form is how a column needs a value, if not as it is.
type form int

const (
	asLabel  form = iota + 1 // a label of an ENUM or SET, which would take a number for a place in its list
	asBytes                  // a UUID as 16 bytes
	asNumber                 // a BIT, SET or FLOAT as a number, when it is read
	asText                   // a number as a text: JSON needs one, and a text key would be compared with rounded numbers, without its index
)

// encodeValue is fit.encode.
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
		if raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", "")); err == nil && len(raw) == 16 {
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
	widths := map[value.Kind]int{value.Text: 4 * value.MaxKeyChars, value.Bytes: value.MaxKeyBytes, value.UUID: 36, value.Date: 3}
	bytes := 0
	for _, c := range t.Key {
		bytes += cmp.Or(widths[c.Type.Kind], 8)
	}
	if bytes > maxIndexBytes && !t.KeepsRows { // such a table may have shorter columns, or no index
		return fmt.Errorf("a key of up to %d bytes: an index holds %d, enough for three text columns", bytes, maxIndexBytes)
	}
	return nil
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
	value.Int64: "BIGINT", value.Uint64: "BIGINT UNSIGNED", value.Float64: "DOUBLE", value.Bool: "BOOLEAN",
	value.Timestamp: "DATETIME(6)", value.Date: "DATE", value.UUID: "CHAR(36) CHARACTER SET ascii COLLATE ascii_bin",
}

func (s mysql) columnType(t value.Type, inKey bool) string {
	text, bytes := "LONGTEXT", "LONGBLOB"
	if inKey {
		text, bytes = fmt.Sprintf("VARCHAR(%d)", value.MaxKeyChars), fmt.Sprintf("VARBINARY(%d)", value.MaxKeyBytes)
	}
	switch t.Kind {
	case value.Bytes:
		return bytes
	case value.Decimal:
		return fmt.Sprintf("DECIMAL(%d,%d)", t.Precision, t.Scale)
	}
	return cmp.Or(mysqlFixedTypes[t.Kind], text+" CHARACTER SET utf8mb4 COLLATE "+s.binaryCollation())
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
	// Among labels that are numbers, a place would be taken for a label. In a text key, the place and
	// its label would be two keys with one row.
	own.byPlace = (base == "enum" || base == "set") && !slices.ContainsFunc(parseLabels(has.typ), isNumeral) && (!inKey || t.Kind.IsNumber())
	own.set = base == "set"
	f.same = s.comparisonText(t, has)
	f.native = own
	if own.form != 0 || own.byPlace {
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

// checkLabel refuses digits that are no label of an ENUM or SET, unless they are meant as a place in its
// list, as the server takes them. In a key it refuses spaces at the end, which the server ignores. The server
// refuses other wrong texts by itself.
func checkLabel(column string, encoded any, labels []string, inKey bool) string {
	label, _ := encoded.(string)
	_, err := strconv.ParseInt(strings.TrimSpace(label), 10, 64)
	isAmbiguous := err == nil || (inKey && strings.HasSuffix(label, " "))
	if isAmbiguous && !slices.Contains(labels, label) {
		return fmt.Sprintf("the column %q does not have the label %q", column, label)
	}
	return ""
}

// findAmbiguity finds the types that have several formats of a value: the YEAR 26 is 2026.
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

// comparisonText returns fit.same, with a parameter for the wanted value. The server rounds that as in a write: a
// fraction of a second up or down, by its sql_mode.
func (s mysql) comparisonText(t value.Type, has *columnInfo) string {
	base, size, scale := splitType(strings.ToLower(has.typ))
	column, digits := s.quote(has.name), max(size, 0)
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
