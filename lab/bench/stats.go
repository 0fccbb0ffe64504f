package main

import (
	"math"
	"math/bits"
	"slices"
	"time"
)

// jain returns Jain's fairness index: 1 if all n shares are equal, 1/n if one has everything,
// and NaN if all are 0.
func jain(shares []int64) float64 {
	var sum, squares float64
	for _, x := range shares {
		sum += float64(x)
		squares += float64(x) * float64(x)
	}

	return sum * sum / (float64(len(shares)) * squares)
}

// mean is NaN without values.
func mean(values []float64) float64 {
	sum := 0.0
	for _, x := range values {
		sum += x
	}

	return sum / float64(len(values))
}

// maximum is NaN without values.
func maximum(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}

	return slices.Max(values)
}

func micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

// subBuckets is the number of buckets for each power of two. So a histogram knows a value to
// within half a bucket, 0.4 %.
const (
	subBucketBits = 7
	subBuckets    = 1 << subBucketBits
)

// A histogram counts durations in nanoseconds. It has a constant size and allocates nothing, so
// that recording does not disturb the measurement.
type histogram struct {
	counts [48 * subBuckets]uint32
	max    int64
}

func (h *histogram) add(ns int64) {
	ns = max(ns, 0)
	h.counts[bucket(ns)]++
	h.max = max(h.max, ns)
}

// bucket returns the index for a value. Small values are their own index. That of others is made
// of the magnitude and the highest bits.
func bucket(ns int64) int {
	shift := max(0, bits.Len64(uint64(ns))-subBucketBits-1)
	return min(shift<<subBucketBits+int(ns>>shift), 48*subBuckets-1)
}

// middle returns the value in the middle of a bucket.
func middle(bucket int) float64 {
	shift := max(0, bucket>>subBucketBits-1)
	low := int64(bucket-shift<<subBucketBits) << shift
	return float64(low) + (float64(int64(1)<<shift)-1)/2
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other.counts {
		h.counts[i] += n
	}

	h.max = max(h.max, other.max)
}

// quantile returns the q-quantile in nanoseconds, or NaN when nothing was added.
func (h *histogram) quantile(q float64) float64 {
	var total int64
	for _, n := range h.counts {
		total += int64(n)
	}

	rank, seen := int64(math.Ceil(q*float64(total))), int64(0)
	for i, n := range h.counts {
		if seen += int64(n); n > 0 && seen >= max(rank, 1) {
			return min(middle(i), float64(h.max))
		}
	}

	return math.NaN()
}

// sparse is the form in which processes send a histogram: only the buckets in use.
type sparse struct {
	Counts map[int]uint32 `json:"counts"`
	Max    int64          `json:"max"`
}

func (h *histogram) sparse() sparse {
	s := sparse{Counts: map[int]uint32{}, Max: h.max}
	for i, n := range h.counts {
		if n > 0 {
			s.Counts[i] = n
		}
	}

	return s
}

func (h *histogram) addSparse(s sparse) {
	for i, n := range s.Counts {
		if i >= 0 && i < len(h.counts) {
			h.counts[i] += n
		}
	}

	h.max = max(h.max, s.Max)
}
