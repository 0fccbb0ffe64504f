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

// TestRedisLostEverything: Redis restarts without data. The worker ends its term, and the next one
// goes on.
func TestRedisLostEverything(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		s := env.NewSession()
		env.SetMarked("player:1", "name", "Ann")
		env.RunPassWith(s)
		env.Do("FLUSHALL")
		env.SetMarked("player:2", "name", "Bob")
		env.RequireHalted(s)
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
		env.AcceptEmpty()
		_, err := s.Pass(t.Context())
		flushtest.AssertFenced(t, err, "Redis has epoch")
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
		env.AssertDirtyAndParked(0, 0)
	})
}

func TestHoldOutlastsTermsAndResume(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	flushtest.EmptyRedisAndWrite(env)
	_, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Repair: true, Deletes: 1})
	assert.ErrorIs(t, err, flush.ErrEmptied, "a repair before a worker has noticed the loss")
	env.RequireHalted(env.NewSession())
	require.NoError(t, env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Reason: "a look"}))
	env.Resume("")
	s := env.NewSession()
	env.RequireHalted(s)
	assert.NotEqual(t, env.Do("HGET", env.Keys().Control, "pause"), nil, "a worker of a released version would find no pause")
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")

	env.AcceptEmpty()
	env.RunPassWith(s)
	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
	flushtest.EmptyRedisAndWrite(env) // the decision was for one loss only
	env.RequireHalted(s)
}

func TestHoldWhenRedisIsEmptiedDuringABatch(t *testing.T) {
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

func TestAcceptEmptyInTheConfig(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	flushtest.EmptyRedisAndWrite(env)
	env.Config.AcceptEmpty = true
	env.RunPass()
	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
}

// fillUntilEvicted makes a server evict any key, and writes to a cache until isEvicted reports true. With allkeys-random, the
// age of keys does not matter: https://redis.io/docs/latest/develop/reference/eviction/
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

// On a server that evicts, the job goes on without its control hash only if there is evidence against a loss. The test
// deletes keys in the place of the server, which would pick them at random.
func TestEvictedControl(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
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
			server, e := env.Redis.(*redis.Client), env.NewEngine(env.Conn, nil)
			fillUntilEvicted(t, server, "a", func() bool { return !strings.Contains(server.Info(t.Context(), "stats").Val(), "evicted_keys:0") })
			env.Do("CONFIG", "SET", "maxmemory", map[bool]string{false: "9mb", true: "100mb"}[c.isEmpty]) // nothing more is evicted
			env.AcceptEmpty()                                                                             // the server may have evicted the hash
			if c.wasHalted {
				env.Begin(e)
				env.Do("DEL", env.Keys().Control, env.Keys().Epoch)
				e = env.NewEngine(env.Conn, nil)
			}
			if c.wasPaused {
				env.RequireNoError(e.Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
			}
			env.Begin(e)
			env.Do("DEL", env.Keys().Control)
			if c.isNewProcess {
				e = env.NewEngine(env.Conn, nil)
			}
			env.SetMarked("player:1", "name", "Bea", "points", "1001")
			if c.halts {
				env.RequireHalted(env.Begin(e))
				return
			}
			env.RunPassWith(env.Begin(e))
			env.AssertRows(flushtest.SelectPlayers, map[bool]string{false: "1 Bea 1001", true: "1 Ann 1000"}[c.wasPaused])
		})
	}
}

// emptiedOnCluster empties a primary without the job's own keys, and then the one with them.
func emptiedOnCluster(t *testing.T, c *flushtest.Cluster) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	env := flushtest.NewEnv(t, c.Client, flushtest.ScannedPlayers())
	for i := range 30 {
		env.Do("HSET", fmt.Sprint("player:", i), "name", "Ann", "points", 1000)
	}
	s := env.NewSession()
	env.ScanAndPass(s)
	const totals = "SELECT count(name), sum(score) FROM player"
	sum, own := 30_000, c.NodeOf(env.Keys().Dirty)
	for _, emptied := range []int{(own + 1) % 3, own} {
		c.Nodes[emptied].Do(t, "FLUSHALL")
		kept := 0
		for i := range 30 {
			key := fmt.Sprint("player:", i)
			env.Do("HINCRBY", key, "points", 1)
			env.Do("SADD", env.Keys().Changed, key)
			if c.NodeOf(key) != emptied {
				kept++
			}
		}
		env.RequireHalted(s)
		env.AssertRows(totals, fmt.Sprint("30 ", sum))

		// The other primaries have newer values than the rows.
		env.RequireLoad(flush.LoadOptions{Prefer: flush.PreferDatabase}, true, flush.Loaded{Rows: 30, Replaced: 30 - kept, Kept: kept})
		s, sum = env.NewSession(), sum+kept
		env.ScanAndPass(s)
		env.AssertRows(totals, fmt.Sprint("30 ", sum))
	}
	c.Nodes[(own+2)%3].Do(t, "FLUSHALL")
	emptied, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink)
	assert.True(t, emptied, "IsEmptied has not noticed the loss", err)
	redistest.WaitFor(t, "an idle job notices the loss", func() bool {
		_, err := s.Pass(t.Context())
		return errors.Is(err, flush.ErrEmptied)
	})
	env.AcceptEmpty()
	env.AssertStats(env.ScanAndPass(s), flush.Stats{}) // lost keys are no deleted keys

	c.Nodes[(own+1)%3].Do(t, "FLUSHALL")
	for i := range 30 {
		env.Do("HSET", fmt.Sprint("player:", i), "name", "Ann", "points", 2)
	}
	result := env.Resync()
	assert.True(t, result.HoldEnded, "resync of a refilled primary", result)
	env.RunPass()
	env.AssertRows(totals, "30 60")
}

// emptiedWhilePlanting empties a primary while a load, before the job's first term, writes the witnesses.
func emptiedWhilePlanting(t *testing.T, c *flushtest.Cluster) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	env := flushtest.NewEnv(t, c.Client, flushtest.ScannedPlayers())
	var requests atomic.Int64
	conn := flushtest.CheckingConn{NoDeadlineConn: env.Conn, Check: func([]string) error {
		if requests.Add(1) == 8000 { // the first pipelines may write nothing, because the servers lack the script
			c.Nodes[(c.NodeOf(env.Keys().Dirty)+1)%3].Do(t, "FLUSHALL")
		}
		return nil
	}}
	if result, err := env.NewEngine(conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{}); err != nil || !result.HoldEnded {
		t.Errorf("the load has not noticed the loss: %+v, %v", result, err)
	}
}

// evictingCluster lets a primary evict most of its witnesses. The job goes on, also after a change of the policy, until
// that primary is really emptied.
func evictingCluster(t *testing.T, c *flushtest.Cluster) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	env := flushtest.NewEnv(t, c.Client, flushtest.ScannedPlayers()) // after a FLUSHALL, which is no loss for this job
	s := env.NewSession()
	env.ScanAndPass(s)
	evicting := (c.NodeOf(env.Keys().Dirty) + 1) % 3
	var keys []string
	for i := 0; len(keys) < 60; i++ {
		if key := fmt.Sprint("player:", i); c.NodeOf(key) == evicting {
			keys = append(keys, key)
		}
	}
	server := flushtest.NewClient(t, c.Nodes[evicting].Addr())
	fillUntilEvicted(t, server, keys[0], func() bool { return server.DBSize(t.Context()).Val() < 2000 })
	server.ConfigSet(t.Context(), "maxmemory", "100mb")
	for i, policy := range []string{"allkeys-random", "volatile-lru"} {
		server.ConfigSet(t.Context(), "maxmemory-policy", policy)
		for _, key := range keys[i*30:][:30] {
			env.Do("HSET", key, "name", "Ann")
		}
		isEmptied, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink)
		require.False(t, isEmptied, policy)
		require.NoError(t, err, policy)
		env.AssertStats(env.ScanAndPass(s), flush.Stats{Keys: 30, Upserts: 30})
	}
	if n := server.DBSize(t.Context()).Val(); n < 5000 {
		t.Errorf("the primary has only %d keys, so it lacks witnesses", n)
	}
	server.FlushAll(t.Context())
	env.Do("SADD", env.Keys().Changed, keys[0])
	env.RequireHalted(s)

	// As after a restart, nothing shows the loss once the primary evicts again. A load still brings its keys back.
	server.ConfigResetStat(t.Context())
	fillUntilEvicted(t, server, keys[0], func() bool { return !strings.Contains(server.Info(t.Context(), "stats").Val(), "evicted_keys:0") })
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
		"emptied at the start": emptiedWhilePlanting,
	})
}

// The first worker of a job begins between a command's look at Redis and its look at the database.
func TestFirstWorkerIsNoLoss(t *testing.T) {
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
	assert.False(t, isEmptied)
	assert.NoError(t, err)
	assert.True(t, hasBegun)
}
