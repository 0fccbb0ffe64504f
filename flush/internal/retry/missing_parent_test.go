package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

func TestAttemptsForMissingParent(t *testing.T) {
	const unlimited = 100
	beforeParking := func(f *fixture, change *batch.Change) bool { return f.plan.WaitsBeforeParking(change) }
	beforeDropping := func(f *fixture, change *batch.Change) bool {
		return f.list.TryWaitBeforeDropping(&f.plan, change, f.now, f.now)
	}
	for name, tt := range map[string]struct {
		waits        func(*fixture, *batch.Change) bool
		ignoresOrder bool
		parent       retry.ParentState
		interval     time.Duration
		want         int
	}{
		"park":                  {waits: beforeParking, interval: time.Second, want: 4},
		"park, any order":       {waits: beforeParking, ignoresOrder: true, interval: time.Second, want: 2},
		"drop":                  {waits: beforeDropping, interval: time.Second, want: retry.MaxAttempts},
		"drop, slow retries":    {waits: beforeDropping, interval: time.Minute, want: 4},
		"drop, parent expected": {waits: beforeDropping, parent: retry.ParentExpected, interval: time.Second, want: unlimited},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.IgnoresOrder = tt.ignoresOrder
			attempt := 1
			for ; attempt < unlimited; attempt++ {
				change := f.consumedRow(1)
				if !tt.waits(f, change) {
					break
				}
				needsTx := f.list.PostponeForParent(f.batch, &f.plan, change, tt.parent)
				check(t, "needs a transaction", needsTx, attempt == 1)
				if needsTx {
					f.park(change)
				}
				f.nextBatch(tt.interval)
			}
			check(t, "attempts", attempt, tt.want)
			check(t, "a newer entry may overtake", f.admit(*f.consumedRow(2)) == 1, tt.ignoresOrder)
		})
	}
}
