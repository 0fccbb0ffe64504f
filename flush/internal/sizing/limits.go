package sizing

import (
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// NoteTransaction adjusts the row limits after a commit.
func (s *Sizer) NoteTransaction(changes []batch.Change, took time.Duration) {
	const (
		nearlyFull  = 0.9                   // from this fill on, the limit is what bounded the transaction
		fastGrowth  = 2                     // minimum growth after a fast, full transaction
		probeGrowth = 1.15                  // minimum growth after any other full one: if round trips dominate, more rows cost little
		minScale    = 0.25                  // a partly filled transaction is weak evidence, so it can only shrink the limits this far
		jitter      = 20 * time.Millisecond // this much of a duration counts as noise, and is not extrapolated
	)
	rowCounts, fill := s.measure(changes)
	s.overhead.observe(len(changes), took)
	if s.fixed { // only a timeout can have lowered the limits, so let them recover to well below its duration
		target := s.lastTimeout / 4
		s.raiseLimits(rowCounts, ratio(target, took))
		return
	}

	ceiling := s.ceiling()
	toTarget := ratio(ceiling/2, took)               // the factor on the row count that would have met the target duration
	fast := took-s.overhead.estimate < maxLockTime/4 // twice the rows would still take under maxLockTime/2, apart from overhead
	switch {
	case took > ceiling:
		s.scaleLimits(rowCounts, fill*toTarget)
	case fill > nearlyFull && fast:
		s.raiseLimits(rowCounts, max(toTarget, fastGrowth))
	case fill > nearlyFull:
		s.raiseLimits(rowCounts, max(toTarget, probeGrowth))
	default: // a few slow rows can show that a full transaction would take too long
		// For example, if a fill of 0.2 took half the ceiling, a fill of 0.4 would reach it, so the limits are scaled by
		// 0.4. They never drop below what this transaction wrote, because it stayed within the ceiling.
		fillAtCeiling := fill * ratio(ceiling, took-jitter)
		scale := max(fillAtCeiling, fill, minScale)
		s.scaleLimits(rowCounts, min(1, scale))
		s.raiseLimits(rowCounts, toTarget)
	}
}

// NoteTimeout adjusts the row limits after a timeout. The next transaction has at most half as many rows.
func (s *Sizer) NoteTimeout(changes []batch.Change, took time.Duration) {
	s.lastTimeout = took
	scale := 0.5
	if !s.fixed {
		scale = min(scale, ratio(s.ceiling()/2, took))
	}
	rowCounts, _ := s.measure(changes)
	for r, count := range rowCounts {
		s.limits[r] = max(1, min(s.limitOf(r), count*scale))
	}
}

// scaleLimits multiplies the row limit of each mapping in rowCounts by factor.
func (s *Sizer) scaleLimits(rowCounts map[*route.Route]float64, factor float64) {
	for r := range rowCounts {
		s.limits[r] = max(1, s.limitOf(r)*factor)
	}
}

// raiseLimits lets each mapping write at least growth times as many rows as it just did.
func (s *Sizer) raiseLimits(rowCounts map[*route.Route]float64, growth float64) {
	for r, count := range rowCounts {
		s.limits[r] = max(s.limitOf(r), math.Ceil(count*growth))
	}
}
