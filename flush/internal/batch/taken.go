package batch

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An item of a mapping with Take is always in exactly one place: in its key, in a staged batch on Redis, or in the
// database, as a row or as a parked entry. The transaction that writes or parks items also moves the database's
// position in their staging log, from the position that it expects. So it can't succeed twice.

// A Position says which items of a slot the database has: those of all staged batches up to one, without its last few.
type Position struct {
	StagedID ledger.StagedID // "" before the first one
	Left     int
}

// ParsePosition is the reverse of Position.String.
func ParsePosition(text string) Position {
	id, left, _ := strings.Cut(text, " ")
	n, _ := strconv.Atoi(left) // a complete staged batch has no number
	return Position{ledger.StagedID(id), n}
}

func (p Position) String() string {
	if p.Left == 0 {
		return string(p.StagedID)
	}
	return string(p.StagedID) + " " + strconv.Itoa(p.Left)
}

// Unwritten returns the staged batches of a staging log that have items after the position. It returns false if the
// staging log does not have the position: then Redis or the database has gone back in time.
func (p Position) Unwritten(stagingLog ledger.StagingLog) (stagedBatches []ledger.StagedID, isInLog bool) {
	// The log begins with the ID of the last dropped batch, whose items Redis no longer has.
	switch i := slices.Index(stagingLog, cmp.Or(p.StagedID, ledger.NoStagedBatch)); {
	case i >= 0 && p.Left == 0:
		return stagingLog[i+1:], true
	case i > 0:
		return stagingLog[i:], true
	}
	return stagingLog[1:], false
}

// A Taken says where the item of a Row comes from, and what becomes of it.
type Taken struct {
	// ID names the item among parked entries. The consumer counts up from the time of Redis in microseconds, so later items
	// have larger IDs, and an ID tells roughly when its item was taken.
	ID int64

	Slot     int
	From, To Position // of the database, before and after the item

	Retry *Retry // not nil for an item that comes from the parked entries instead

	Cause     *ledger.Cause // why the item is parked instead of written, or nil
	MayRepeat bool          // it refers to a row that may still come

	// Sum is the parked entry that has the item, if parked items of its mapping can add up (AddsUp). The increments 2 and 3
	// of one counter then share one entry with the value 5.
	Sum *dialect.ParkedEntry
}

// ReasonWaits is the reason of an entry that is parked only until its mapping goes on.
const ReasonWaits = "its mapping is paused; the worker writes it when the mapping goes on"

// CodeBusy is the code of an entry that is parked only until its row is free. Operators see such entries as a backlog.
const CodeBusy = "busy"

// CodeProbablyWritten is the code of an entry in doubt that has come back with an older Redis.
const CodeProbablyWritten = "probably_written"

var busyCause = ledger.Cause{Code: CodeBusy, Reason: "another transaction has locked its row or table; the worker writes it when that is free"}

// parentCause has the same code, because the entry is no reason to call an operator either.
var parentCause = ledger.Cause{Code: CodeBusy, Reason: "it refers to a missing row; the worker writes it if that comes soon, and otherwise parks or drops it"}

// ItemOf returns the item of a parked entry.
func ItemOf(e *dialect.ParkedEntry) *rows.Item {
	it := &rows.Item{Kind: e.Kind, Key: e.Key, Name: e.Name}
	it.SetText(e.Value)
	return it
}

// A Retry is a parked entry that the worker has to try again, or to drop. An operator has asked for that, or the entry
// waits for one of these:
//
//	                                   WaitsFor  IsBusy  Attempts
//	the end of its mapping's pause     set       false   0
//	a locked row                       set       true    0
//	a missing row, as a backlog        set       true    1 or more
//	a missing row, as a parked entry   ""        false   1 or more
type Retry struct {
	ledger.Request
	WaitsFor  string // the mapping whose pause or busy row has parked it, or ""
	IsBusy    bool   // it has CodeBusy
	HoldsUp   bool   // newer entries of its mapping would only have to wait behind it
	Attempts  int    // that have failed in a row, because it refers to a missing row
	NotBefore time.Time
}

// AwaitsParent reports whether the entry waits for a missing row, and is parked or dropped after its last attempt.
func (r *Retry) AwaitsParent() bool { return r.IsBusy && r.Attempts > 0 }

// IsLastAttempt reports whether an entry that lacks its parent again has waited long enough. Many such entries get fewer
// attempts, because these take only a share of the time. now is the time of Redis.
func (r *Retry) IsLastAttempt(now time.Time) bool {
	const fewestAttempts = 3
	isOld := now.Sub(r.takenAt()) >= MaxAttempts*WaitingDelay
	return r.Attempts+1 >= MaxAttempts || (isOld && r.Attempts >= fewestAttempts)
}

// takenAt returns roughly when the entry was taken, see Taken.ID.
func (r *Retry) takenAt() time.Time { return time.UnixMicro(r.ID) }

// RetryOf returns the retry of an entry that waits.
func RetryOf(e *dialect.ParkedEntry) *Retry {
	return &Retry{Request: ledger.Request{Key: e.Key, ID: e.ID}, WaitsFor: e.Mapping, IsBusy: e.Code == CodeBusy}
}

// NextRetry returns how the worker tries a parked item again by itself, or nil if it does not.
func (t *Taken) NextRetry(e *dialect.ParkedEntry) *Retry {
	attempts := cmp.Or(t.Retry, &Retry{}).Attempts + 1
	switch {
	case t.Cause == &parentCause:
		// It begins to wait for a missing row. Later attempts do not park it again, so they do not come here:
		// Session.postponeOrphan in package flush counts them.
		again := RetryOf(e)
		again.Attempts = 1
		return again
	case e.Waits: // for a pause or a locked row, without a limit
		return RetryOf(e)
	case t.MayRepeat && attempts < MaxAttempts: // each failed attempt parks it again, and after the last one it stays parked
		return &Retry{Request: ledger.Request{Key: e.Key, ID: e.ID}, Attempts: attempts}
	}
	return nil
}
