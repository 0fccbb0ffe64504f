package dialect

import (
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// VersionColumn says which batch wrote a row last, in the tables that have it. It is a BIGINT NOT NULL.
const VersionColumn = "lockkeeper_version"

// A Table is a table to write to. It must not be changed after a DB has seen it.
type Table struct {
	Name    string
	Key     []Column // the columns that identify a row
	Columns []Column // the other columns to set

	// ParentWidth is the number of leading Key columns that come from the Redis key. Rows with the same parent are
	// replaced together. It is len(Key) if each Redis key has one row.
	ParentWidth int

	Write Write

	// KeepsRows means that deleting a Redis key deletes no rows. ParentWidth is then len(Key). If Write is Insert,
	// such a table may have no Key at all, and its rows are only appended.
	KeepsRows bool

	// DeletesSingly is an exception to KeepsRows: removing one entry from Redis deletes its row, by its full key.
	DeletesSingly bool

	// IsTaken means that the entries are consumed from Redis, so each must be written exactly once.
	IsTaken bool
}

// A Write says whether a mapping inserts rows, updates them, or both. The zero value does both (an upsert). The
// values must match those of the public type flush.Write.
type Write string

// The write modes.
const (
	upsert Write = ""
	Update Write = "update"
	Insert Write = "insert"
)

// A Column is a column and its type. Key columns are always NOT NULL.
type Column struct {
	Name    string
	Type    value.Type
	NotNull bool

	Merge       value.Merge
	MayBeAbsent bool // a row can have value.Absent for it
	HasDefault  bool // the mapping gives it a value for a missing field

	// StoredIn is the time zone in which times are stored if the column's type has none. nil means UTC.
	StoredIn *time.Location

	// These fields describe the mapping's time zone settings, for the checks in zone_warnings.go.
	NamesStoredZone bool // the mapping sets stored_in, even if to UTC
	AssumesUTC      bool // its times in Redis may lack a zone, and the mapping names none

	// IneffectiveZone is the zone setting of a column that only gets the current time. That setting applies only to
	// times read from Redis, so the user may have meant stored_in.
	IneffectiveZone string
}

// hasMerge reports whether new values are combined with the stored one, instead of overwriting it.
func (c *Column) hasMerge() bool { return c.Merge != "" }

// HasName reports whether a name, with or without a schema, may be that of the table.
func (t *Table) HasName(name string) bool {
	return strings.EqualFold(withoutSchema(t.Name), withoutSchema(name))
}

func withoutSchema(name string) string {
	if _, table, ok := strings.Cut(name, "."); ok {
		return table
	}
	return name
}

// hasRowSets reports whether one Redis key can have several rows.
func (t *Table) hasRowSets() bool { return t.ParentWidth < len(t.Key) }

// IsMirror reports whether each write sets or deletes whole rows, whatever they had before.
func (t *Table) IsMirror() bool {
	if t.KeepsRows || t.Write != upsert {
		return false
	}
	return !slices.ContainsFunc(t.Columns, func(c Column) bool { return c.hasMerge() || c.MayBeAbsent })
}

func (t *Table) deletesRows() bool { return !t.KeepsRows || t.DeletesSingly }

// hasMergeFirst reports whether any column keeps its first value.
func (t *Table) hasMergeFirst() bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Merge.KeepsStored() })
}

// onlyInserts reports whether Apply leaves existing rows alone. That includes an upsert of only key columns, which has
// nothing to update.
func (t *Table) onlyInserts() bool {
	switch t.Write {
	case Insert:
		return true
	case Update:
		return false
	}
	return len(t.Columns) == 0
}

// neverUpdates reports whether no statement for the table is an update or upsert. The database user may then lack the
// UPDATE privilege, which is also needed to lock rows.
//
// A mirror is always written with an upsert, even if it has only key columns.
func (t *Table) neverUpdates() bool { return t.onlyInserts() && !t.IsMirror() }

// requiredPrivileges returns the SQL privileges that the database user needs on the table.
func (t *Table) requiredPrivileges() (privileges []string) {
	if len(t.Key) > 0 { // rows without a key are only appended, and never looked up
		privileges = append(privileges, "SELECT")
	}
	if t.Write != Update {
		privileges = append(privileges, "INSERT")
	}
	if !t.onlyInserts() {
		privileges = append(privileges, "UPDATE")
	}
	if t.deletesRows() {
		privileges = append(privileges, "DELETE")
	}
	return privileges
}

func isAbsent(v any) bool {
	_, ok := v.(value.Absent)
	return ok
}

// hasValue reports whether v is neither NULL nor absent.
func hasValue(v any) bool { return v != nil && !isAbsent(v) }

// An Unreadable is a stored value that is invalid for the mapping's type, because another program wrote it or the
// column has a different type. It never equals a result of Convert. DB's methods accept it as part of a key.
type Unreadable struct {
	Text string // for display

	raw any // a string, a number or a time
}

// String shows the value, and that it is unreadable.
func (u Unreadable) String() string { return u.Text + " (unreadable)" }

func columnNames(columns []Column) []string {
	return lists.Map(columns, func(c Column) string { return c.Name })
}
