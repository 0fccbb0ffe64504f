package dialect

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
