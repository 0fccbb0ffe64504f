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

// Bulk skips a test under -short or the race detector, unless LOCKKEEPER_BULK is set. Use it for tests that run a lot
// of data, many cases or every cluster slot through code that other tests also cover.
//
// The call must be the first line of a test function, because scripts/bulk-tests.sh finds the test by it.
func Bulk(tb testing.TB) {
	tb.Helper()
	if (testing.Short() || hasRaceDetector) && os.Getenv("LOCKKEEPER_BULK") == "" {
		tb.Skip("make test-all runs the bulk tests, without the race detector")
	}
}
