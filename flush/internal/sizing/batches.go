package sizing

import (
	"time"
)

// The batch size grows while full batches are fast, and shrinks as soon as one is too slow.

// maxBatchTime limits how long one batch delays the rows of other mappings.
const maxBatchTime = time.Second

// BatchSize returns the next batch's limit for dirty keys and, separately, for consumed entries.
func (s *Sizer) BatchSize() int { return s.batchSize }

// AdjustAfterBatch adjusts the batch size after a batch was written. size is the limit with which the batch was read, and
// full reports whether the batch reached that limit.
func (s *Sizer) AdjustAfterBatch(size int, full bool, took time.Duration) {
	took -= s.commitWait // a smaller batch wouldn't shorten it
	s.commitWait = 0
	if s.fixed {
		return
	}

	// The target is half the time limit. From a quarter of the limit up to the limit, the size stays as it is.
	timeLimit := s.batchTimeLimit()
	tooSlow := took > timeLimit
	fast := took <= timeLimit/4
	veryFast := took < timeLimit/10

	switch {
	case tooSlow:
		sizeAtTarget := int(float64(size) * ratio(timeLimit/2, took))
		s.shrinkBatchTo(sizeAtTarget)
	case veryFast && full:
		s.growBatchBy(4)
	case fast && (full || s.batchSize < s.defaultBatch):
		s.growBatchBy(2)
	case fast:
		// The batch had room to spare, so go back toward the default size.
		s.batchSize = max(s.batchSize/2, s.defaultBatch)
	}
}

// batchTimeLimit returns the longest acceptable duration of a batch, allowing for the fixed cost of a few transactions.
func (s *Sizer) batchTimeLimit() time.Duration {
	const transactionsPerBatch = 4
	return maxBatchTime + transactionsPerBatch*s.overhead.estimate
}

func (s *Sizer) shrinkBatchTo(size int) { s.batchSize = max(FirstRows, min(s.batchSize, size)) }

func (s *Sizer) growBatchBy(factor int) { s.batchSize = min(factor*s.batchSize, s.maxBatch) }

// AdjustAfterFailedPass undoes any growth of the batch size, because large requests may have caused the failure.
func (s *Sizer) AdjustAfterFailedPass() {
	s.batchSize = min(s.batchSize, s.defaultBatch)
	s.commitWait = 0
}
