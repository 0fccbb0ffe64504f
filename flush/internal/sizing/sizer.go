package sizing

import (
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Sizer chooses how many keys or entries a batch reads, and how many rows a transaction writes. It is a feedback
// controller: it multiplies each size by a factor that moves the measured duration toward a target.
type Sizer struct {
	defaultBatch int
	maxBatch     int
	fixed        bool // the user configured the batch size, so only timeouts shrink transactions

	batchSize   int
	limits      map[*route.Route]float64 // table rows per transaction
	overhead    overhead                 // the fixed cost of a transaction
	commitCost  commitCost               // the part of an exclusive commit that its rows cause
	commitWait  time.Duration            // the rest of the current batch's exclusive commits
	lastTimeout time.Duration            // how long the last timed-out transaction ran
}

const (
	// maxLockTime is the longest acceptable duration of a transaction, not counting its fixed cost. See ceiling.
	maxLockTime = 200 * time.Millisecond

	// FirstRows is the size of a mapping's first transaction. It is small because triggers can be arbitrarily slow.
	FirstRows = 8

	// A transaction with at least manyChanges may be filled up to maxFill. The few rows beyond the limit would
	// otherwise cost the round trips of another transaction.
	manyChanges = 1000
	maxFill     = 1.2
)

// NewSizer returns a sizer whose batches start at defaultBatch and, unless fixed is set, can grow to maxBatch.
func NewSizer(defaultBatch, maxBatch int, fixed bool) *Sizer {
	return &Sizer{
		defaultBatch: defaultBatch,
		maxBatch:     maxBatch,
		fixed:        fixed,
		batchSize:    defaultBatch,
		limits:       make(map[*route.Route]float64),
	}
}

// CountFitting returns how many leading changes fit into one transaction. The first one always fits.
func (s *Sizer) CountFitting(changes []batch.Change) int {
	if len(changes) >= manyChanges && s.measure(changes).fill <= maxFill {
		return len(changes)
	}

	fill := 0.0
	fitting := 0
	for r, run := range batch.ByRoute(changes) {
		// A limit can be fractional. Allowing half a row more rounds it to the nearest row.
		fillPerRow := 1 / s.limitOf(r)
		allowedFill := 1 + fillPerRow/2

		for i := range run {
			fill += fillPerRow * float64(tableRowCount(&run[i]))
			if fitting > 0 && fill > allowedFill {
				return fitting
			}
			fitting++
		}
	}
	return fitting
}

// Deadline returns how long a transaction may run before it is aborted and split, or 0 for no limit.
func (s *Sizer) Deadline(changes []batch.Change) time.Duration {
	// Don't split a transaction whose size the user chose, or that has no more changes than a first one may have.
	const maxFirstChanges = FirstRows // each change counts as at least one row
	if s.fixed || len(changes) <= maxFirstChanges {
		return 0
	}

	// An abort discards the work, so a smaller overrun only shrinks the next transaction.
	const tolerance = 5
	return tolerance * s.ceiling()
}

// ceiling returns the longest acceptable transaction, allowing for the fixed cost that fewer rows wouldn't reduce.
func (s *Sizer) ceiling() time.Duration { return maxLockTime + s.overhead.estimate }

// limitOf returns how many of a mapping's table rows fill a transaction.
func (s *Sizer) limitOf(r *route.Route) float64 {
	if limit, ok := s.limits[r]; ok {
		return limit
	}
	if s.fixed {
		return math.Inf(1)
	}
	return FirstRows
}

// A transactionSize says how much a transaction writes.
type transactionSize struct {
	rowCounts map[*route.Route]float64
	totalRows int
	fill      float64 // 1 means that the rows just reach their limits
}

// measure returns the size of a transaction that writes changes.
func (s *Sizer) measure(changes []batch.Change) transactionSize {
	size := transactionSize{rowCounts: make(map[*route.Route]float64)}
	for r, run := range batch.ByRoute(changes) {
		count := 0
		for i := range run {
			count += tableRowCount(&run[i])
		}
		size.rowCounts[r] += float64(count)
		size.totalRows += count
		size.fill += float64(count) / s.limitOf(r)
	}
	return size
}

// tableRowCount returns how many table rows a change writes, and at least 1.
func tableRowCount(change *batch.Change) int {
	tableRows := change.Set // nil for a single row or a delete
	return max(1, len(tableRows))
}

// ratio returns a/b, treating b as at least one millisecond.
func ratio(a, b time.Duration) float64 { return float64(a) / float64(max(b, time.Millisecond)) }
