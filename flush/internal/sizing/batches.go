package sizing

import (
	"time"
)

// The batch size grows while full batches are fast, and shrinks as soon as one is too slow.

// maxBatchTime limits how long one batch delays the rows of other mappings.
const maxBatchTime = time.Second

// BatchSize returns the next batch's limit for dirty keys and, separately, for consumed entries.
func (s *Sizer) BatchSize() int { return s.batchSize }

// NoteBatch adjusts the batch size after a batch was written. size is the limit with which the batch was read, and
// full reports whether the batch reached that limit.
func (s *Sizer) NoteBatch(size int, full bool, took time.Duration) {
	if s.fixed {
		return
	}
	const transactionsPerBatch = 4 // the time limit allows for the fixed cost of this many transactions
	limit := maxBatchTime + transactionsPerBatch*s.overhead.estimate
	if took > limit {
		target := int(float64(size) * ratio(limit/2, took))
		s.batchSize = max(FirstRows, min(s.batchSize, target))
		return
	}
	if took > limit/4 {
		return // close enough to the target
	}
	veryFast := took < limit/10
	switch {
	case full && veryFast:
		s.batchSize = min(4*s.batchSize, s.maxBatch)
	case full || s.batchSize < s.defaultBatch:
		s.batchSize = min(2*s.batchSize, s.maxBatch)
	default:
		s.batchSize = max(s.batchSize/2, s.defaultBatch)
	}
}

// NoteFailedPass undoes any growth of the batch size, because large requests may have caused the failure.
func (s *Sizer) NoteFailedPass() { s.batchSize = min(s.batchSize, s.defaultBatch) }
