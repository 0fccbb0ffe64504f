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

// Bulk skips a test under -short and under the race detector, unless LOCKKEEPER_BULK is set. It is for one that goes
// through much data, many cases or all slots of a cluster, on paths that other tests take too.
//
// The call must be the first line of a test function, because scripts/bulk-tests.sh finds the test by it.
func Bulk(tb testing.TB) {
	tb.Helper()
	if (testing.Short() || hasRaceDetector) && os.Getenv("LOCKKEEPER_BULK") == "" {
		tb.Skip("make test-all runs the bulk tests, without the race detector")
	}
}
