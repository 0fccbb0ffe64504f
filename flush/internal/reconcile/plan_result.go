package reconcile

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Plan describes what a pass would do now.
type Plan struct {
	Keys     int             // dirty keys examined
	Unmapped int             // dirty keys that match no mapping
	Entries  int             // keys and entries examined that weren't individually marked
	Tables   []TablePlan     // one for each mapping
	Parked   []batch.Parking // examples of what would be parked

	ChangedSetErr error // a Changed set has another type; the rest of the plan is complete
}

// A TablePlan is one mapping's part of a Plan. Its counts are Redis keys or entries.
type TablePlan struct {
	Table string // the mapping's name
	SQL   string // the statements that a pass would run
	DDL   string // the statement that would create a missing table

	Insert  int // have no row yet
	Update  int // differ from their row
	Same    int // match their row
	Delete  int // their rows would be deleted
	Missing int // no longer exist, but keep their rows
	Park    int // would be parked
	Held    int // held back because the mapping is paused or blocked
	Run     int // would be passed to the user's SQL or function
	NoRow   int // counted in Park or Drop because an update finds no row
	Drop    int // would be discarded
	Take    int // would be consumed, including parked and dropped ones
	Stay    int // don't match the mapping, and stay in Redis

	Changes   []RowChange // examples of the writes
	Staying   []Staying   // examples of Stay
	Lost      []string    // fields that would be consumed although no column stores them
	Unmatched route.Unmatched
	HasMore   bool  // PlanOptions.Keys left some entries unexamined
	Problem   error // why the mapping can't write

	Inserters []string // the mappings that may be about to insert the rows that NoRow counts

	SomeKeys   []string     // the first Redis keys that the keyspace walk has found
	Cells      []CellCounts // for each column of a row; nil if no row was planned
	StayLikeID int          // counted in Stay, but seem meant for the mapping; see rows.Mapper.IsNearMiss

	parkCauses map[string]parkCause // by the column at fault, or "" if there is none

	isReadable bool // the table matches its mapping, and this user may read it
}

// A parkCause summarizes the entries that would be parked because of one column.
type parkCause struct {
	entries int
	reason  string // of one entry
}

// clone returns a copy that counting further entries doesn't change.
func (t TablePlan) clone() TablePlan {
	t.Cells = slices.Clone(t.Cells)
	t.parkCauses = maps.Clone(t.parkCauses)
	return t
}

func (t *TablePlan) countParked(column, reason string) {
	if t.parkCauses == nil {
		t.parkCauses = make(map[string]parkCause)
	}
	t.Park++
	t.parkCauses[column] = parkCause{entries: t.parkCauses[column].entries + 1, reason: reason}
}

// MainParkCause returns the column that causes the most entries to be parked, or "" if their cause isn't a column, and
// the reason for one of them.
func (t *TablePlan) MainParkCause() (column, reason string) {
	for _, name := range slices.Sorted(maps.Keys(t.parkCauses)) {
		if t.parkCauses[name].entries > t.parkCauses[column].entries {
			column = name
		}
	}
	return column, t.parkCauses[column].reason
}

// isBlocked reports whether the mapping has a problem that a migration does not solve. DDL is set only if the problem
// is a missing table that a migration would create.
func (t *TablePlan) isBlocked() bool { return t.Problem != nil && t.DDL == "" }

// countTaken counts the entries of a take mapping, which a worker consumes unless the mapping is blocked.
func (t *TablePlan) countTaken(changes []batch.Change) {
	t.addLostFields(changes)
	if !t.isBlocked() {
		t.Take += len(changes)
	}
}

// maxLost limits TablePlan.Lost. If field names contain IDs, the list would otherwise grow with every entry.
const maxLost = 200

// addLostFields adds the unmapped fields of some taken entries.
func (t *TablePlan) addLostFields(taken []batch.Change) {
	for _, change := range taken {
		for _, name := range change.Route.Mapper.ListUnmapped(change.Item) {
			if len(t.Lost) < maxLost && !slices.Contains(t.Lost, name) {
				// The name may be a substring, which would keep a large value in memory.
				t.Lost = append(t.Lost, strings.Clone(name))
			}
		}
	}
}

// Staying describes a Redis key or entry that a worker would ignore.
type Staying struct{ Key, Entry, Reason string }

// A RowChange describes what a pass would do with one Redis key or entry.
type RowChange struct {
	Key     string // the Redis key
	Do      string // "insert", "update", "delete", "drop" or "run"
	Entry   string // the entry's name, if any
	Row     string // the primary key of an existing row
	Columns []ColumnChange
}

// A ColumnChange holds a column's value before and after a RowChange, formatted for display.
type ColumnChange struct{ Column, Old, New string }
