package sizing

import (
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Sizer chooses how many keys or entries a batch reads, and how many rows a transaction writes. It is a feedback
// controller: it multiplies each size by a factor that moves the measured duration toward a target.
//
// Each mapping has its own row limit. A transaction's fill is the sum of rows/limit over its mappings, so 1 means full.
// For example, 50 rows of a mapping with limit 100 and 100 rows of one with limit 400 give a fill of 0.75.
type Sizer struct {
	defaultBatch int
	maxBatch     int
	fixed        bool // the user configured the batch size, so only timeouts shrink transactions

	batchSize   int
	limits      map[*route.Route]float64 // table rows per transaction
	overhead    overhead                 // estimates the part of a transaction's duration that doesn't depend on its size
	lastTimeout time.Duration            // how long the last timed-out transaction ran
}

const (
	// maxLockTime is the longest acceptable transaction. The sizer aims for half of it.
	maxLockTime = 200 * time.Millisecond

	// FirstRows is the size of a mapping's first transaction. It is small because triggers can be arbitrarily slow.
	FirstRows = 8

	// A transaction with at least manyRows may be filled up to maxFill. The few rows beyond the limit would otherwise
	// cost the round trips of another transaction.
	manyRows = 1000
	maxFill  = 1.2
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

// CountFitting returns how many leading rows fit into one transaction. The first row always fits.
func (s *Sizer) CountFitting(changes []batch.Change) int {
	if len(changes) >= manyRows {
		if _, fill := s.measure(changes); fill <= maxFill {
			return len(changes)
		}
	}
	fill := 0.0
	n := 0
	for r, run := range batch.ByRoute(changes) {
		share := 1 / s.limitOf(r)
		for i := range run {
			fill += share * float64(tableRowCount(&run[i]))
			if n > 0 && fill > 1+share/2 { // round the limit to the nearest row
				return n
			}
			n++
		}
	}
	return n
}

// Deadline returns how long a transaction may run before it is aborted and split, or 0 for no limit.
func (s *Sizer) Deadline(changes []batch.Change) time.Duration {
	if s.fixed || len(changes) <= FirstRows { // the user chose the size, or it is no larger than the cautious initial one
		return 0
	}
	const tolerance = 5 // an abort discards the work, so a smaller overrun only shrinks the next transaction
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

// measure returns the number of table rows per mapping, and the fill of a transaction that writes them.
func (s *Sizer) measure(changes []batch.Change) (rowCounts map[*route.Route]float64, fill float64) {
	rowCounts = make(map[*route.Route]float64)
	for r, run := range batch.ByRoute(changes) {
		count := 0
		for i := range run {
			count += tableRowCount(&run[i])
		}
		rowCounts[r] += float64(count)
		fill += float64(count) / s.limitOf(r)
	}
	return rowCounts, fill
}

// tableRowCount returns how many table rows a change writes, and at least 1.
func tableRowCount(change *batch.Change) int { return max(1, len(change.Set)) }

// ratio returns a/b, treating b as at least one millisecond.
func ratio(a, b time.Duration) float64 { return float64(a) / float64(max(b, time.Millisecond)) }
