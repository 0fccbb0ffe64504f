package batch

import (
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Sizer decides how many marks or entries a batch reads, and how many of its rows a transaction writes. It learns
// from the time that they take, and has no clock of its own.
type Sizer struct {
	usual, largest int  // sizes of a batch
	isGiven        bool // the user has chosen usual, so only timeouts make transactions smaller

	batch    int
	limits   map[*route.Route]float64 // how many rows fill a transaction, if they all belong to this mapping
	overhead overhead
	timeout  time.Duration // after which the last transaction timed out; only with isGiven
}

const (
	// maxLockTime is the time from which a transaction counts as too long. The sizer aims at half of it.
	maxLockTime = 200 * time.Millisecond

	// FirstRows is the size of a mapping's first transaction, because a trigger or a statement can take any time.
	FirstRows = 8

	// A transaction with at least manyRows may exceed its limit by the factor maxFill. The few rows beyond the limit
	// would otherwise cost the round trips of another transaction.
	manyRows = 1000
	maxFill  = 1.2

	// maxBatchTime is how long the rows of one batch may keep those of other mappings waiting.
	maxBatchTime = time.Second
)

// NewSizer returns a sizer for batches of the usual size. They grow up to the largest one, unless the size is given.
func NewSizer(usual, largest int, isGiven bool) *Sizer {
	return &Sizer{usual: usual, largest: largest, isGiven: isGiven, batch: usual, limits: make(map[*route.Route]float64)}
}

// BatchSize returns how many marks, and how many entries, the next batch reads.
func (z *Sizer) BatchSize() int { return z.batch }

// NoteBatch learns from a batch that was read with some size. isFull says that this size has limited it.
func (z *Sizer) NoteBatch(size int, isFull bool, took time.Duration) {
	switch limit := maxBatchTime + 4*z.overhead.took; {
	case z.isGiven: // the user has chosen the size
	case took > limit:
		z.batch = max(FirstRows, min(z.batch, int(float64(size)*ratio(limit/2, took))))
	case took > limit/4: // the size is about right
	case isFull && took < limit/10:
		z.batch = min(4*z.batch, z.largest)
	case isFull || z.batch < z.usual:
		z.batch = min(2*z.batch, z.largest)
	default:
		z.batch = max(z.batch/2, z.usual)
	}
}

// NoteFailedPass goes back to the usual batch, because large requests may have been the cause.
func (z *Sizer) NoteFailedPass() { z.batch = min(z.batch, z.usual) }

// Fit returns how many of the first rows fit into one transaction, and at least one.
func (z *Sizer) Fit(rows []Row) int {
	if len(rows) >= manyRows {
		if _, fill := z.weigh(rows); fill <= maxFill {
			return len(rows)
		}
	}
	fill, n := 0.0, 0
	for r, run := range ByRoute(rows) {
		share := 1 / z.limitOf(r)
		for i := range run {
			fill += share * float64(weightOf(&run[i]))
			if n > 0 && fill > 1+share/2 {
				return n
			}
			n++
		}
	}
	return n
}

// Deadline returns when the statements for some rows should be given up and sent in smaller parts, or 0 for never.
func (z *Sizer) Deadline(rows []Row) time.Duration {
	if z.isGiven || len(rows) <= FirstRows {
		return 0
	}
	return 5 * (maxLockTime + z.overhead.took)
}

// NoteTransaction learns from a committed transaction.
func (z *Sizer) NoteTransaction(rows []Row, took time.Duration) {
	weights, fill := z.weigh(rows)
	z.overhead.note(len(rows), took)
	ceiling := maxLockTime + z.overhead.took
	if z.isGiven {
		ceiling = z.timeout / 2
	}
	growth := ratio(ceiling/2, took)
	switch {
	case z.isGiven: // the user has chosen the size
	case took > ceiling:
		z.scaleLimits(weights, fill*growth)
		return
	case fill > 0.9 && took-z.overhead.took < maxLockTime/4:
		growth = max(growth, 2)
	case fill > 0.9: // round trips may take most of the time, so that more rows cost little
		growth = max(growth, 1.15)
	default: // a few slow rows show that a full transaction would take too long
		const noise = 20 * time.Millisecond
		z.scaleLimits(weights, min(1, max(fill, 0.25, fill*ratio(ceiling, took-noise))))
	}
	for r, weight := range weights {
		z.limits[r] = max(z.limitOf(r), math.Ceil(weight*growth))
	}
}

// NoteTimeout learns from a transaction that was given up after some time. The next one has at most half of its rows.
func (z *Sizer) NoteTimeout(rows []Row, took time.Duration) {
	z.timeout = took
	share := 0.5
	if !z.isGiven {
		share = min(share, ratio((maxLockTime+z.overhead.took)/2, took))
	}
	weights, _ := z.weigh(rows)
	for r, weight := range weights {
		z.limits[r] = max(1, min(z.limitOf(r), weight*share))
	}
}

func (z *Sizer) limitOf(r *route.Route) float64 {
	limit, isKnown := z.limits[r]
	switch {
	case isKnown:
		return limit
	case z.isGiven:
		return math.Inf(1)
	}
	return FirstRows
}

// weigh returns how many rows of tables each mapping has among rows, and which share of a transaction they fill.
func (z *Sizer) weigh(rows []Row) (weights map[*route.Route]float64, fill float64) {
	weights = make(map[*route.Route]float64)
	for r, run := range ByRoute(rows) {
		weight := 0
		for i := range run {
			weight += weightOf(&run[i])
		}
		weights[r] += float64(weight)
		fill += float64(weight) / z.limitOf(r)
	}
	return weights, fill
}

func (z *Sizer) scaleLimits(weights map[*route.Route]float64, factor float64) {
	for r := range weights {
		z.limits[r] = max(1, z.limitOf(r)*factor)
	}
}

// An overhead is the time that no smaller transaction would save, such as that of a distant database or of a trigger for
// whole statements. It can vary widely, so one slow transaction does not set it, and one fast one does not end it.
type overhead struct {
	took      time.Duration
	candidate time.Duration // of the last slow transaction with one row
	age       int           // transactions since that one
	fast      int           // of them, the last ones that were much faster
}

func (o *overhead) note(rows int, took time.Duration) {
	const recent, outdated = 10, 200
	o.age++
	o.fast++
	if took > o.took/4 {
		o.fast = 0
	}
	switch {
	case rows == 1 && took > maxLockTime:
		if o.age <= recent {
			o.took = max(o.took, min(took, o.candidate))
		}
		o.candidate = took
		o.age = 0
	case o.age > outdated || o.fast > recent/2:
		o.took = 0
	}
}

func weightOf(row *Row) int { return max(1, len(row.Set)) }

// ratio takes times below a millisecond for one.
func ratio(a, b time.Duration) float64 { return float64(a) / float64(max(b, time.Millisecond)) }
