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

func TestJainIndexMeasuresFairness(t *testing.T) {
	for _, tt := range []struct {
		name   string
		shares []int64
		want   float64
	}{
		{name: "equal shares", shares: []int64{5, 5, 5, 5}, want: 1},
		{name: "one takes all", shares: []int64{8, 0, 0, 0}, want: 0.25},
		{name: "unequal shares", shares: []int64{1, 3}, want: 0.8},
		{name: "single contender", shares: []int64{7}, want: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := jain(tt.shares); math.Abs(got-tt.want) > 1e-12 {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}

	for _, empty := range [][]int64{nil, {0, 0}} {
		if got := jain(empty); !math.IsNaN(got) {
			t.Errorf("jain(%v) = %v, want NaN", empty, got)
		}
	}
}

func TestHistogramApproximatesQuantiles(t *testing.T) {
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

	assert.Equal(t, a, whole, "the merged halves must equal the whole")
	const relativeError, rounding = 0.005, 0.5
	for _, q := range []float64{0, 0.01, 0.5, 0.99, 0.999, 1} {
		want := float64(values[max(int(math.Ceil(q*float64(len(values))))-1, 0)])
		if got := whole.quantile(q); math.Abs(got-want) > relativeError*want+rounding {
			t.Errorf("quantile(%v) = %v, want %v", q, got, want)
		}
	}
}

func TestHistogramHandlesExtremeValues(t *testing.T) {
	var h histogram
	if got := h.quantile(0.5); !math.IsNaN(got) {
		t.Errorf("got median %v for an empty histogram, want NaN", got)
	}

	h.add(-5) // two CPUs may read a clock slightly differently
	assert.Equal(t, h.quantile(0.5), 0, "a negative value counts as zero")

	h.add(math.MaxInt64)
	assert.Greater(t, h.quantile(1), 0, "the largest value must not overflow")
}

func TestBucketContainsItsMidpoint(t *testing.T) {
	for i := range 40 * subBuckets {
		ns := int64(math.Round(middle(i)))
		require.Equal(t, bucket(ns), i, ns)
	}
}

func TestHistogramSurvivesJSONRoundTrip(t *testing.T) {
	var h, copied histogram
	for ns := range int64(1000) {
		h.add(ns * ns)
	}

	encoded, err := json.Marshal(h.sparse())
	require.NoError(t, err)
	var s sparse
	require.NoError(t, json.Unmarshal(encoded, &s))
	copied.addSparse(s)

	assert.Equal(t, copied, h)
}
