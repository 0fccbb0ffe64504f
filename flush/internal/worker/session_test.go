package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Another worker takes over at each step of a pass.
func TestStaleSessionIsFencedAtEveryStep(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		for _, at := range passSteps {
			conn := flushtest.NewHookConn(env)
			stale := env.Begin(env.NewEngine(conn, nil))
			env.SetMarked("player:1", "name", "warm up")
			env.RunPassWith(stale)

			env.SetMarked("player:1", "name", "old")
			var current *flush.Session
			conn.Before = func(step flushtest.Step, _ []string) error {
				if step == at && current == nil {
					current = env.NewSession()
				}
				return nil
			}

			_, err := stale.Pass(t.Context())
			if at == flushtest.StepAck {
				flushtest.AssertFenced(t, err, "Redis has epoch")
				env.AssertRows(flushtest.SelectPlayers, "1 old -") // the commit came before the new claim
			} else {
				flushtest.AssertFenced(t, err, "is claimed with fence")
				env.AssertRows(flushtest.SelectPlayers, "1 warm up -")
			}
			env.AssertDirtyAndParked(1, 0) // the mark is left to the new worker

			env.SetMarked("player:1", "name", "new")
			env.AssertStats(env.RunPassWith(current), flush.Stats{Keys: 1, Upserts: 1})
			env.AssertRows(flushtest.SelectPlayers, "1 new -")

			env.SetMarked("player:1", "name", "newer")
			_, err = stale.Pass(t.Context())
			flushtest.AssertFenced(t, err, "is claimed with fence")

			// Without a row to write, and with a key to park, only Redis can refuse.
			env.RunPassWith(current)
			env.SetMarked("player:2", "points", "x")
			_, err = stale.Pass(t.Context())
			flushtest.AssertFenced(t, err, "Redis has epoch")
			env.AssertDirtyAndParked(1, 0)

			env.DeleteMarked("player:1")
			env.DeleteMarked("player:2")
			env.RunPassWith(current)
		}
	})
}

// The stale worker reads a value, and its successor deletes the row before that value is written.
func TestStaleWorkerCannotResurrectDeletedRow(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann")
		env.RunPass()
		env.SetMarked("player:1", "name", "Amy")
		stale := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
			cfg.Trace.Read = func(int) {
				env.DeleteMarked("player:1")
				env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Deletes: 1})
			}
		}))

		_, err := stale.Pass(t.Context())

		flushtest.AssertFenced(t, err, "is claimed with fence")
		env.AssertRows(flushtest.SelectPlayers, "")
		env.AssertDirtyAndParked(0, 0)
	})
}

func TestBeginReportsInvalidEpochKey(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	env.Do("SET", env.Keys().Epoch, "x")

	_, err := env.NewEngine(env.Conn, nil).Begin(t.Context(), storetest.NewHolder(1))

	assert.ErrorContains(t, err, env.Keys().Epoch)
	assert.NotErrorIs(t, err, sqlfence.ErrFenced)
}

func TestEpochIncreasesAfterFenceRowIsLost(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t))
	first := env.NewSession().Epoch()

	env.Exec("DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'")

	assert.Greater(t, env.NewSession().Epoch(), first)
}

// The fencing token decides whether a worker may write, not the version of a row.
func TestRowsOfLaterEpochAreWrittenAfterEpochIsLost(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.NewSession()
		env.NewSession()
		env.SetMarked("player:1", "name", "Ann")
		env.SetMarked("player:2", "name", "Bob")
		env.RunPass() // epoch 3
		env.Exec("DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'")
		env.Do("DEL", env.Keys().Epoch)

		env.SetMarked("player:1", "name", "Amy")
		env.DeleteMarked("player:2")
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Amy -")
	})
}

func TestMaxBatchMatchesPublicLimit(t *testing.T) {
	assert.Equal(t, worker.MaxBatch, flush.MaxBatch)
}
