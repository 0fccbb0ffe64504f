package worker

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/parents"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A pendingBatch is a batch that has been read but not yet acknowledged. The reader creates it, and then leaves
// it to the writer.
type pendingBatch struct {
	// Batch.Pager belongs to the reader, which uses it during the write. The writer only copies it to the receipt.
	*batch.Batch
	taken take.TakenBatch

	// position is a timestamp that the worker advances in Redis after reading the values, and commits with the rows.
	// If Redis later has an older one, it has lost data. It is empty if the batch has only consumed entries.
	position string

	// If either of these is set, the batch must not be written.
	stopErr    error // why the worker must stop writing, such as a pause or a halt
	needsCheck bool  // the batch must be read again after a check

	hasMoreMarks bool // the batch size limited the number of dirty keys
	hasNext      bool // more changes are probably pending
	isFull       bool // the batch size limited the number of changes

	// The writer sets the remaining fields.

	// ignoresSizer lifts the limits that keep transactions short. It is set during the write if a deferred constraint
	// may need all rows in one transaction.
	ignoresSizer bool

	hasMarkedTwins bool // the write has marked other keys as dirty; see markTwins
	delaysOutcome  bool // see the receipt
	proxyRetries   int  // how often a write was repeated after a proxy's error, since the last one that committed

	rejectedNulls []rejectedNull
	forParents    *parents.Batch // set when the write begins
}

func (b *pendingBatch) isEmpty() bool { return len(b.Marks) == 0 && !b.taken.HasWork }

// requestCheck makes the session discard b, and run a check with the given control hash.
func (b *pendingBatch) requestCheck(control ledger.Control) {
	b.Control = control
	b.needsCheck = true
}

// reachedSize reports whether a larger batch size would have yielded more changes.
func (b *pendingBatch) reachedSize(size int) bool {
	if b.taken.Items >= size {
		return true
	}
	if b.Truncated {
		// Some values were left for the next batch. If this one is less than half full, it was cut short by large
		// values, not by its size. Skipped items also fill a page.
		capacity := min(size, source.MaxItems)
		return 2*len(b.Changes) >= capacity || b.HasPartialPages()
	}
	return b.hasMoreMarks
}

// hasBacklog reports whether b had no room for all changes that were pending when it was read.
func (b *pendingBatch) hasBacklog() bool {
	return b.isFull || b.hasMoreMarks || b.Truncated || b.taken.HasBacklog
}
