package reconcile_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The outcomes that RequireLoad can expect.
const (
	clearsHalt   = true
	clearsNoHalt = false
)

// mappingFor returns the mapping of flushtest.AllSources that writes to a table.
func mappingFor(table string) flush.Mapping {
	all := flushtest.AllSources()
	return all[slices.IndexFunc(all, func(m flush.Mapping) bool { return m.Table == table })]
}

func TestJobStaysHaltedUntilEverythingIsLoaded(t *testing.T) {
	t.Parallel()
	document, queue := mappingFor("document"), mappingFor("queue")
	document.Columns = document.Columns[:1]
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.Players(), queue, document)
	env.Exec("INSERT INTO queue VALUES (1, 0, 'a', 0), (1, 2, 'after a gap', 0), (2, 0, 'b', 0)")
	env.Do("FLUSHALL")

	result := env.Load(flush.LoadOptions{Table: "document"})
	assert.Contains(t, result.Tables[0].Refusal, "only parts of the JSON")
	assert.Len(t, result.Unloaded, 3)

	env = env.WithMappings(flushtest.Players(), queue)
	env.RequireLoad(flush.LoadOptions{Table: "queue"}, clearsNoHalt, flush.Loaded{Rows: 3, Created: 1, Unloadable: 1})
	env.RequireLoad(flush.LoadOptions{Table: "player"}, clearsNoHalt, flush.Loaded{Rows: 1, Created: 1})
	env.RequireHalted(env.NewSession())

	env.Exec("UPDATE queue SET position = 1 WHERE position = 2")
	env.RequireLoad(flush.LoadOptions{Table: "queue"}, clearsHalt, flush.Loaded{Rows: 3, Created: 1, Same: 1})
}

// The connection is cut before each request of a load in turn. Loading the list takes three requests.
func TestLoadCanBeRepeated(t *testing.T) {
	testcost.Long(t, "the repeated loads")
	t.Parallel()
	queue := mappingFor("queue")
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.Players(), queue)
	item := strings.Repeat("x", 70<<10)
	env.DoMarked("queue:1", "RPUSH", "a"+item, "b"+item, "c"+item, "d"+item, "e")
	env.RunPass()
	conn := flushtest.NewHookConn(env)
	killed, next := env.NewEngine(conn, nil), env.NewEngine(env.Conn, nil)

	for cut, failed := 0, true; failed; cut++ {
		flushtest.EmptyRedisAndWrite(env)
		requests := 0
		conn.Before = func(flushtest.Step, []string) error {
			if requests++; requests > cut {
				return errors.New("killed")
			}
			return nil
		}

		_, err := killed.Load(t.Context(), env.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
		if n := env.Do("LLEN", "queue:1"); n != int64(0) && n != int64(5) {
			t.Fatalf("after %d requests, the list has %d elements, want 0 or 5", cut, n)
		}
		if failed = err != nil; failed {
			env.RequireHalted(env.NewSession())
		}

		_, err = next.Load(t.Context(), env.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
		require.NoError(t, err)
		env.AssertStats(env.RunPass(), flush.Stats{})
		env.AssertReply("1000", "HGET", "player:1", "points")
		env.AssertReply("[e]", "LRANGE", "queue:1", 4, -1)
		env.AssertReply("-1", "TTL", "queue:1")
	}
}

func TestLoadLeavesAKeyThatIsDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	conn := flushtest.NewHookConn(env)
	conn.Before = func(_ flushtest.Step, args []string) error {
		if slices.Contains(args, "HSET") {
			env.DeleteMarked("player:1")
		}
		return nil
	}

	_, err := env.NewEngine(conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{Prefer: flush.PreferRedis})
	require.NoError(t, err)

	env.RunPass()
	env.AssertRows(flushtest.SelectPlayers, "")
}

func TestLoadNoticesASecondLoss(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	env.Do("FLUSHALL")

	opts := flush.LoadOptions{Progress: func(flush.Progress) { flushtest.EmptyRedisAndWrite(env) }}
	_, err := env.NewEngine(env.Conn, nil).Load(t.Context(), env.Sink, opts)

	assert.ErrorIs(t, err, flush.ErrLoadCutShort)
	env.RequireHalted(env.NewSession())
}

// A batch that was read before a load must not change rows after the load has read them.
func TestLoadKeepsWorkersFromWriting(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	env.SetMarked("player:1", "points", "1001")
	session := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) { env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }
	}))

	_, err := session.Pass(t.Context())
	assert.ErrorIs(t, err, sqlfence.ErrFenced, "the earlier term")

	env.SetMarked("player:1", "points", "1002")
	env.Load(flush.LoadOptions{Progress: func(flush.Progress) {
		session = env.NewSession()
		_, err := session.Pass(t.Context())
		assert.ErrorIs(t, err, flush.ErrPaused, "a term during the load")
	}})
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")

	env.RunPassWith(session)
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1002")
}

func TestLoadRejectsMappingsThatDifferFromWorkers(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.AllSources()...)
	flushtest.EmptyRedisAndWrite(env)
	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the worker reports the halt", func(s flush.Status) bool {
		return len(s.Members) == 1 && s.Emptied != nil
	})

	fewer := env.WithMappings(flushtest.AllSources()[1:]...)
	_, err := fewer.NewEngine(env.Conn, nil).Load(t.Context(), fewer.Sink, flush.LoadOptions{})

	assert.ErrorIs(t, err, flush.ErrOtherMappings)
	env.AssertReply("1", "HEXISTS", env.Keys().Control, "emptied")
}

func TestLoadLeavesOutWhatIsTaken(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_1", 5)
	env.RunPass()
	env.Do("FLUSHALL")

	_, err := env.NewEngine(env.Conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{Table: "post"})
	env.AssertContains(err, "need no load")

	for _, count := range []any{5, "many"} { // a snapshot from before the first pass is back
		env.Do("HSET", "views", "post_1", count, "total", 5)
		for _, isDry := range []bool{true, false} {
			result := env.Load(flush.LoadOptions{DryRun: isDry})
			require.False(t, result.HoldEnded, "the job must stay halted", count)
			require.Equal(t, result.Untaken, "views", count)
		}
	}
	env.RequireHalted(env.NewSession())

	env.Do("HDEL", "views", "post_1") // total is never taken
	result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	assert.True(t, result.HoldEnded, "the load must clear the halt")
	assert.NotEqual(t, result.LeftOut["post"], "")

	env.Do("HSET", "views", "post_1", 2)
	env.RunPass()
	env.AssertRows(flushtest.SelectViews, "107;200;300")
}

// An infoFailingConn fails the first eviction query after the canary keys were read.
type infoFailingConn struct {
	flushtest.NoDeadlineConn
	hasReadCanaries, hasFailed atomic.Bool
}

var errNoInfo = errors.New("the eviction query has failed")

func (c *infoFailingConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	if strings.HasSuffix(commands[0].Key, ":lk-witness") {
		c.hasReadCanaries.Store(true)
	}
	return c.NoDeadlineConn.Pipeline(ctx, commands)
}

func (c *infoFailingConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if slices.Contains(args, "memory") && c.hasReadCanaries.Load() && !c.hasFailed.Swap(true) {
		return nil, errNoInfo
	}
	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

// A missing canary key may only have been evicted. Treating it as lost would overwrite newer keys with their rows.
func TestLoadReturnsTheErrorOfItsEvictionQuery(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	cluster := flushtest.StartCluster(t)
	env := flushtest.NewEnv(t, cluster.Client, flushtest.ScannedPlayers())
	env.Do("HSET", "player:1", "name", "Ann")
	env.ScanAndPass(env.NewSession())
	for _, key := range cluster.Nodes[0].Do(t, "KEYS", "*:lk-witness").([]any) {
		if !strings.Contains(key.(string), ":anchor:") { // the position's key has the same suffix as a canary key
			env.Do("DEL", key)
			break
		}
	}

	conn := &infoFailingConn{NoDeadlineConn: env.Conn}
	_, err := env.NewEngine(conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{})

	assert.ErrorIs(t, err, errNoInfo)
}

// An emptied Redis has lost the job's lock too, so a worker may be elected just as the load starts.
func TestLoadSucceedsIfWorkerClaimsJobAtTheSameTime(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	flushtest.EmptyRedisAndWrite(env)
	var elected *flush.Session
	conn := flushtest.NewHookConn(env)
	conn.Before = func(step flushtest.Step, _ []string) error {
		if step == flushtest.StepInstall && elected == nil {
			elected = env.NewSession()
		}
		return nil
	}

	result, err := env.NewEngine(conn, nil).Load(t.Context(), env.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase})

	require.NoError(t, err)
	assert.True(t, elected != nil, "a worker must have claimed the job")
	assert.True(t, result.HoldEnded, "the halt must end")
	env.AssertReply("1000", "HGET", "player:1", "points")
	env.RunPass()
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")
}
