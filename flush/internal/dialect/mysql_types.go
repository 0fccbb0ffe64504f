package dialect

import (
	"fmt"
	"strings"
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
