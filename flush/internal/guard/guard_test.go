package guard_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Once the loss is accepted, the worker's term ends and the next worker continues.
func TestEmptiedRedisHaltsJobUntilAccepted(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		env.SetMarked("player:1", "name", "Ann")
		env.RunPassWith(session)

		env.Do("FLUSHALL")
		env.SetMarked("player:2", "name", "Bob")
		env.RequireHalted(session)
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -")

		env.AcceptEmpty()
		_, err := session.Pass(t.Context())
		flushtest.AssertFenced(t, err, "Redis has epoch")
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
		env.AssertDirtyAndParked(0, 0)
	})
}

func TestHaltSurvivesNewTermsAndResume(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	flushtest.EmptyRedisAndWrite(env)

	_, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Repair: true, Deletes: 1})
	assert.ErrorIs(t, err, flush.ErrEmptied, "a repair before a worker has noticed the loss")
	env.RequireHalted(env.NewSession())

	require.NoError(t, env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Reason: "an inspection"}))
	env.Resume("")
	session := env.NewSession()
	env.RequireHalted(session)
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")

	env.AcceptEmpty()
	env.RunPassWith(session)
	env.AssertRows(flushtest.SelectPlayers, "1 - 1")

	flushtest.EmptyRedisAndWrite(env) // the decision was for one loss only
	env.RequireHalted(session)
}

func TestJobHaltsIfRedisIsEmptiedDuringBatch(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	env.SetMarked("player:1", "points", "1001")
	conn := flushtest.NewHookConn(env)
	conn.Before = func(s flushtest.Step, _ []string) error {
		if s == flushtest.StepRead {
			flushtest.EmptyRedisAndWrite(env)
		}
		return nil
	}

	env.RequireHalted(env.Begin(env.NewEngine(conn, nil)))
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")
}

func TestAcceptEmptyConfigPreventsHalt(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	flushtest.EmptyRedisAndWrite(env)

	env.Config.AcceptEmpty = true
	env.RunPass()

	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
}

func hasEvictedKeys(t *testing.T, server *redis.Client) bool {
	return !strings.Contains(server.Info(t.Context(), "stats").Val(), "evicted_keys:0")
}

// fillUntilEvicted enables eviction and writes cache keys until isEvicted reports true. With allkeys-random, the age of
// a key doesn't matter: https://redis.io/docs/latest/develop/reference/eviction/
func fillUntilEvicted(t *testing.T, server *redis.Client, tag string, isEvicted func() bool) {
	t.Helper()
	err := server.Do(t.Context(), "CONFIG", "SET", "maxmemory-policy", "allkeys-random").Err()
	require.NoError(t, err)
	server.ConfigSet(t.Context(), "maxmemory", "8mb")
	t.Cleanup(func() {
		server.ConfigSet(context.Background(), "maxmemory", "0")
		server.ConfigSet(context.Background(), "maxmemory-policy", "noeviction")
	})

	for i := 0; !isEvicted(); i++ {
		err := server.Set(t.Context(), fmt.Sprint("cache:{", tag, "}:", i), strings.Repeat("x", 10_000), 0).Err()
		require.NoError(t, err)
	}
}

// The test deletes the keys itself, because Redis would evict them at random.
func TestEvictedControlHashHaltsJobUnlessLossIsRuledOut(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		isNewProcess, wasHalted, wasPaused, isEmpty, halts bool
	}{
		"the worker has just read it": {},
		"it had a pause":              {wasPaused: true},
		"it had a halt":               {wasHalted: true, halts: true},
		"no process has read it":      {isNewProcess: true, halts: true},
		"all keys were deleted":       {isEmpty: true, halts: true},
	} {
		t.Run(name, func(t *testing.T) {
			env, _ := flushtest.NewEnvWithOnePlayer(t)
			server := env.Redis.(*redis.Client)
			engine := env.NewEngine(env.Conn, nil)
			fillUntilEvicted(t, server, "a", func() bool { return hasEvictedKeys(t, server) })
			maxMemory := "9mb" // just enough to stop the eviction
			if tt.isEmpty {
				maxMemory = "100mb"
			}
			env.Do("CONFIG", "SET", "maxmemory", maxMemory)
			env.AcceptEmpty() // the server may have evicted the hash
			if tt.wasHalted {
				env.Begin(engine)
				env.Do("DEL", env.Keys().Control, env.Keys().Epoch)
				engine = env.NewEngine(env.Conn, nil)
			}
			if tt.wasPaused {
				env.RequireNoError(engine.Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
			}
			env.Begin(engine)

			env.Do("DEL", env.Keys().Control)
			if tt.isNewProcess {
				engine = env.NewEngine(env.Conn, nil)
			}
			env.SetMarked("player:1", "name", "Bea", "points", "1001")

			if tt.halts {
				env.RequireHalted(env.Begin(engine))
				return
			}
			env.RunPassWith(env.Begin(engine))
			want := "1 Bea 1001"
			if tt.wasPaused {
				want = "1 Ann 1000"
			}
			env.AssertRows(flushtest.SelectPlayers, want)
		})
	}
}

// emptiedOnCluster empties a primary without the job's own keys, and then the one with them.
func emptiedOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	testcost.Long(t, "the other tests that write a canary key to each slot")
	env := flushtest.NewEnv(t, cluster.Client, flushtest.ScannedPlayers())
	for i := range 30 {
		env.Do("HSET", fmt.Sprint("player:", i), "name", "Ann", "points", 1000)
	}
	session := env.NewSession()
	env.ScanAndPass(session)
	const totals = "SELECT count(name), sum(score) FROM player"
	sum := 30 * 1000
	own := cluster.NodeOf(env.Keys().Dirty)

	for _, emptied := range []int{(own + 1) % 3, own} {
		cluster.Nodes[emptied].Do(t, "FLUSHALL")
		kept := 0
		for i := range 30 {
			key := fmt.Sprint("player:", i)
			env.Do("HINCRBY", key, "points", 1)
			env.Do("SADD", env.Keys().Changed, key)
			if cluster.NodeOf(key) != emptied {
				kept++
			}
		}
		env.RequireHalted(session)
		env.AssertRows(totals, fmt.Sprint("30 ", sum))

		// The other primaries have newer values than the rows.
		const haltEnds = true
		want := flush.Loaded{Rows: 30, Replaced: 30 - kept, Kept: kept}
		env.RequireLoad(flush.LoadOptions{Prefer: flush.PreferDatabase}, haltEnds, want)
		sum += kept
		session = env.NewSession()
		env.ScanAndPass(session)
		env.AssertRows(totals, fmt.Sprint("30 ", sum))
	}

	cluster.Nodes[(own+2)%3].Do(t, "FLUSHALL")
	emptied, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink)
	assert.True(t, emptied, "IsEmptied must detect the loss", err)
	redistest.WaitFor(t, "an idle job notices the loss", func() bool {
		_, err := session.Pass(t.Context())
		return errors.Is(err, flush.ErrEmptied)
	})
	env.AcceptEmpty()
	env.AssertStats(env.ScanAndPass(session), flush.Stats{}) // lost keys don't count as deleted

	cluster.Nodes[(own+1)%3].Do(t, "FLUSHALL")
	for i := range 30 {
		env.Do("HSET", fmt.Sprint("player:", i), "name", "Ann", "points", 2)
	}
	result := env.Resync()
	assert.True(t, result.HoldEnded, "resync of a refilled primary", result)
	env.RunPass()
	env.AssertRows(totals, "30 60")
}

// emptiedDuringFirstLoad empties a primary while a load writes the canary keys, before the job's first term.
func emptiedDuringFirstLoad(t *testing.T, cluster *flushtest.Cluster) {
	testcost.Long(t, "the other tests that write a canary key to each slot")
	env := flushtest.NewEnv(t, cluster.Client, flushtest.ScannedPlayers())
	var requests atomic.Int64
	conn := flushtest.CheckingConn{NoDeadlineConn: env.Conn, Check: func([]string) error {
		if requests.Add(1) == 8000 { // the first pipelines may write nothing, because the servers lack the script
			cluster.Nodes[(cluster.NodeOf(env.Keys().Dirty)+1)%3].Do(t, "FLUSHALL")
		}
		return nil
	}}

	result, err := env.NewEngine(conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{})

	assert.NoError(t, err)
	assert.True(t, result.HoldEnded, "the load must detect the loss", result)
}

// evictingCluster lets a primary evict most of its canary keys. The job continues, even after a policy change, until
// that primary is really emptied.
func evictingCluster(t *testing.T, cluster *flushtest.Cluster) {
	testcost.Long(t, "the other tests that write a canary key to each slot")
	env := flushtest.NewEnv(t, cluster.Client, flushtest.ScannedPlayers()) // after a FLUSHALL, which is no loss for this job
	session := env.NewSession()
	env.ScanAndPass(session)
	evicting := (cluster.NodeOf(env.Keys().Dirty) + 1) % 3
	var keys []string
	for i := 0; len(keys) < 60; i++ {
		if key := fmt.Sprint("player:", i); cluster.NodeOf(key) == evicting {
			keys = append(keys, key)
		}
	}

	server := flushtest.NewClient(t, cluster.Nodes[evicting].Addr())
	fillUntilEvicted(t, server, keys[0], func() bool { return server.DBSize(t.Context()).Val() < 2000 })
	server.ConfigSet(t.Context(), "maxmemory", "100mb")
	for i, policy := range []string{"allkeys-random", "volatile-lru"} {
		server.ConfigSet(t.Context(), "maxmemory-policy", policy)
		for _, key := range keys[i*30:][:30] {
			env.Do("HSET", key, "name", "Ann")
		}
		isEmptied, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink)
		require.False(t, isEmptied, "eviction must not count as a loss", policy)
		require.NoError(t, err, policy)
		env.AssertStats(env.ScanAndPass(session), flush.Stats{Keys: 30, Upserts: 30})
	}
	assert.GreaterOrEqual(t, server.DBSize(t.Context()).Val(), 5000, "the canary keys must be written again")

	server.FlushAll(t.Context())
	env.Do("SADD", env.Keys().Changed, keys[0])
	env.RequireHalted(session)

	// As after a restart, nothing shows the loss once the primary evicts again. A load still brings its keys back.
	server.ConfigResetStat(t.Context())
	fillUntilEvicted(t, server, keys[0], func() bool { return hasEvictedKeys(t, server) })
	server.ConfigSet(t.Context(), "maxmemory", "100mb")
	env.Do("HSET", keys[0], "name", "a stub")
	env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	env.AssertReply("Ann", "HGET", keys[0], "name")
}

func TestKeysOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.RunOnCluster(t, map[string]func(*testing.T, *flushtest.Cluster){
		"an emptied primary":   emptiedOnCluster,
		"eviction":             evictingCluster,
		"emptied at the start": emptiedDuringFirstLoad,
	})
}

// The job's first worker starts after a command has checked Redis, but before it checks the database.
func TestStartOfFirstWorkerIsNotMistakenForLoss(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	_, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink) // loads the script
	env.RequireNoError(err)
	tap := flushtest.NewHookConn(env)
	hasBegun := false
	tap.After = func(flushtest.Step) error {
		if !hasBegun {
			hasBegun = true
			env.NewSession()
		}
		return nil
	}

	isEmptied, err := env.NewEngine(tap, nil).IsEmptied(t.Context(), env.Sink)

	assert.NoError(t, err)
	assert.False(t, isEmptied, "a new job has lost nothing")
	assert.True(t, hasBegun, "the worker must start during the check")
}
