package ledger_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const logWithOneBatch = string(ledger.NoStagedBatch) + " 1-1"

func TestRetireDeletesNothingWhileABatchIsStaged(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	l.change("player:1")
	l.server.Do(t, "HSET", l.keys.StagingLog, "ids", logWithOneBatch)

	err := l.Retire(t.Context(), []string{l.keys.Dirty, l.keys.StagingLog}, firstEpoch)

	assert.ErrorIs(t, err, ledger.ErrUnwritten)
	l.requirePage("player:1")
}

// A stopped worker's delayed request may stage a batch after Retire has checked the staging logs.
func TestRetireKeepsABatchThatIsStagedLate(t *testing.T) {
	t.Parallel()
	l := newLedger(t)
	l.server.Do(t, "HSET", l.keys.StagingLog, "ids", logWithOneBatch)

	err := ledger.DeleteKeys(l.Ledger, t.Context(), []string{l.keys.StagingLog})

	assert.ErrorIs(t, err, ledger.ErrUnwritten)
	logs, err := l.ReadStagingLogs(t.Context(), []int{source.OwnSlot})
	require.NoError(t, err)
	assert.True(t, logs[0].HasBatches())
}
