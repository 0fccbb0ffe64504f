package flush_test

import (
	"context"
	"iter"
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

func forgetJob(env *flushtest.Env) error {
	observer, err := flush.NewObserver(env.Conn, "", env.Config.Job)
	env.RequireNoError(err)
	return observer.Forget(env.T.Context(), env.NewLocks(lockkeeper.Config{}))
}

// A skippingConn finds nothing in its first scan, as can happen if Redis restarts between two pages.
type skippingConn struct {
	lockkeeper.Conn
	scanner    lockkeeper.Scanner
	hasSkipped bool
}

func (c *skippingConn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	if !c.hasSkipped {
		c.hasSkipped = true
		match = "nothing"
	}
	return c.scanner.Scan(ctx, match)
}

func TestForgetFindsKeysThatOneScanSkips(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ScannedPlayers())
	env.Do("HSET", "player:1", "name", "Ann")
	env.ScanAndPass(env.NewSession())
	observer, err := flush.NewObserver(&skippingConn{Conn: env.Conn, scanner: env.Conn}, "", env.Config.Job)
	require.NoError(t, err)

	require.NoError(t, observer.Forget(t.Context(), env.NewLocks(lockkeeper.Config{})))

	env.AssertReply("[]", "KEYS", "*digests*")
}

func TestForgottenJobCanRunAgain(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, rdb redis.UniversalClient) {
		const applicationKey = "lockkeeper:flush:{players}:notes"
		env := flushtest.NewEnv(t, rdb, flushtest.ViewKeys(), flushtest.ScannedPlayers()).CreatePosts()
		env.Do("SET", applicationKey, "mine")
		env.Do("HSET", "player:1", "name", "Ann")
		env.Do("INCRBY", "views:mon:1", 3)
		session := env.NewSession()
		env.ScanTable("player")
		env.PassUntilIdle(session)
		env.Do("INCRBY", "views:mon:1", 4)

		require.NoError(t, forgetJob(env))

		var left []string
		for key, err := range env.Conn.Scan(t.Context(), "*players*") {
			require.NoError(t, err)
			if !strings.HasSuffix(key, ":lk-fence") {
				left = append(left, key)
			}
		}
		slices.Sort(left)
		assert.SliceEqual(t, left, []string{env.Keys().Control, applicationKey})

		env.PassUntilIdle(env.NewSession())

		env.AssertRows("SELECT views FROM post WHERE id = 1", "107")
		env.AssertPauses()
		env.AssertLosses()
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
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", asTotals, asTotals)).CreatePosts()
	env.Do("SET", "views:1", 500)
	env.RunPass()
	require.NoError(t, forgetJob(env))

	env.EditMappings(flushtest.ViewTotals("views:{id}", asDeltas, asDeltas))
	env.RunPass()

	env.AssertRows("SELECT views FROM post WHERE id = 1", "500")
}

func TestForgetRefusesWhileStateIsNeeded(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		setup func(env *flushtest.Env)
		want  string
	}{
		{name: "active worker", want: "still running", setup: func(env *flushtest.Env) {
			env.WaitFor("the worker is active", env.StartWorker("a", env.Sink, nil).IsActive.Load)
		}},
		{name: "worker that isn't ready", want: "still running", setup: func(env *flushtest.Env) {
			env.Exec("DROP TABLE lockkeeper_fence")
			env.StartWorker("a", env.Sink, nil)
			env.WaitForStatus("the worker reports", func(s flush.Status) bool { return len(s.Members) > 0 })
		}},
		{name: "parked entry", want: "consumed entries", setup: func(env *flushtest.Env) {
			env.Do("HSET", "views", "post_1", "many")
			env.RunPass()
		}},
		{name: "staged batch", want: "consumed entries", setup: func(env *flushtest.Env) {
			env.Do("HSET", "lockkeeper:flush:{players}:parcels", "ids", "0 0-a", "0-a", "field -6 6 1\nviewspost_17")
		}},
		{name: "halt", want: "halted", setup: func(env *flushtest.Env) {
			env.Do("FLUSHALL")
			env.RequireHalted(env.NewSession())
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts(), flushtest.Players()).CreatePosts()
			env.RunPass()
			tt.setup(env)

			assert.ErrorContains(t, forgetJob(env), tt.want)

			env.AssertReply("1", "HEXISTS", env.Keys().Control, "database")
		})
	}
}
