package retry_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

func TestEntriesForLockedRowStayInOrder(t *testing.T) {
	f := newFixture()
	for n := range int64(2) {
		skipped := f.consumedRow(n)
		skipped.TableResult = batch.Waiting
		f.park(skipped)
	}
	check(t, "another row", f.admit(*f.dirtyRow(2)), 1)
	check(t, "a newer entry alone", f.admit(*f.consumedRow(2)), 0)
	check(t, "with a gap", f.admit(*f.consumedRow(0), *f.consumedRow(2)), 1)
	check(t, "all in order", f.admit(*f.consumedRow(0), *f.consumedRow(1), *f.consumedRow(2)), 3)

	f.list.RecordCommitted([]batch.Change{*f.consumedRow(0), *f.consumedRow(1)}, f.now)
	check(t, "after the older entries are written", f.admit(*f.consumedRow(2)), 1)
}
