package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestStaleSession: another worker takes over at each step of a pass.
func TestStaleSession(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.Env) {
		for _, at := range []flushtest.Step{flushtest.StepPage, flushtest.StepRead, flushtest.StepAck} {
			tap := flushtest.NewHookConn(w)
			stale := w.Begin(w.NewEngine(tap, nil))
			w.SetMarked("player:1", "name", "warm up")
			w.RunPassWith(stale)

			w.SetMarked("player:1", "name", "old")
			var current *flush.Session
			tap.Before = func(now flushtest.Step, _ []string) error {
				if now == at && current == nil {
					current = w.NewSession()
				}
				return nil
			}
			_, err := stale.Pass(t.Context())
			if at == flushtest.StepAck {
				flushtest.AssertFenced(t, err, "Redis has epoch")
				w.AssertRows(flushtest.SelectPlayers, "1 old -") // the commit came before the new claim
			} else {
				flushtest.AssertFenced(t, err, "is claimed with fence")
				w.AssertRows(flushtest.SelectPlayers, "1 warm up -")
			}
			w.AssertDirtyAndParked(1, 0) // the mark is left to the new worker
			w.SetMarked("player:1", "name", "new")
			w.AssertStats(w.RunPassWith(current), flush.Stats{Keys: 1, Upserts: 1})
			w.AssertRows(flushtest.SelectPlayers, "1 new -")

			w.SetMarked("player:1", "name", "newer")
			_, err = stale.Pass(t.Context())
			flushtest.AssertFenced(t, err, "is claimed with fence")

			// Without a row to write, and with a key to park, only Redis can refuse.
			w.RunPassWith(current)
			w.SetMarked("player:2", "points", "x")
			_, err = stale.Pass(t.Context())
			flushtest.AssertFenced(t, err, "Redis has epoch")
			w.AssertDirtyAndParked(1, 0)
			w.DeleteMarked("player:1")
			w.DeleteMarked("player:2")
			w.RunPassWith(current)
		}
	})
}

// TestResurrection: a stale worker has read a value. Before it writes the row, the next worker
// deletes it.
func TestResurrection(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.SetMarked("player:1", "name", "Ann")
		w.RunPass()
		w.SetMarked("player:1", "name", "Amy")
		stale := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
			cfg.Trace.Read = func(int) {
				w.DeleteMarked("player:1")
				w.AssertStats(w.RunPass(), flush.Stats{Keys: 1, Deletes: 1})
			}
		}))
		_, err := stale.Pass(t.Context())
		flushtest.AssertFenced(t, err, "is claimed with fence")
		w.AssertRows(flushtest.SelectPlayers, "")
		w.AssertDirtyAndParked(0, 0)
	})
}

func TestEpochKeyIsForeign(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	w.Do("SET", w.Keys().Epoch, "x")
	_, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(1))
	require.Error(t, err)
	require.NotErrorIs(t, err, sqlfence.ErrFenced)
	assert.Contains(t, err.Error(), w.Keys().Epoch)
}

// After a database has started to count again, no worker has the epoch of an earlier
// one.
func TestEpochsNeverMeet(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	first := w.NewSession().Epoch()
	_, err := w.DB.Exec("DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'")
	require.NoError(t, err)
	assert.Greater(t, w.NewSession().Epoch(), first)
}

// TestFenceTableLost: Redis and the database have lost the epoch, and the rows have a later one. The
// worker writes them all the same: the fence decides whether a worker may write, and not the version of
// a row.
func TestFenceTableLost(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.NewSession()
		w.NewSession()
		w.SetMarked("player:1", "name", "Ann")
		w.SetMarked("player:2", "name", "Bob")
		w.RunPass() // epoch 3
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'")
		w.Do("DEL", w.Keys().Epoch)

		w.SetMarked("player:1", "name", "Amy")
		w.DeleteMarked("player:2")
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.AssertRows(flushtest.SelectPlayers, "1 Amy -")
	})
}

func TestMaxBatchMatchesPublicLimit(t *testing.T) {
	if worker.MaxBatch != flush.MaxBatch {
		t.Errorf("worker.MaxBatch is %d, but flush.MaxBatch is %d", worker.MaxBatch, flush.MaxBatch)
	}
}
