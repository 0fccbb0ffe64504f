package flush

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A Mapping says which keys become rows of which table, and how.
type Mapping struct {
	// Keys is the pattern of the keys: literal text with parts in braces, such as
	// "player:{id}:stats:{day}". A part matches at least one byte, up to the first
	// occurrence of the text that follows it. It matches no colon, so "player:{id}"
	// leaves "player:7:stats" to another mapping; {id*} also matches colons. A pattern without
	// parts names one key, which the worker polls at each Config.Interval. The first mapping that matches
	// a key gets it. If none does, a part with a * goes on to later occurrences, until the rest fits.
	// Doubled braces match braces of the key: "player:{{players}}:{id}" matches player:{players}:7.
	Keys string

	// Source is the type of the keys. The zero value is Hashes.
	Source Source

	// Table is the table's name. On PostgreSQL a schema may stand before it, and on MySQL and
	// MariaDB a database: "shop.orders".
	Table string

	// Key has the columns that find a row. A column with an empty Field takes the part with the column's name.
	//
	// If the columns take all parts of the pattern and nothing else, each key has rows of its own, which are
	// deleted with it. Then their types must have one spelling per value: Text, Bytes, Int64, Uint64, Date or UUID.
	// An integer has no leading zeros, and a UUID is in lower case; a key with another spelling is parked.
	//
	// Key may also leave parts out, or take fields of the value. Such a mapping deletes rows only as Missing describes.
	Key []Column

	// Columns are set from the value.
	Columns []Column

	// Missing says what to do with a changed key that no longer exists: it has
	// expired, was evicted, or was deleted without a mark. The zero value is Keep.
	//
	// With Each, or for a set or sorted set with a fixed name, Delete also deletes the row of each entry that a key no longer
	// has. Key then needs all parts of Keys. The rows of a key are those with these parts and with the constants of Key, so
	// for a fixed key perhaps the whole table. If the first pass would delete most rows of the table, the mapping is paused.
	Missing Missing

	// Limit is the largest number of elements of a set, list, sorted set, whole hash or Each.Path. A larger key is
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

	// Name stands for the mapping wherever the engine takes or reports a table, see Names. A mapping with SQL or
	// Func needs one.
	Name string `json:",omitempty"`

	// Each makes a row of every field, member or element. Such a mapping deletes rows only if Missing is Delete.
	Each *Each `json:",omitempty"`

	// Take removes from Redis what it writes, and writes it exactly once. It removes only keys and names that fit
	// their patterns and types, and of a hash only the mapped fields. Such a mapping never deletes a row. It needs
	// no marks: without a Scan, the worker looks for its keys at each Config.Interval, and less often in a large Redis.
	Take bool `json:",omitempty"`

	// KeepKeys is for counters whose application fails on a missing key, as Django's cache.incr does. Take then
	// subtracts what it has taken, and leaves each key, field or member at 0, with its TTL. Every column that gets a
	// value needs the Merge Add. The worker never removes such a key: only its TTL or the application does.
	KeepKeys bool `json:",omitempty"`

	// Group is for a stream with Take. It names the consumer group whose place the worker takes: the entries that this
	// group has acknowledged are left out, and the worker acknowledges the others for it. With or without Group, an
	// entry stays in its stream until no other group needs it.
	Group string `json:",omitempty"`

	// Changed names a set to which the application adds a member after each change: the whole key, or its id, which is
	// the text from the first part of Keys to the last. At each Config.Interval, the worker moves the members to the
	// marks of their keys. Mappings can share a set. Members that fit none of them stay in it.
	Changed string `json:",omitempty"`

	// Follow is for applications that do not mark their changes. The active process hears of them from Redis: by
	// keyspace notifications if these are on, or else by CLIENT TRACKING, which needs a Conn that is a
	// lockkeeper.Watcher. Whenever it may have missed a change, it scans; and while it hears nothing, it scans for up to
	// a tenth of the time. Scan is then only the period of repair scans, and 0 means DefaultRepairScan.
	//
	// A key that disappears keeps its rows, unless Missing or ScanDeletes say otherwise.
	Follow bool `json:",omitempty"`

	// Write says which rows may be changed. The zero value is Upsert.
	Write Write `json:",omitempty"`

	// NoRow says what becomes of a value if Update finds no row for it. With Upsert and Insert, it applies to a value whose
	// foreign key refers to a missing row, after some retries. The zero value is NoRowPark.
	NoRow NoRow `json:",omitempty"`

	// Absent is the default of Column.Absent. The zero value is AbsentNull, but AbsentKeep for hashes whose fields
	// are taken.
	Absent Absent `json:",omitempty"`

	// SQL has statements that run for each entry, in the fenced transaction, instead of the writes to a Table.
	// :name is a bound parameter from Values or Key.
	SQL []string `json:",omitempty"`

	// Func takes the place of SQL.
	Func WriteFunc `json:"-"`

	// Values take the place of Columns for SQL and Func.
	Values []Column `json:",omitempty"`

	// Repeatable says that SQL or Func do no harm if they get an entry twice. Otherwise they need Take.
	Repeatable bool `json:",omitempty"`

	// Quoted says that a JSON serializer has written the values, as those of Spring and Redisson do. Texts lose
	// their quotes, null is NULL, and the fields of a hash or stream are also found under their names in quotes.
	// Engine.Load refuses such a mapping.
	//
	// Only a mapping that mirrors whole keys needs Quoted for what can mean nothing else, such as "5", 5L or
	// ["java.lang.Long",5] for a number.
	Quoted bool `json:",omitempty"`
}

// Names returns the name of each mapping of a job: its Name, or else its Table. Mappings without a Name that share a
// table are numbered, as in articles:1 and articles:2.
func Names(mappings []Mapping) []string {
	names, users := make([]string, len(mappings)), make(map[string]int)
	for i := range mappings {
		users[mappings[i].Table]++
	}
	numbers := make(map[string]int)
	for i := range mappings {
		m := &mappings[i]
		names[i] = cmp.Or(m.Name, m.Table)
		if m.Name == "" && users[m.Table] > 1 {
			numbers[m.Table]++
			names[i] += ":" + strconv.Itoa(numbers[m.Table])
		}
	}
	return names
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
func (m *Mapping) source() Source { return cmp.Or(m.Source, Hashes) }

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

// VersionColumn is a column that says which batch of which epoch wrote the row last. It is written if a
// table has it.
const VersionColumn = dialect.VersionColumn

// Covers reports whether m matches every key that other matches. Then other gets no key if
// it comes after m. Covers recognizes simple cases only: the same pattern with other names
// of parts, or with {id*} for {id}.
func (m *Mapping) Covers(other *Mapping) bool {
	a, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	b, err := rows.ParsePattern(other.Keys)
	if m.sharesKeysWith(other) {
		a, _ = rows.ParseItemPattern(m.Each.Name, false)
		b, _ = rows.ParseItemPattern(other.Each.Name, false)
		return a == nil || (b != nil && a.Covers(b))
	}
	return err == nil && a.Covers(b)
}

// sharesKeysWith reports whether two mappings divide the fields or members of the same keys between them.
func (m *Mapping) sharesKeysWith(other *Mapping) bool {
	return m.Each != nil && other.Each != nil && m.hasEntries() && other.hasEntries() && m.Keys == other.Keys && m.source() == other.source() && m.source() != Lists && m.Take == other.Take
}

// isCustom reports whether the user's own code writes the entries.
func (m *Mapping) isCustom() bool { return len(m.SQL) > 0 || m.Func != nil }

// write returns Write with its default. A queue without a key can only be appended.
func (m *Mapping) write() Write {
	if m.Take && (m.source() == Lists || m.source() == Streams) && len(m.Key) == 0 {
		return cmp.Or(m.Write, Insert)
	}
	return cmp.Or(m.Write, Upsert)
}

// absent returns Absent with its default. A hash lacks the fields that were taken before.
func (m *Mapping) absent() Absent {
	if m.Take && m.source() == Hashes && m.Each == nil && !m.isCustom() {
		return cmp.Or(m.Absent, AbsentKeep)
	}
	return m.Absent
}

// hashMappings returns the same text for the same mappings. Redis stores it.
func hashMappings(mappings ...Mapping) string {
	text, _ := json.Marshal(mappings) // a mapping can always be encoded
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}

// Each makes a row of every field of a hash, member of a set or sorted set, or element of a list. The worker reads
// such keys in pages, so they can have any size.
//
// Columns take the parts of the patterns, or the fields "name" and "value" of a hash, or those that Source lists.
type Each struct {
	// Name is a pattern, as in Mapping.Keys, for the name of a field or for a member: "{user}::{post}". Names that
	// do not fit are left alone. If the pattern has no colon, its parts may have some. Mappings with the same Keys
	// can share a key if they have different patterns for Name.
	Name string `json:",omitempty"`

	// Value is a pattern for the value of a field, a member or an element: "{status}:{time}". Its last part takes
	// the rest of the text. With EachJSON, columns take paths instead. A value that does not fit is parked.
	Value string `json:",omitempty"`

	// Path leads to an array or map in JSON, as Column.Field does; a single point is the whole text. Each of its
	// elements gives a row. The JSON is that of a string, of each member or element, or of a field of a hash or stream
	// that Path begins with. With EachJSON, it is that of each field of a hash.
	//
	// Columns take paths inside the element, or "value" for all of it, "position" in an array, and "name" in a map. "$.id"
	// is a path in the value around the elements. Unless Name applies to fields or members, it applies to the names in
	// the map. The rows of one value are written or parked together, so Mapping.Limit applies.
	Path string `json:",omitempty"`

	// Oldest is the end of a list from which Mapping.Take removes elements. The zero value is Left.
	Oldest End `json:",omitempty"`
}

// EachJSON is the Each.Value for values that are JSON.
const EachJSON = "json"

// An End is one end of a list.
type End string

// The ends.
const (
	Left  End = "left"  // for an application that calls RPUSH
	Right End = "right" // for one that calls LPUSH
)

// A Write says which rows a mapping may change.
type Write string

// The ways to write.
const (
	Upsert Write = "upsert" // make missing rows, and change existing ones
	Update Write = "update" // change the mapped columns of existing rows; never make or delete a row
	Insert Write = "insert" // make missing rows, and leave existing ones alone; without a Key, append
)

// A NoRow says what becomes of a value that needs a row which does not exist.
type NoRow string

// The policies for missing rows.
const (
	NoRowPark NoRow = "park" // park the value
	NoRowDrop NoRow = "drop" // forget the value
)

// A Merge says how a new value and the stored value of a column become one. A stored NULL counts as no value, and
// a new NULL changes nothing.
type Merge string

// The ways to merge.
const (
	Add   Merge = "add"   // the sum; it needs Mapping.Take
	Max   Merge = "max"   // the larger number, or the later time
	First Merge = "first" // the stored value: the column is set only in a new row, or while it is NULL
)

// An Absent says what becomes of a column whose field is missing, and that has no Default.
type Absent string

// The policies for missing fields.
const (
	AbsentNull Absent = "null" // the column becomes NULL
	AbsentKeep Absent = "keep" // the column stays as it is; in a new row, it gets the table's default
)

// A WriteFunc writes entries in the fenced transaction, in the order in which they were read. It must not end the
// transaction, and should have no effects outside of it: after a rollback, it gets the same entries again.
//
// If it returns an error, the engine calls it with fewer entries until it has found the one to park. That does not
// apply to errors of the database that no entry has caused, such as a lost connection or a missing table, if the
// function returns them unchanged or wrapped.
type WriteFunc func(ctx context.Context, tx *sql.Tx, entries []Entry) error

// An Entry is a key, or with Mapping.Each one of its fields, members or elements.
type Entry struct {
	Key string

	// Values has a value for each name in Mapping.Key and Mapping.Values: nil, or by its Type an int64, uint64,
	// float64, bool, []byte, time.Time or string.
	Values map[string]any
}
