package bench

import (
	"math/bits"
	"time"
)

// A histogram records durations in constant memory, with a relative error of at most 1/64.
type histogram struct {
	counts [64 * 59]int64
	n      int64
	max    time.Duration
}

// precision is the number of significant bits kept for each duration, including the leading 1.
const precision = 7

func (h *histogram) add(d time.Duration) {
	d = max(d, 0)
	h.counts[bucket(uint64(d))]++
	h.n++
	h.max = max(h.max, d)
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other.counts {
		h.counts[i] += n
	}

	h.n += other.n
	h.max = max(h.max, other.max)
}

// percentile returns the given quantile, such as 0.99 for the 99th percentile.
func (h *histogram) percentile(share float64) time.Duration {
	rank, seen := int64(float64(h.n)*share), int64(0)
	for i, n := range h.counts {
		if seen += n; seen > rank {
			return min(middle(i), h.max)
		}
	}

	return h.max
}

// bucket returns the bucket index for a duration in nanoseconds.
func bucket(v uint64) int {
	shift := max(0, bits.Len64(v)-precision)
	return shift<<(precision-1) + int(v>>shift)
}

// middle returns a bucket's midpoint.
func middle(i int) time.Duration {
	shift := max(0, i>>(precision-1)-1)
	low := uint64(i-shift<<(precision-1)) << shift
	return time.Duration(low + (uint64(1)<<shift)/2)
}
