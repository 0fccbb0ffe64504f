package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A Fate says what becomes of a change, and why. retry.Decide chooses it.
//
// A change that waits or is parked stays where its value is safe. For a dirty key, that is Redis. A consumed entry has
// left its Redis key, so a transaction must store it in lockkeeper_parked, together with the checkpoint.
type Fate struct {
	Action Action
	Why    Why
	Cause  *ledger.Cause // the text and code to store with a parked change

	// Sum is the record in lockkeeper_parked that includes the entry, if it may share one (MayMerge). For example, the
	// increments 2 and 3 of one counter share a record with the value 5.
	Sum *dialect.ParkedEntry
}

// An Action is what becomes of a change.
type Action uint8

// The actions.
const (
	Undecided Action = iota // the change has yet to be sent to its table
	Write
	Wait // the worker retries it automatically
	Park // it goes to the dead-letter queue
	Drop
)

// A Why is the reason for an Action.
type Why uint8

// The reasons, with the actions that each can have.
const (
	// These changes are sent to their tables, and the write reports the reason.
	NoObstacle Why = iota // Undecided or Write
	SameValues            // Write: the row already has these values
	LockedRow             // Wait: its row is locked, or so is the change that may insert the row
	MissingRow            // Wait, Park or Drop: there is no row to update

	// These changes aren't sent to their tables.
	BlockedRow    // Wait: for a lock, for its next retry, or behind an older entry of its mapping
	BehindEntry   // Wait: behind an older entry for one of its SharedRows, from any mapping
	PausedMapping // Wait
	MissingParent // Wait, Park or Drop: a foreign key refers to a missing row
	Rejected      // Wait or Park: the database has rejected it for a cause that may be temporary
	InvalidValue  // Park
	InDoubt       // Park: it may already have been written
	Requested     // Drop: by an operator
)

// Fate returns the change's fate.
func (c *Change) Fate() Fate { return c.fate }

// Assign sets the change's fate.
func (c *Change) Assign(fate Fate) { c.fate = fate }

// Is reports whether the change has the given fate.
func (c *Change) Is(action Action, why Why) bool { return c.fate.Action == action && c.fate.Why == why }

// IsForTable reports whether the change is sent to its mapping's table.
func (c *Change) IsForTable() bool {
	switch c.fate.Why {
	case NoObstacle, SameValues, LockedRow, MissingRow:
		return true
	default:
		return false
	}
}

// AltersRow reports whether the change alters its table, provided that its transaction commits.
func (c *Change) AltersRow() bool { return c.fate.Why == NoObstacle }

// LacksRow reports whether the change is parked or dropped because it found no row to update.
func (c *Change) LacksRow() bool { return c.fate.Why == MissingRow && c.fate.Action != Wait }

// WaitsForInsert reports whether the change waits for its parent row, or for the row that it updates.
func (c *Change) WaitsForInsert() bool { return c.Is(Wait, MissingParent) || c.Is(Wait, MissingRow) }

// WaitsForSharedRow reports whether a consumed entry waits in the order of its SharedRows, so that the newer entries
// for those rows wait behind it. The rest of its list or stream only does so with WaitsWithList.
func (c *Change) WaitsForSharedRow() bool {
	return c.Is(Wait, BehindEntry) || (c.Is(Wait, MissingRow) && c.RowKey != nil)
}
