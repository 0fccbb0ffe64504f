package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestAttemptsForMissingParent(t *testing.T) {
	const unlimited = 100
	for name, tt := range map[string]struct {
		drops        bool
		ignoresOrder bool
		parent       batch.RowProspect
		interval     time.Duration
		want         int
	}{
		"park":                  {interval: time.Second, want: 4},
		"park, any order":       {ignoresOrder: true, interval: time.Second, want: 2},
		"park, parent expected": {parent: batch.RowMayArrive, interval: time.Second, want: unlimited},
		"drop":                  {drops: true, interval: time.Second, want: retry.MaxAttempts},
		"drop, slow retries":    {drops: true, interval: time.Minute, want: 4},
		"drop, parent expected": {drops: true, parent: batch.RowMayArrive, interval: time.Second, want: unlimited},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.IgnoresOrder = tt.ignoresOrder
			f.route.DropsMissingParents = tt.drops

			attempt := 1
			for ; attempt < unlimited; attempt++ {
				change := f.consumedRow(1)
				needsTx := f.settle(change, retry.ParentMissing, tt.parent)
				if change.Fate().Action != batch.Wait {
					break
				}
				assert.Equal(t, needsTx, attempt == 1)
				if needsTx {
					f.park(change)
				}
				f.nextBatch(tt.interval)
			}

			assert.Equal(t, attempt, tt.want)
			assert.Equal(t, f.admit(*f.consumedRow(2)) == 1, tt.ignoresOrder, "a newer entry may overtake")
		})
	}
}

func TestWaitForAMappingLeavesAttemptsForTheApplication(t *testing.T) {
	f := newFixture()
	f.route.IgnoresOrder = true
	for range 2 * retry.MaxAttempts {
		f.waitsAfter(f.dirtyRow(2), retry.ParentMissing, batch.RowMayArrive)
		change := f.consumedRow(1)
		loseParent(change)
		f.park(change)
		f.nextBatch(time.Second)
	}

	retried := f.waitsAfter(f.dirtyRow(2), retry.ParentMissing, batch.RowIsGone)
	assert.True(t, retried, "dirty key retried")
	change := f.consumedRow(1)
	reject(change)
	assert.Equal(t, f.park(change), retry.Rejected, "retry of the parked entry")
}

func TestMissingParentsTakeTurnsWithNewEntries(t *testing.T) {
	f := newFixture()
	change := f.consumedRow(1)
	loseParent(change)
	f.park(change)
	f.nextBatch(time.Second)
	f.expectParent(f.consumedRow(1))
	f.queue.Finish(&f.plan, 0, f.now)

	for _, want := range []int{0, 1} {
		f.queue.BeginTurn(true)
		assert.Len(t, f.queue.Due(f.now.Add(time.Second)), want, "due retries")
	}
}

func TestWaitStartsOverForAnotherParent(t *testing.T) {
	f := newFixture()
	change := f.dirtyRow(1)
	for second, tt := range []struct {
		parent string
		want   time.Duration
	}{{parent: "7"}, {parent: "7"}, {parent: "8", want: 2 * time.Second}} {
		f.plan.ReadAt = start.Add(time.Duration(second) * time.Second)
		f.list.RecordChild(&f.plan, change, tt.parent)
		assert.Equal(t, f.list.FirstRead(&f.plan, change).Sub(start), tt.want, "first read with the parent "+tt.parent)
	}
}

func TestDirtyKeyWaitsWhileItsParentMayArrive(t *testing.T) {
	const usedByTheWait = 3
	cases := map[string]struct {
		drops            bool
		wantAttemptsLeft int
	}{
		"park": {wantAttemptsLeft: retry.MaxAttempts - usedByTheWait},
		"drop": {drops: true, wantAttemptsLeft: 1},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.DropsMissingParents = tc.drops
			change := f.dirtyRow(1)

			for range 2 * retry.MaxAttempts {
				require.True(t, f.waitsAfter(change, retry.ParentMissing, batch.RowMayArrive))
			}

			for attempt := 1; attempt <= tc.wantAttemptsLeft; attempt++ {
				waits := f.waitsAfter(change, retry.ParentMissing, batch.RowIsGone)
				assert.Equal(t, waits, attempt < tc.wantAttemptsLeft, "attempt", attempt)
			}
		})
	}
}

func TestRetryOfParkedOrphanWaitsOnlyIfItCouldBeDropped(t *testing.T) {
	for name, drops := range map[string]bool{"park": false, "drop": true} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.DropsMissingParents = drops
			f.queue.AddRequest(ledger.Request{ID: entryID(1)})
			f.nextBatch(time.Hour)
			change := f.consumedRow(1)

			assert.Equal(t, f.plan.StaysParked(change), !drops)
			assert.Equal(t, f.waitsAfter(change, retry.ParentMissing, batch.RowIsGone), drops)
		})
	}
}

func TestEarlierRejectionsDoNotGetAnOrphanDroppedWithoutAWait(t *testing.T) {
	f := newFixture()
	f.route.IgnoresOrder = true
	f.route.DropsMissingParents = true
	for range retry.MaxAttempts - 1 {
		change := f.consumedRow(1)
		reject(change)
		f.park(change)
		f.nextBatch(retry.MinDelay)
	}

	assert.True(t, f.waitsAfter(f.consumedRow(1), retry.ParentMissing, batch.RowIsGone))
}
