package flush

import "testing"

// TestSimulationFindsFlaws plants mistakes in the fakes, and not in the engine. The simulator has to find
// each of them within a number of schedules.
func TestSimulationFindsFlaws(t *testing.T) {
	t.Parallel()
	for _, f := range []flaw{
		popBeforeWrite, ackWithoutCompare, noFence, fenceBefore, replyBeforeCommit, perKeyCounter,
		holdWithoutCompare, advanceBeforeCommit, intakeNotAtomic, markNotAtomic, digestOfScanOnly, scanTrustsMark, forgetsClaim,
	} {
		t.Run(string(f), func(t *testing.T) {
			w := simulate(t, 1, 10_000, f, make(census))
			if w == nil {
				t.Fatal("not found")
			}
			t.Logf("seed %d: %s", w.seed, w.failure)
		})
	}
}
