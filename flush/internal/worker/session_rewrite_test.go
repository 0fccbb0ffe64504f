package worker_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// restoreDatabase flushes a change of player 1, and then returns the database to its state before that change.
func restoreDatabase(env *flushtest.Env) {
	env.T.Helper()
	env.RunPass()
	env.Exec("CREATE TABLE backup AS SELECT * FROM lockkeeper_fence")
	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()
	env.Exec("DELETE FROM player", "DELETE FROM lockkeeper_fence", "INSERT INTO lockkeeper_fence SELECT * FROM backup")
}

// Redis 8 counts uncollected Lua garbage toward maxmemory (script.VMs in MEMORY STATS), so freeBytes must allow for it.
func TestRewriteFinishesInFullRedis(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		players, queued, freeBytes int
	}{
		"a queue has filled it":     {players: 1, queued: 4000, freeBytes: -3 << 20},
		"the rewrite's marks do so": {players: 19_000, freeBytes: 1500 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			server := flushtest.StartRedis(t)
			env := flushtest.NewEnv(t, server, flushtest.Players(), flushtest.LogQueue())
			env.Config.Batch = 200
			restoreDatabase(env)
			env.DoMany(tt.players, func(i int) []any { return []any{"HSET", fmt.Sprint("player:", i+1), "name", "Ann"} })
			env.DoMany(tt.queued, func(int) []any { return []any{"RPUSH", "log", strings.Repeat("x", 1000)} })
			used, err := strconv.Atoi(server.InfoMap(t.Context(), "memory").Item("Memory", "used_memory"))
			env.RequireNoError(err)
			env.SetMarked("player:1", "name", "Ann")
			// Set the limit at the first batch, because Pass starts with a scan that marks the queue as dirty.
			env.Config.Trace.Read = func(int) { server.ConfigSet(t.Context(), "maxmemory", fmt.Sprint(used+tt.freeBytes)) }

			env.RunPass()

			env.AssertRows("SELECT count(*) FROM player", fmt.Sprint(tt.players))
			env.AssertRows("SELECT count(*) FROM log", fmt.Sprint(tt.queued))
		})
	}
}

func TestRewriteFailsIfFlushingFreesNoMemory(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	restoreDatabase(env)
	env.Do("CONFIG", "SET", "maxmemory", 1)

	_, err := env.NewSession().Pass(t.Context())

	assert.ErrorContains(t, err, "OOM")
	assert.True(t, env.ReadStatus().Rewriting)
}

func TestRewriteFinishesWhileQueueIsNeverEmpty(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const players, maxBatches = 25_000, 200 // more players than one step of the rewrite
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), flushtest.LogQueue())
	env.Config.Batch = 1000
	restoreDatabase(env)
	env.DoMany(players, func(i int) []any { return []any{"HSET", fmt.Sprint("player:", i+1), "name", "Ann"} })
	push := func(n int) { env.DoMany(n, func(int) []any { return []any{"RPUSH", "log", "x"} }) }
	push(3 * env.Config.Batch)
	batches := 0
	env.Config.Trace.Read = func(int) {
		if batches < maxBatches && env.ReadStatus().Rewriting {
			batches++
			push(env.Config.Batch)
			env.DoMarked("log", "RPUSH", "x")
		}
	}

	env.RunPass()

	assert.NotEqual(t, batches, maxBatches, "the rewrite only ended when the application stopped writing")
	env.AssertRows("SELECT count(*) FROM player", fmt.Sprint(players))
}
