package retry

import (
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An Event is something that happens to a change on the way to its table.
type Event uint8

// The events.
const (
	// These keep a change from being sent to its table.
	MayBeWritten  Event = iota // Redis was restored, so the database may already have the entry
	DropRequested              // an operator has asked to drop the parked entry
	MappingPaused              // by an operator, or because its table rejects every row
	ValueInvalid               // the mapping or the database can't accept its values
	RowBlocked                 // it has failed on a lock, its retry isn't due, or it follows a waiting entry of its mapping
	WouldOvertake              // an older entry waits for a row that mappings share (batch.Change.SharedRows)

	// The write reports these. They take effect if its transaction commits.
	RowWritten
	RowUnchanged
	RowLocked       // the write has skipped its row
	RowMissing      // an update has found no row
	SomeRowsMissing // an update of several rows has found only some

	// These explain why a transaction has failed.
	ParentMissing // it needs a row that doesn't exist, usually for a foreign key
	WriteRejected // the cause may be temporary

	eventCount
)

// Facts holds what Decide needs besides the change. Each event has its own fields.
type Facts struct {
	// For ValueInvalid, WriteRejected, ParentMissing and MayBeWritten: what to store if the change is parked.
	Bad  *rows.BadValue
	Code string

	// For RowMissing: the mapping has found some row, so its primary key is right.
	HasFoundRow bool

	// For ParentMissing.
	Parent    batch.RowProspect
	ParkedBy  string    // with batch.RowMayBeParked, what may insert the parent
	MayDrop   bool      // the mapping has written a row, or has dropped only a few changes
	RedisTime time.Time // when the batch was read

	// WaitList.Settle adds the change's history.
	waitedFor Reason // None for a dirty key, and on the first attempt
	attempts  attempts
}

const (
	// maxWaitsBeforeParking allows for a chain of parents in one batch, such as a user, an order and an order line.
	// Each attempt writes one more level of the chain.
	maxWaitsBeforeParking = 3

	// An entry that is older than ParentWait is dropped after this many waits. Retries are throttled, so using up
	// MaxAttempts could take much longer.
	maxWaitsOfOldEntry = 3
)

// Apply gives a change the fate that Decide chooses.
func Apply(c *batch.Change, e Event, f Facts) { c.Assign(Decide(c, e, f)) }

// Decide returns the fate of a change after an event. Every choice between writing, waiting, parking and dropping is
// made here.
//
// Suppose that a follow and then an unfollow are consumed, and the application has locked the follow's row. The follow
// waits, after RowLocked if the write can skip the row, or after RowBlocked if its transaction fails. The unfollow
// deletes the row that the follow inserts, so WouldOvertake makes it wait too. The write reports that event if both are
// in one transaction (sink/waiting_rows.go), and WaitList.Admit does so in later ones. Both entries are stored in
// lockkeeper_parked, and are retried in their order until the lock is gone.
func Decide(c *batch.Change, e Event, f Facts) batch.Fate {
	if !c.IsForTable() && e != MayBeWritten {
		return c.Fate() // an earlier decision not to write it stands
	}

	switch e {
	case MayBeWritten:
		return park(batch.InDoubt, f.Bad, f.Code)
	case DropRequested:
		return drop(batch.Requested)
	case WouldOvertake:
		return wait(batch.BehindEntry)
	case MappingPaused:
		return wait(batch.PausedMapping)
	case ValueInvalid:
		return park(batch.InvalidValue, f.Bad, f.Code)
	case RowBlocked:
		return wait(batch.BlockedRow)
	case RowWritten:
		return batch.Fate{Action: batch.Write}
	case RowUnchanged:
		return batch.Fate{Action: batch.Write, Why: batch.SameValues}
	case RowLocked:
		return wait(batch.LockedRow)
	case RowMissing:
		return withoutRow(c, f)
	case SomeRowsMissing:
		return withoutSomeRows(c)
	case ParentMissing:
		return withoutParent(c, f)
	case WriteRejected:
		// A consumed entry would delay the newer ones, so it is parked, and gets any further attempts there.
		if !c.IsConsumed() && !f.attempts.isLast() {
			return wait(batch.Rejected)
		}
		return park(batch.Rejected, f.Bad, f.Code)
	default:
		panic(fmt.Sprint("retry: unknown event ", e))
	}
}

// withoutRow decides for an update that has found no row. Dropping loses data, so it comes last.
func withoutRow(c *batch.Change, f Facts) batch.Fate {
	mayDrop := c.Outlook.MayDrop || (c.Route.DropsWithoutRow && f.HasFoundRow)
	switch {
	case c.Outlook.IsBehindInsert:
		return wait(batch.LockedRow)
	case c.Outlook.Row == batch.RowMayArrive:
		return wait(batch.MissingRow)
	case c.Outlook.Row == batch.RowMayBeParked, !mayDrop:
		return park(batch.MissingRow, c.NoRowReason(), "")
	default:
		return drop(batch.MissingRow)
	}
}

// withoutSomeRows decides for an update that has found only some of its rows. Unless the result is Write, the
// transaction must roll the others back, because a change waits or is parked as a whole.
func withoutSomeRows(c *batch.Change) batch.Fate {
	switch {
	case c.Outlook.IsBehindInsert:
		return wait(batch.LockedRow)
	case c.Route.DropsWithoutRow && c.Outlook.Row == batch.RowIsGone:
		return batch.Fate{Action: batch.Write}
	default:
		return batch.Fate{} // decided once the change has failed on its own
	}
}

// withoutParent decides for a change that reached the database before its parent, such as an order before its user.
// The order waits for as long as a mapping may still insert the user. It also gets a minimum number of attempts, for a
// user that the application inserts itself.
func withoutParent(c *batch.Change, f Facts) batch.Fate {
	switch {
	case f.Parent == batch.RowMayArrive, hasAttemptsForParent(c, f):
		return wait(batch.MissingParent)
	case !c.Route.DropsMissingParents:
		return park(batch.Rejected, f.Bad, f.Code)
	case f.Parent == batch.RowMayBeParked:
		return park(batch.MissingParent, batch.ParkedParentReason(f.ParkedBy), "")
	case !f.MayDrop:
		// The foreign key is probably mapped to the wrong field.
		reason := fmt.Sprintf("its parent row is missing, but it was not dropped because "+
			"the mapping has never written a row to table %s: "+
			"check the fields mapped to foreign keys, then retry", c.Route.Table.Name)
		return park(batch.MissingParent, &rows.BadValue{Reason: reason}, "")
	default:
		return drop(batch.MissingParent)
	}
}

// hasAttemptsForParent reports whether a change waits again, although no mapping may still insert its parent.
func hasAttemptsForParent(c *batch.Change, f Facts) bool {
	if !c.IsConsumed() {
		return !f.attempts.isLast()
	}

	isFirstWait := f.waitedFor != MissingParent
	if c.Route.DropsMissingParents {
		if age := f.RedisTime.Sub(time.UnixMicro(c.Taken.ID)); age >= ParentWait {
			return isFirstWait || f.attempts < maxWaitsOfOldEntry
		}
		return isFirstWait || !f.attempts.isLast()
	}

	// An entry that will be parked gets only a few attempts, because a drain waits for them.
	switch {
	case f.waitedFor == None:
		return true // the parent may be in the same batch, where no lookup finds it
	case f.waitedFor == Rejected, f.waitedFor == Requested:
		return false // it is already parked, and stays visible to operators
	case waitsOnlyOnce(c.Route):
		return isFirstWait
	default:
		return f.attempts < maxWaitsBeforeParking
	}
}

// waitsOnlyOnce reports whether a second wait for a parent would be pointless or costly for a mapping's entries. If
// order doesn't matter, an entry is still retried after it is parked. If it isn't known which row an entry writes, the
// rest of its list or stream has to wait behind it.
func waitsOnlyOnce(r *route.Route) bool { return r.IgnoresOrder || !r.NamesOneRow() }

// RetriesWhileParked reports whether a consumed entry is parked for a cause that may be temporary, and gets automatic
// retries. Newer entries overtake a parked one, so its mapping must be able to write them in any order.
func RetriesWhileParked(c *batch.Change) bool {
	return c.Is(batch.Park, batch.Rejected) && c.Route.IgnoresOrder
}

func wait(why batch.Why) batch.Fate { return batch.Fate{Action: batch.Wait, Why: why} }

func drop(why batch.Why) batch.Fate { return batch.Fate{Action: batch.Drop, Why: why} }

func park(why batch.Why, bad *rows.BadValue, code string) batch.Fate {
	cause := &ledger.Cause{Column: bad.Column, Reason: bad.Reason, Code: code}
	return batch.Fate{Action: batch.Park, Why: why, Cause: cause}
}
