package retry_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Otherwise, the checkpoint would move past an entry that is stored nowhere.
func TestWaitingEntryIsStoredOnce(t *testing.T) {
	f := newFixture()
	older := f.consumedRow(1)
	block(older)
	f.park(older)

	forTx := f.list.Admit(f.batch, &f.plan, []batch.Change{*f.consumedRow(2)}, f.now)
	require.Len(t, forTx, 1)
	assert.Equal(t, f.park(&forTx[0]), retry.LockedRow)

	f.nextBatch(retry.MinDelay)
	forTx = f.list.Admit(f.batch, &f.plan, []batch.Change{*f.consumedRow(2)}, f.now)
	assert.Len(t, forTx, 0, "it is already stored")
	assert.SliceEqual(t, f.nextBatch(retry.MinDelay), []int64{entryID(2)})
}

func TestWaitingKeyStaysDirty(t *testing.T) {
	for name, isLocked := range map[string]bool{"locked row": true, "rejected row": false} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			change := f.dirtyRow(1)
			if isLocked {
				f.list.RecordLocked(change, retry.Conflict{}, f.now)
			}

			mustStore := f.settle(change, retry.RowBlocked, batch.RowIsGone)

			_, staysDirty := f.batch.Waiting[change.Mark.Key]
			assert.True(t, staysDirty)
			assert.False(t, mustStore)
			assert.Equal(t, f.batch.HasLockedRows, isLocked)
		})
	}
}
