package batch

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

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
