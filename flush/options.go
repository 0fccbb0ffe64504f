package flush

import (
	"context"
	"database/sql"
)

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

// A NoRow says what Update does with a value whose row does not exist.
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
