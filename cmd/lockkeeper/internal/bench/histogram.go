package bench

import (
	"math/bits"
	"time"
)

// A histogram counts up to millions of times in little memory. It keeps each with an error of at most 1/64.
type histogram struct {
	counts [64 * 59]int64
	n      int64
	most   time.Duration
}

// precision is how many bits of a time the histogram keeps. The first of them is always 1.
const precision = 7

func (h *histogram) add(d time.Duration) {
	d = max(d, 0)
	h.counts[bucket(uint64(d))]++
	h.n++
	h.most = max(h.most, d)
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other.counts {
		h.counts[i] += n
	}

	h.n += other.n
	h.most = max(h.most, other.most)
}

// percentile returns the time that a share of all times does not exceed. For the 99th percentile, share is
// 0.99.
func (h *histogram) percentile(share float64) time.Duration {
	rank, seen := int64(float64(h.n)*share), int64(0)
	for i, n := range h.counts {
		if seen += n; seen > rank {
			return min(middle(i), h.most)
		}
	}

	return h.most
}

// bucket returns the index of the counter for a time.
func bucket(v uint64) int {
	shift := max(0, bits.Len64(v)-precision)
	return shift<<(precision-1) + int(v>>shift)
}

// middle returns the time in the middle of a bucket.
func middle(i int) time.Duration {
	shift := max(0, i>>(precision-1)-1)
	low := uint64(i-shift<<(precision-1)) << shift
	return time.Duration(low + (uint64(1)<<shift)/2)
}
