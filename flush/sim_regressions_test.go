package flush

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestSimulationRegressions replays seeds that have found bugs.
func TestSimulationRegressions(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		newWorld worldFactory
		seed     uint64
	}{
		"drain during the slow retry of a failed scan": {newWorld: keptKeyWorlds(anyTable), seed: 1798634081},
	} {
		t.Run(name, func(t *testing.T) { simulate(t, tt.newWorld, tt.seed, 1) })
	}
}

// With this seed, the scan for a drain fails. The next scan finds no key, because the entries are in a staged batch
// whose commit is delayed.
func TestDrainAfterAFailedScanWaitsForStagedBatches(t *testing.T) {
	const seed = 1798510039
	simulate(t, newTakeWorld, seed, 1)
}

// A failover can lose Redis's copy of a parked entry without failing any of the worker's requests.
func TestWorkerRestoresLostCopyOfParkedEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := takeWorlds("queue")(defaultSeed, noBug)
		defer w.crashAll()
		w.faultsEnded = true
		w.takes.written[account{"queue", 1}] = 1
		w.command("RPUSH", "queue", notANumber+"1")
		w.settleTakes()

		w.redis.Delete(w.keys.Parked)
		w.settleTakes()

		require.Equal(t, w.violation, "", w)
		assert.Equal(t, w.redis.Peek(w.keys.Parked).Len(), 1, w)
	})
}

// A worker stalls after reading the control hash, and its successor writes a batch. A database failover then loses both
// that batch and the successor's claim, so the stalled worker isn't fenced and is the first to see the loss.
func TestStalledWorkerDoesNotHaltAfterDatabaseFailover(t *testing.T) {
	t.Parallel()
	w := takeWorlds("queue")(defaultSeed, noBug)
	g := w.admin.guard
	staleControl, err := g.BindDatabase(t.Context(), g.Database)
	require.NoError(t, err)
	w.now += (3 * time.Second).Microseconds()
	lostBatch := flushstate.StampBatch("0-LOST", noBatchID, time.UnixMicro(w.now))
	w.failOverDatabase()

	mismatches := []flushstate.Mismatch{{Written: noBatchID, Dropped: lostBatch}}
	isHalted, err := g.HandleMismatches(t.Context(), staleControl, mismatches)

	require.NoError(t, err)
	assert.False(t, isHalted, "the worker mistook the failover for a restore and halted the job")
	assert.NotEqual(t, w.control()["loss:entries"], "", "the loss was not reported")
}
