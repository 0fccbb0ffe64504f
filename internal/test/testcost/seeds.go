package testcost

import (
	"cmp"
	"os"
	"strconv"
	"testing"
)

// Seeds returns n consecutive seeds for a randomized test. They start at 0, so that CI is repeatable, or at
// LOCKKEEPER_SIM_SEED, which make histories sets to a new value on each run.
func Seeds(tb testing.TB, n int) []uint64 {
	tb.Helper()
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("LOCKKEEPER_SIM_SEED"), "0"), 10, 64)
	if err != nil {
		tb.Fatalf("LOCKKEEPER_SIM_SEED: %v", err)
	}

	tb.Logf("replay with LOCKKEEPER_SIM_SEED=%d", first)
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}

	return seeds
}
