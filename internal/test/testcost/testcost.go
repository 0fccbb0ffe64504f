package testcost

import (
	"os"
	"testing"
)

// Long skips a test or a subtest under -short. It is for one that waits for seconds, or needs more than the three
// servers of make test. what completes the sentence "make test-all runs ...", as in "the upgrades".
func Long(tb testing.TB, what string) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("make test-all runs " + what)
	}
}

// Bulk skips a test under -short or the race detector. LOCKKEEPER_BULK=1 always runs it, and LOCKKEEPER_BULK=0 never does.
// Use it for tests that run a lot of data, many cases or every cluster slot through code that other tests also cover.
//
// The call must be the first line of a test function, because scripts/bulk-tests.sh finds the test by it.
func Bulk(tb testing.TB) {
	tb.Helper()
	isSelected := !testing.Short() && !hasRaceDetector
	if setting := os.Getenv("LOCKKEEPER_BULK"); setting != "" {
		isSelected = setting != "0"
	}

	if !isSelected {
		tb.Skip("make test-all runs the bulk tests, without the race detector")
	}
}
