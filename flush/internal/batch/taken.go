package batch

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An entry of a take mapping is always in exactly one place: its Redis key, a staged batch in Redis, or the database,
// as a row or a parked entry. The transaction that writes or parks entries also advances their checkpoint with a
// compare-and-swap, so it can't commit twice.

// A StagingOffset is a point in the staging log of a hash slot. A checkpoint stores the offset up to which the
// database has the entries.
type StagingOffset struct {
	StagedID ledger.StagedID // "" before the first staged batch
	Left     int             // how many entries of that batch come after the offset
}

// ParseStagingOffset is the inverse of StagingOffset.String.
func ParseStagingOffset(text string) StagingOffset {
	id, left, _ := strings.Cut(text, " ")
	n, _ := strconv.Atoi(left) // a fully written batch has no number, which gives 0
	return StagingOffset{StagedID: ledger.StagedID(id), Left: n}
}

// String formats the offset as a checkpoint stores it: "<ID>" if the staged batch is fully written, or "<ID> 3" if
// three of its entries are left.
func (o StagingOffset) String() string {
	if o.Left == 0 {
		return string(o.StagedID)
	}
	return string(o.StagedID) + " " + strconv.Itoa(o.Left)
}

// BatchID returns the ID to look for in a staging log. Before the first staged batch, that is ledger.NoStagedBatch.
func (o StagingOffset) BatchID() ledger.StagedID { return cmp.Or(o.StagedID, ledger.NoStagedBatch) }

// Unwritten returns the staged batches that have entries after the offset. If the log doesn't contain the offset, Redis
// or the database was restored from an older snapshot, and Unwritten returns all staged batches and false.
func (o StagingOffset) Unwritten(log ledger.StagingLog) (staged []ledger.StagedID, inLog bool) {
	// The log lists batch IDs from oldest to newest. log[0] is the batch that was last deleted from Redis, so only
	// log[1:] still have their entries.
	i := slices.Index(log, o.BatchID())
	if i >= 0 && o.Left == 0 { // the offset's own batch is fully written
		return log[i+1:], true
	}
	if i > 0 { // the offset's own batch is partly written, and still staged
		return log[i:], true
	}
	return log[1:], false
}

// Taken is the part of a Row that only consumed entries have.
type Taken struct {
	// ID identifies the entry in lockkeeper_parked. IDs count up from Redis time in microseconds, so they give both the
	// order of entries and roughly when each was consumed.
	ID int64

	Slot     int           // the hash slot whose staging log has the entry
	From, To StagingOffset // the checkpoint before and after this entry

	Retry *Retry // set if the entry comes from lockkeeper_parked rather than a staged batch

	Cause              *ledger.Cause // why the entry is parked instead of written, or nil
	RetriesWhileParked bool          // the cause may be temporary, and the entry may be written out of order

	// MergedRecord is the parked record that includes this entry, if the mapping's entries can be merged (AddsUp). For
	// example, the increments 2 and 3 of one counter share a record with the value 5.
	MergedRecord *dialect.ParkedEntry
}

func (t *Taken) isMerged() bool { return t.MergedRecord != nil }

// ReasonWaits identifies an entry that is parked only until its mapping resumes. The text is stored and compared.
const ReasonWaits = "its mapping is paused; the worker writes it when the mapping is resumed"

// CodeBusy identifies an entry that waits for a locked row or a missing parent row. Operators see it as backlog.
const CodeBusy = "busy"

// CodeProbablyWritten identifies an in-doubt entry that reappeared when Redis was restored from an older snapshot.
const CodeProbablyWritten = "probably_written"

var busyCause = ledger.Cause{
	Code:   CodeBusy,
	Reason: "another transaction has locked its row or table; the worker writes it when that is free",
}

var parentCause = ledger.Cause{
	Code:   CodeBusy,
	Reason: "it refers to a missing row; the worker writes it if that comes soon, and otherwise parks or drops it",
}

// ItemOf returns the item of a parked entry.
func ItemOf(e *dialect.ParkedEntry) *rows.Item {
	it := &rows.Item{Kind: e.Kind, Key: e.Key, Name: e.Name}
	it.SetText(e.Value)
	return it
}

// A Retry describes the record in lockkeeper_parked that an entry was read from.
type Retry struct {
	IsDrop     bool // an operator asked to drop the entry instead of writing it
	WasWaiting bool // the record was stored as waiting for an automatic retry
}
