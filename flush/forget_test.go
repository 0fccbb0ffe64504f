package flush_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func forgetJob(w *flushtest.Env) error {
	observer, err := flush.NewObserver(w.Conn, "", w.Config.Job)
	w.RequireNoError(err)
	return observer.Forget(w.T.Context(), w.NewLocks(lockkeeper.Config{}))
}

func TestForgottenJobCanRunAgain(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, rdb redis.UniversalClient) {
		const applicationKey = "lockkeeper:flush:{players}:notes"
		w := flushtest.NewEnv(t, rdb, flushtest.ViewKeys(), flushtest.ScannedPlayers()).CreatePosts()
		w.Do("SET", applicationKey, "mine")
		w.Do("HSET", "player:1", "name", "Ann")
		w.Do("INCRBY", "views:mon:1", 3)
		session := w.NewSession()
		w.ScanTable("player")
		w.PassUntilIdle(session)
		w.Do("INCRBY", "views:mon:1", 4)

		require.NoError(t, forgetJob(w))

		var left []string
		for key, err := range w.Conn.Scan(t.Context(), "*players*") {
			require.NoError(t, err)
			if !strings.HasSuffix(key, ":lk-fence") {
				left = append(left, key)
			}
		}
		slices.Sort(left)
		assert.SliceEqual(t, left, []string{w.Keys().Control, applicationKey})

		w.PassUntilIdle(w.NewSession())

		w.AssertRows("SELECT views FROM post WHERE id = 1", "107")
		w.AssertPauses()
		w.AssertLosses()
	}
	t.Run("one server", func(t *testing.T) { test(t, flushtest.StartRedis(t)) })
	t.Run("cluster", func(t *testing.T) {
		testcost.Long(t, "starts a cluster")
		test(t, flushtest.StartCluster(t).Client)
	})
}

func TestForgottenEpochIsNotReusedWithNewDatabase(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t))
	stale := old.NewSession()
	require.NoError(t, forgetJob(old))

	later := flushtest.NewEnv(t, old.Redis)

	assert.Greater(t, later.NewSession().Epoch(), stale.Epoch())
}

func TestForgottenTotalsAreNotConsumedAsDeltas(t *testing.T) {
	t.Parallel()
	const asTotals, asDeltas = false, true
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", asTotals, asTotals)).CreatePosts()
	w.Do("SET", "views:1", 500)
	w.RunPass()
	require.NoError(t, forgetJob(w))

	w.EditMappings(flushtest.ViewTotals("views:{id}", asDeltas, asDeltas))
	w.RunPass()

	w.AssertRows("SELECT views FROM post WHERE id = 1", "500")
}

func TestForgetRefusesWhileStateIsNeeded(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		setup func(w *flushtest.Env)
		want  string
	}{
		{name: "active worker", want: "still running", setup: func(w *flushtest.Env) {
			w.WaitFor("the worker is active", w.StartWorker("a", w.Sink, nil).IsActive.Load)
		}},
		{name: "worker that isn't ready", want: "still running", setup: func(w *flushtest.Env) {
			w.Exec("DROP TABLE lockkeeper_fence")
			w.StartWorker("a", w.Sink, nil)
			w.WaitForStatus("the worker reports", func(s flush.Status) bool { return len(s.Members) > 0 })
		}},
		{name: "parked entry", want: "consumed entries", setup: func(w *flushtest.Env) {
			w.Do("HSET", "views", "post_1", "many")
			w.RunPass()
		}},
		{name: "staged batch", want: "consumed entries", setup: func(w *flushtest.Env) {
			w.Do("HSET", "lockkeeper:flush:{players}:parcels", "ids", "0 0-a", "0-a", "field -6 6 1\nviewspost_17")
		}},
		{name: "halt", want: "halted", setup: func(w *flushtest.Env) {
			w.Do("FLUSHALL")
			w.RequireHalted(w.NewSession())
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts(), flushtest.Players()).CreatePosts()
			w.RunPass()
			tt.setup(w)

			assert.ErrorContains(t, forgetJob(w), tt.want)

			w.AssertReply("1", "HEXISTS", w.Keys().Control, "database")
		})
	}
}
