package worker

import (
	"maps"
	"time"
)

// With no_row: drop, a mapping can discard nearly everything without an error, for example because its database is a
// development copy. The share of dropped values doesn't show that: a crawler or one popular deleted article can cause
// any share. So the worker counts distinct rows, and counts a row as missing only if the application keeps changing it.
const (
	dropWindow  = 15 * time.Minute // how long a row is remembered, unless the mapping is flushed rarely
	repeatDelay = 10 * time.Second // a second drop within this time may be a retry or a redirect

	minMissingRows    = 20
	missingPerFound   = 19 // 95% of the rows are missing
	droppedPerMissing = 10 // fewer repeats may be coincidences among random IDs

	// A mapping that finds severalRows probably has the right table, so its drops must continue for lastingDrops.
	severalRows  = 10
	lastingDrops = time.Hour

	maxSampledRows = 2000 // for each mapping and outcome
	minSampledRows = 100  // a smaller sample is too coarse
)

// A dropHistory holds the rows that one mapping has needed recently. It does no I/O, and reads no clock.
type dropHistory struct {
	window    time.Duration
	found     rowSample
	dropped   rowSample // only the drops since the row was last found
	lastFound time.Time

	missingSince time.Time // zero unless nearly all rows are missing
}

// A rowUse describes the changes that needed one row.
type rowUse struct {
	first, last time.Time
	copied      copiedValue // from the last of them
}

// A copiedValue identifies what a mapping without take has read from Redis. It is zero for a consumed entry.
type copiedValue struct {
	primaryKey, cells uint64 // hashes
}

// isNewerThan reports whether the application must have written v after it wrote previous. A resync, for example, copies
// the same values again.
func (v copiedValue) isNewerThan(previous copiedValue) bool {
	isConsumed := v == copiedValue{}
	return isConsumed || v.primaryKey == previous.primaryKey && v.cells != previous.cells
}

func (h *dropHistory) recordFound(row uint64, now time.Time) {
	h.lastFound = now
	if h.dropped.covers(row) {
		delete(h.dropped.rows, row)
	}
	if h.found.covers(row) {
		h.found.put(row, rowUse{last: now})
	}
}

func (h *dropHistory) recordDrop(row uint64, copied copiedValue, now time.Time) {
	if !h.dropped.covers(row) {
		return
	}
	use, isKnown := h.dropped.rows[row]
	switch {
	case !isKnown:
		h.dropped.put(row, rowUse{first: now, last: now, copied: copied})
	case copied.isNewerThan(use.copied):
		h.dropped.put(row, rowUse{first: use.first, last: now, copied: copied})
	}
}

// review forgets the rows that have left the window, counts the others, and reports whether too many are missing.
func (h *dropHistory) review(now time.Time) (missing, found int, areTooMany bool) {
	h.found.forgetBefore(now.Add(-h.window))
	h.dropped.forgetBefore(now.Add(-h.window))

	found = len(h.found.rows)
	for row, use := range h.dropped.rows {
		_, wasFound := h.found.rows[row]
		switch {
		case use.last.Sub(use.first) < repeatDelay:
		case !wasFound:
			missing++
		case use.first.After(h.lastFound): // short-lived rows disappear too, but others are found meanwhile
			missing++
			found--
		}
	}
	areRepeated := missing*droppedPerMissing >= len(h.dropped.rows)
	missing, found = h.dropped.scale(missing), h.found.scale(found)

	if !areRepeated || missing < max(minMissingRows, missingPerFound*found) {
		h.missingSince = time.Time{}
		return missing, found, false
	}
	if h.missingSince.IsZero() {
		h.missingSince = now
	}
	return missing, found, found < severalRows || now.Sub(h.missingSince) >= lastingDrops
}

// A rowSample holds rows by the hash of their keys. Whenever it is full, it halves the share of all hashes that it
// covers. Unlike ignoring new rows, that keeps its counts proportional for any number of rows.
type rowSample struct {
	rows     map[uint64]rowUse
	halvings int
}

func (s *rowSample) covers(row uint64) bool { return row&(1<<s.halvings-1) == 0 }

// scale estimates how many rows n sampled ones stand for.
func (s *rowSample) scale(n int) int { return n << s.halvings }

// put stores a row that the sample covers.
func (s *rowSample) put(row uint64, use rowUse) {
	if s.rows == nil {
		s.rows = make(map[uint64]rowUse)
	}
	s.rows[row] = use
	if len(s.rows) > maxSampledRows {
		s.halvings++
		maps.DeleteFunc(s.rows, func(row uint64, _ rowUse) bool { return !s.covers(row) })
	}
}

func (s *rowSample) forgetBefore(oldest time.Time) {
	maps.DeleteFunc(s.rows, func(_ uint64, use rowUse) bool { return use.last.Before(oldest) })
	if len(s.rows) < minSampledRows {
		s.halvings = 0
	}
}
