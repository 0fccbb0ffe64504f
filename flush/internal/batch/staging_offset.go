package batch

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A StagingOffset is a point in a staging log.
//
// A take mapping moves the entries that it consumes into staged batches in Redis, and the staging log of a hash slot
// lists those batches in order. A checkpoint in the database stores the offset up to which the entries are committed.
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
	if o.isAtEndOfBatch() {
		return string(o.StagedID)
	}
	return string(o.StagedID) + " " + strconv.Itoa(o.Left)
}

// BatchID returns the ID to look for in a staging log. Before the first staged batch, that is ledger.NoStagedBatch.
func (o StagingOffset) BatchID() ledger.StagedID { return cmp.Or(o.StagedID, ledger.NoStagedBatch) }

// Unwritten returns the staged batches that have entries after the offset. If the log doesn't contain the offset, Redis
// or the database was restored from an older snapshot, and Unwritten returns all staged batches and false.
//
// A log starts with the batch that was last deleted from Redis. In the log [A B C], only B and C still have entries:
//
//	Offset   staged   inLog
//	"A"      B, C     true
//	"B 3"    B, C     true
//	"B"      C        true
//	"A 3"    B, C     false, because those three entries are gone
func (o StagingOffset) Unwritten(log ledger.StagingLog) (staged []ledger.StagedID, inLog bool) {
	i := slices.Index(log, o.BatchID())
	switch {
	case i >= 0 && o.isAtEndOfBatch():
		return log[i+1:], true
	case i > 0: // partly written, and still in Redis
		return log[i:], true
	default:
		return log[1:], false
	}
}

func (o StagingOffset) isAtEndOfBatch() bool { return o.Left == 0 }
