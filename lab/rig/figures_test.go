package rig

import (
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMedianHandlesOddEvenAndEmptyInput(t *testing.T) {
	values := []float64{3, 1, 2}
	assert.Equal(t, Median(values), 2)
	assert.SliceEqual(t, values, []float64{3, 1, 2}, "Median must not reorder its argument")

	assert.Equal(t, Median([]float64{4, 1, 2, 3}), 2.5)
	if got := Median(nil); !math.IsNaN(got) {
		t.Errorf("Median(nil) = %v, want NaN", got)
	}
}

func TestFormatNumberRoundsAndGroupsDigits(t *testing.T) {
	assert.Equal(t, FormatNumber(0, 2), "0.00")
	assert.Equal(t, FormatNumber(7, 0), "7")
	assert.Equal(t, FormatNumber(999, 0), "999")
	assert.Equal(t, FormatNumber(1000, 0), "1,000")
	assert.Equal(t, FormatNumber(1234567.891, 1), "1,234,567.9")
	assert.Equal(t, FormatNumber(-12345, 0), "-12,345")
	assert.Equal(t, FormatNumber(-1.25, 1), "-1.2")
	assert.Equal(t, FormatNumber(999.6, 0), "1,000")
}

func TestThousandsRoundsToInteger(t *testing.T) {
	for n, want := range map[float64]string{0: "0", 999: "999", 1000: "1,000", 1234567.8: "1,234,568"} {
		assert.Equal(t, Thousands(n), want, n)
	}
}

func TestPercentileOfUnsortedValues(t *testing.T) {
	values := []int{4, 1, 3, 2}
	for p, want := range map[int]int{0: 1, 49: 2, 50: 3, 99: 4} {
		assert.Equal(t, Percentile(values, p), want, p)
	}
}

func TestPercentOfCoresCountsAllCPUs(t *testing.T) {
	all := time.Duration(runtime.NumCPU()) * time.Second
	for used, want := range map[time.Duration]float64{-time.Millisecond: 0, all / 2: 50, all: 100} {
		assert.Equal(t, PercentOfCores(used, time.Second), want, used)
	}
}

func TestTableRendersAsMarkdown(t *testing.T) {
	got := TableHead("lrl", "work", "ms", "verdict") + TableRow("a", "1", "met")

	want := "| work | ms | verdict |\n|---|---:|---|\n| a | 1 | met |\n"
	assert.Equal(t, got, want)
}
