package main

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestJain(t *testing.T) {
	for _, test := range []struct {
		shares []int64
		want   float64
	}{
		{[]int64{5, 5, 5, 5}, 1},
		{[]int64{8, 0, 0, 0}, 0.25},
		{[]int64{1, 3}, 0.8},
		{[]int64{7}, 1},
	} {
		if got := jain(test.shares); math.Abs(got-test.want) > 1e-12 {
			t.Errorf("jain(%v) = %v, want %v", test.shares, got, test.want)
		}
	}
	for _, nothing := range [][]int64{nil, {0, 0}} {
		if got := jain(nothing); !math.IsNaN(got) {
			t.Errorf("jain(%v) = %v, want NaN", nothing, got)
		}
	}
}

// TestHistogram compares quantiles with those of the sorted values.
func TestHistogram(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var whole, a, b histogram
	var values []int64
	for range 20_000 {
		ns := int64(math.Exp(random.Float64() * 24)) // from 1 ns to 26 s
		values = append(values, ns)
		whole.add(ns)
		if random.IntN(2) == 0 {
			a.add(ns)
		} else {
			b.add(ns)
		}
	}
	slices.Sort(values)
	a.merge(&b)
	assert.Equal(t, a, whole, "two halves that are merged differ from the whole")
	for _, q := range []float64{0, 0.01, 0.5, 0.99, 0.999, 1} {
		want := float64(values[max(int(math.Ceil(q*float64(len(values))))-1, 0)])
		if got := whole.quantile(q); math.Abs(got-want) > 0.005*want+0.5 {
			t.Errorf("quantile(%v) = %v, want %v", q, got, want)
		}
	}
}

func TestHistogramEdges(t *testing.T) {
	var h histogram
	if got := h.quantile(0.5); !math.IsNaN(got) {
		t.Errorf("median of nothing = %v", got)
	}
	h.add(-5) // two CPUs may read a clock slightly differently
	if got := h.quantile(0.5); got != 0 {
		t.Errorf("median of a negative value = %v", got)
	}
	h.add(math.MaxInt64)
	assert.Greater(t, h.quantile(1), 0)
	for i := range 40 * subBuckets {
		ns := int64(math.Round(middle(i)))
		if got := bucket(ns); got != i {
			t.Fatalf("bucket %d stands for %d ns, which is in bucket %d", i, ns, got)
		}
	}
}

func TestHistogramBetweenProcesses(t *testing.T) {
	var h, copied histogram
	for ns := range int64(1000) {
		h.add(ns * ns)
	}
	encoded, err := json.Marshal(h.sparse())
	require.NoError(t, err)
	var s sparse
	require.NoError(t, json.Unmarshal(encoded, &s))
	copied.addSparse(s)
	assert.Equal(t, copied, h, "the histogram has changed on its way")
}
