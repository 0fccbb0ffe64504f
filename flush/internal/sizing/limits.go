package sizing

import (
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// nearlyFull is the fill above which a transaction counts as full: the row limits are what bounded it.
const nearlyFull = 0.9

// AdjustAfterCommit adjusts the row limits after a commit. exclusiveCommit is the part of took in which the commit
// itself kept all readers out, as on SQLite with a rollback journal. It is 0 for other databases.
func (s *Sizer) AdjustAfterCommit(changes []batch.Change, took, exclusiveCommit time.Duration) {
	size := s.measure(changes)
	if exclusiveCommit > 0 {
		wait := exclusiveCommit - s.commitCost.observe(size.totalRows, exclusiveCommit)
		took -= wait
		s.commitWait += wait
	}
	s.overhead.observe(len(changes), took)

	switch {
	case s.fixed:
		s.recoverFromTimeout(size, took)
	case took > s.ceiling():
		s.shrinkAfterSlow(size, took)
	case size.fill > nearlyFull:
		s.growAfterFull(size, took)
	default:
		// A partly filled transaction can move the limits either way: down if its rows were slow, up if they were fast.
		s.shrinkIfFullWouldBeSlow(size, took)
		s.raiseLimits(size, s.factorToTarget(took))
	}
}

// recoverFromTimeout raises the limits of a job with a configured batch size. Only a timeout can have lowered them, so
// it aims for transactions that take a quarter as long as the one that timed out.
func (s *Sizer) recoverFromTimeout(size transactionSize, took time.Duration) {
	s.raiseLimits(size, ratio(s.lastTimeout/4, took))
}

// shrinkAfterSlow scales the limits so that a full transaction would meet the target duration.
func (s *Sizer) shrinkAfterSlow(size transactionSize, took time.Duration) {
	fillAtTarget := size.fill * s.factorToTarget(took)
	s.scaleLimits(size, fillAtTarget)
}

// growAfterFull raises the limits after a full transaction that stayed within the ceiling. They grow a little even if
// it took longer than the target, because more rows cost little if round trips dominate.
func (s *Sizer) growAfterFull(size transactionSize, took time.Duration) {
	const (
		probeGrowth = 1.15
		fastGrowth  = 2
	)

	minGrowth := probeGrowth
	timeForRows := took - s.overhead.estimate
	if timeForRows < maxLockTime/4 { // twice as many rows would still take less than half of maxLockTime
		minGrowth = fastGrowth
	}
	s.raiseLimits(size, max(s.factorToTarget(took), minGrowth))
}

// shrinkIfFullWouldBeSlow extrapolates from a partly filled transaction. If the limit is 100 rows and 20 rows took half
// the ceiling, about 40 would reach it, so that becomes the limit.
func (s *Sizer) shrinkIfFullWouldBeSlow(size transactionSize, took time.Duration) {
	// This much of a duration counts as noise, and is not extrapolated. If nothing remains, ratio divides by 1 ms.
	const jitter = 20 * time.Millisecond
	fillAtCeiling := size.fill * ratio(s.ceiling(), took-jitter)

	// A few rows are weak evidence, so keep at least a quarter of each limit, and room for the rows just written.
	const minScale = 0.25
	scale := max(fillAtCeiling, size.fill, minScale)
	s.scaleLimits(size, min(1, scale))
}

// AdjustAfterTimeout adjusts the row limits after a timeout. The next transaction has at most half as many rows.
func (s *Sizer) AdjustAfterTimeout(changes []batch.Change, took time.Duration) {
	s.lastTimeout = took

	scale := 0.5
	if !s.fixed {
		scale = min(scale, s.factorToTarget(took))
	}
	for r, count := range s.measure(changes).rowCounts {
		lowered := min(s.limitOf(r), count*scale)
		s.limits[r] = max(1, lowered)
	}
}

// factorToTarget returns the factor on a transaction's row count that would have met the target duration.
func (s *Sizer) factorToTarget(took time.Duration) float64 {
	target := s.ceiling() / 2
	return ratio(target, took)
}

// scaleLimits multiplies the row limit of each mapping in a transaction by factor.
func (s *Sizer) scaleLimits(size transactionSize, factor float64) {
	for r := range size.rowCounts {
		s.limits[r] = max(1, s.limitOf(r)*factor)
	}
}

// raiseLimits lets each mapping write at least growth times as many rows as it just did.
func (s *Sizer) raiseLimits(size transactionSize, growth float64) {
	for r, count := range size.rowCounts {
		s.limits[r] = max(s.limitOf(r), math.Ceil(count*growth))
	}
}
