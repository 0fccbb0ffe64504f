package retry_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestEntriesForLockedRowStayInOrder(t *testing.T) {
	f := newFixture()
	for n := range int64(2) {
		skipped := f.consumedRow(n)
		retry.Apply(skipped, retry.RowLocked, retry.Facts{})
		f.park(skipped)
	}

	assert.Equal(t, f.admit(*f.dirtyRow(2)), 1, "another row")
	assert.Equal(t, f.admit(*f.consumedRow(2)), 0, "a newer entry alone")
	assert.Equal(t, f.admit(*f.consumedRow(0), *f.consumedRow(2)), 1, "with a gap")
	assert.Equal(t, f.admit(*f.consumedRow(0), *f.consumedRow(1), *f.consumedRow(2)), 3, "all in order")

	f.list.RecordCommitted([]batch.Change{*f.consumedRow(0), *f.consumedRow(1)}, f.now)
	assert.Equal(t, f.admit(*f.consumedRow(2)), 1, "after the older entries are written")
}
