package dialect

import (
	"fmt"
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

	// Parent is how many of the first Key columns come from the Redis key. Their rows are
	// replaced together. It is len(Key) if a key has one row.
	Parent int

	Write         Write
	DeletesSingly bool // in spite of KeepsRows, rows are deleted by their whole keys
	KeepsRows     bool // no row is deleted with its parent, and Parent is len(Key); with Insert, Key may be empty
	IsTaken       bool // the values have left Redis, so each has to be written exactly once
}

// A Write is a flush.Write. The zero value is an upsert.
type Write string

// The other ways to write.
const (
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

	StoredIn        *time.Location // the zone of its times, unless its type has moments; nil means UTC
	NamesStoredZone bool           // the mapping says which zone that is, even if it is UTC
	AssumesUTC      bool           // its times in Redis may lack a zone, and the mapping names none
	IdleZone        string         // the zone for times in Redis, if it is meant to get only the clock
}

// HasName reports whether a name, with or without a schema, may be that of the table.
func (t *Table) HasName(name string) bool {
	return strings.EqualFold(t.Name[strings.Index(t.Name, ".")+1:], name[strings.Index(name, ".")+1:])
}

// IsMirror reports whether each write sets or deletes whole rows, whatever they had before.
func (t *Table) IsMirror() bool {
	return !t.KeepsRows && t.Write == "" && !slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Merge != "" || c.MayBeAbsent })
}

func (t *Table) deletesRows() bool { return !t.KeepsRows || t.DeletesSingly }

// keepsStored reports whether a column keeps the value that it has.
func (t *Table) keepsStored() bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Merge.KeepsStored() })
}

// onlyInserts reports whether Apply leaves existing rows alone.
func (t *Table) onlyInserts() bool {
	return t.Write == Insert || (t.Write != Update && len(t.Columns) == 0)
}

func (t *Table) neededRights() (rights []string) {
	if len(t.Key) > 0 {
		rights = append(rights, "SELECT")
	}
	if t.Write != Update {
		rights = append(rights, "INSERT")
	}
	if !t.onlyInserts() {
		rights = append(rights, "UPDATE")
	}
	if t.deletesRows() {
		rights = append(rights, "DELETE")
	}
	return rights
}

// Predict returns what Apply would make of a stored row, or why the values can't be merged.
func (t *Table) Predict(stored, row []any) (after []any, err error) {
	after = slices.Clone(stored)
	for i := len(t.Key); i < len(stored) && t.Write != Insert && err == nil; i++ {
		switch c := &t.Columns[i-len(t.Key)]; {
		case isAbsent(row[i]):
		case c.Merge == "":
			after[i] = row[i]
		default:
			after[i], err = c.mergeValues(stored[i], row[i])
		}
	}
	return after, err
}

func (c *Column) mergeValues(old, later any) (merged any, err error) {
	if u, is := old.(Unreadable); is && !c.Merge.KeepsStored() { // such as a decimal with the noise of the application's floats
		if _, isFloat := u.raw.(float64); !isFloat || c.Type.Kind != value.Decimal {
			return nil, fmt.Errorf("%w: the column %q has %s, which is no %s", errMerge, c.Name, u.Text, c.Type)
		}
		old, err = c.Type.Convert(value.Spell(u.raw), value.Rules{})
	}
	if err == nil {
		merged, err = c.Merge.Combine(c.Type, old, later)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: in the column %q, %w", errMerge, c.Name, err)
	}
	return merged, nil
}

// isChangedBy reports whether writing v has to change a column that has stored.
func (c *Column) isChangedBy(stored, v any) bool {
	if _, is := stored.(Unreadable); is {
		return !isAbsent(v) && (c.Merge == "" || (c.Merge.Accumulates() && !value.Equal(v, c.zero())))
	}
	merged, err := c.mergeValues(stored, v)
	return err != nil || !value.Equal(merged, stored)
}

func (c *Column) zero() any {
	zero, _ := c.Type.Convert("0", value.Rules{}) // every type of numbers has it
	return zero
}

func isAbsent(v any) bool {
	_, is := v.(value.Absent)
	return is
}

// An Unreadable is a value in the database that its column's type can't have: another
// program has written it, or the column has another type. It equals no value that Convert
// returns. The methods of DB accept it as a part of a key.
type Unreadable struct {
	Text string // for people

	raw any // a string, a number or a time
}

// String shows the value, and that it is unreadable.
func (u Unreadable) String() string { return u.Text + " (unreadable)" }

func columnNames(columns []Column) []string {
	return lists.Map(columns, func(c Column) string { return c.Name })
}
