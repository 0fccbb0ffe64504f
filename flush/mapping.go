package flush

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Mapping says which keys become rows of which table, and how.
type Mapping struct {
	// Keys is the pattern of the keys: literal text with parts in braces, such as
	// "player:{id}:stats:{day}". A part matches at least one byte, up to the first
	// occurrence of the text that follows it. It matches no colon, so "player:{id}"
	// leaves "player:7:stats" to another mapping; {id*} also matches colons. The parts
	// are the row's primary key. The first mapping that matches a key gets it. Doubled braces
	// match braces of the key: "player:{{players}}:{id}" matches player:{players}:7.
	Keys string

	// Source is the type of the keys. The zero value is Hashes.
	Source Source

	// Table is the table's name. On PostgreSQL a schema may stand before it, and on MySQL and
	// MariaDB a database: "shop.orders".
	Table string

	// Key has a column for each part of the pattern. Its type must have one spelling per
	// value: Text, Bytes, Int64, Uint64, Date or UUID. An integer has no leading zeros, and
	// a UUID is in lower case; a key with another spelling is parked. A column with an
	// empty Field takes the part with the column's name.
	Key []Column

	// Columns are set from the value.
	Columns []Column

	// Missing says what to do with a changed key that no longer exists: it has
	// expired, was evicted, or was deleted without a mark. The zero value is Keep.
	Missing Missing

	// Limit is the largest number of elements of a set, list or sorted set. A larger key is
	// parked, because all its rows are written in one transaction. 0 means 10,000.
	Limit int

	// Scan is for applications that do not mark their changes. It is how often the active
	// process compares all keys of the mapping with their last digests, and marks those
	// that differ. 0 means never. Redis keeps a digest of each key for this.
	Scan time.Duration

	// ScanDeletes is the largest share of the keys, from 0 to 1, whose rows one scan may
	// delete because the keys no longer exist. If more keys are missing, the scan deletes
	// none, so that an emptied Redis does not empty the database. 0 deletes none.
	ScanDeletes float64

	// Create makes the table if it does not exist.
	Create bool
}

// A Source is the type of keys on Redis. It decides how they become rows.
type Source string

// The sources. Each element of a set, list or sorted set is a row, and all rows of a key
// are replaced in one transaction. The comments name the fields that columns can take. If a
// key has several rows, the first of these fields is the last column of the primary key.
const (
	Hashes     Source = "hash"   // one row: columns take fields
	Strings    Source = "string" // one row: columns take "value"
	Documents  Source = "json"   // strings that are JSON, one row: columns take paths
	Sets       Source = "set"    // columns take "member"
	Lists      Source = "list"   // columns take "position", from 0, and "value"
	SortedSets Source = "zset"   // columns take "member" and "score"
	Streams    Source = "stream" // each entry is a row that stays: columns take "id" and fields
)

// source returns the mapping's source, and Hashes for the zero value.
func (m *Mapping) source() Source {
	if m.Source == "" {
		return Hashes
	}
	return m.Source
}

const defaultLimit = 10_000

// MaxLimit is the largest Mapping.Limit.
const MaxLimit = 1_000_000

// MinScan is the shortest Mapping.Scan.
const MinScan = time.Second

// A Missing says what to do with a changed key that no longer exists.
type Missing string

// The policies. A missing key may have expired, so only Delete deletes its row.
const (
	Keep   Missing = "keep"   // leave the row as it is
	Park   Missing = "park"   // keep the row, and park the key
	Delete Missing = "delete" // delete the row
)

// VersionColumn is a column that every mapped table needs. It says which batch of which
// epoch wrote the row last.
const VersionColumn = dialect.VersionColumn

// Check returns everything that is wrong with the mapping, joined, or nil.
func (m *Mapping) Check() error {
	errs := []error{dialect.CheckTableName(m.Table)}
	p, err := rows.ParsePattern(m.Keys)
	errs = append(errs, err)
	if err == nil {
		errs = append(errs, m.checkKey(p.Parts)...)
	}
	errs = append(errs, m.checkColumns()...)
	switch m.Missing {
	case "", Keep, Park, Delete:
	default:
		errs = append(errs, fmt.Errorf("unknown policy %q for missing keys: keep, park or delete", m.Missing))
	}
	errs = append(errs, m.checkNumbers()...)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("flush: mapping of %q: %w", m.Keys, err)
	}
	return nil
}

// Covers reports whether m matches every key that other matches. Then other gets no key if
// it comes after m. Covers recognizes simple cases only: the same pattern with other names
// of parts, or with {id*} for {id}.
func (m *Mapping) Covers(other *Mapping) bool {
	a, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	b, err := rows.ParsePattern(other.Keys)
	return err == nil && a.Covers(b)
}

func (m *Mapping) checkNumbers() []error {
	var errs []error
	if m.Limit < 0 || m.Limit > MaxLimit {
		errs = append(errs, fmt.Errorf("limit of %d elements: it must be 1 to %d", m.Limit, MaxLimit))
	}
	if m.Scan != 0 && m.Scan < MinScan {
		errs = append(errs, fmt.Errorf("scan every %s: it must be at least %s", m.Scan, MinScan))
	}
	if !(m.ScanDeletes >= 0 && m.ScanDeletes <= 1) {
		errs = append(errs, fmt.Errorf("scan deletes a share of %v: it must be 0 to 1", m.ScanDeletes))
	}
	if m.ScanDeletes > 0 && m.Scan == 0 {
		errs = append(errs, errors.New("scan deletes need a scan"))
	}
	return errs
}

// checkColumns checks the names, types and fields of all columns.
func (m *Mapping) checkColumns() []error {
	var errs []error
	if len(m.Columns) == 0 {
		errs = append(errs, errors.New("no columns"))
	}
	names := make(map[string]bool)
	for _, c := range append(append([]Column(nil), m.Key...), m.Columns...) {
		errs = append(errs, c.check()...)
		if strings.EqualFold(c.Name, VersionColumn) {
			errs = append(errs, fmt.Errorf("column %q is reserved: Lockkeeper adds it to every table", c.Name))
		}
		if names[strings.ToLower(c.Name)] {
			errs = append(errs, fmt.Errorf("column %q is there twice", c.Name))
		}
		names[strings.ToLower(c.Name)] = true
	}
	shape, known := rows.ShapeOf(string(m.source()))
	if !known {
		return append(errs, fmt.Errorf("unknown source %q: hash, string, json, set, list, zset or stream", m.Source))
	}
	elements := 0
	for i := range m.Columns {
		c := &m.Columns[i]
		field := m.field(c)
		if shape.KnownFields != nil && !slices.Contains(shape.KnownFields, field) {
			errs = append(errs, fmt.Errorf("column %q: a %s has no %q: %s", c.Name, m.source(), field, strings.Join(shape.KnownFields, " or ")))
		}
		if shape.ElementField != "" && field == shape.ElementField {
			elements++
			errs = append(errs, checkKeyColumn(c)...)
			if want := elementTypes[m.source()]; want != "" && c.Type != want {
				errs = append(errs, fmt.Errorf("column %q: the %s of a %s is of type %s", c.Name, field, m.source(), want))
			}
		}
	}
	if shape.ElementField != "" && elements != 1 && len(m.Columns) > 0 {
		errs = append(errs, fmt.Errorf("columns: exactly one takes the field %q of a %s: it tells the rows of a key apart", shape.ElementField, m.source()))
	}
	return errs
}

// elementTypes are the types of element columns, for sources that allow only one type.
var elementTypes = map[Source]Type{Lists: Int64, Streams: Text}

// field returns the field of the value that a column takes.
func (m *Mapping) field(c *Column) string {
	switch {
	case m.source() == Strings && c.Field == "":
		return "value"
	case c.Field != "":
		return c.Field
	}
	return c.Name
}

// part returns the part of the pattern that a column of the key takes.
func part(c *Column) string {
	if c.Field != "" {
		return c.Field
	}
	return c.Name
}

// checkKey checks that each part of the pattern has a key column, and each key column a part.
func (m *Mapping) checkKey(parts []string) []error {
	var errs []error
	used := make(map[string]bool)
	for i := range m.Key {
		c := &m.Key[i]
		used[part(c)] = true
		if !slices.Contains(parts, part(c)) {
			errs = append(errs, fmt.Errorf("key column %q: the pattern has no part {%s}", c.Name, part(c)))
		}
		errs = append(errs, checkKeyColumn(c)...)
	}
	for _, p := range parts {
		if !used[p] {
			errs = append(errs, fmt.Errorf("part {%s} has no key column: two keys could become one row", p))
		}
	}
	return errs
}

func checkKeyColumn(c *Column) []error {
	var errs []error
	if t, err := value.Parse(string(c.Type)); err == nil && !t.Kind.InKey() {
		errs = append(errs, fmt.Errorf("key column %q: %s can be written in several ways; a key is text, bytes, int64, uint64, date or uuid", c.Name, c.Type))
	}
	if !c.plainKey() {
		errs = append(errs, fmt.Errorf("key column %q: a key has no default, no nulls, no rounding and no replacing", c.Name))
	}
	return errs
}

// hashMappings returns the same text for the same mappings. Redis stores it.
func hashMappings(mappings ...Mapping) string {
	text, err := json.Marshal(mappings)
	if err != nil {
		return "" // a mapping can always be encoded
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}
