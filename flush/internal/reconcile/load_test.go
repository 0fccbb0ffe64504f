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
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestLoadHoldsForWhatItCannotLoad(t *testing.T) {
	t.Parallel()
	document, queue := flushtest.AllSources()[4], flushtest.AllSources()[6]
	document.Columns = document.Columns[:1]
	w, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.Players(), queue, document)
	storetest.Exec(t, w.DB, "INSERT INTO queue VALUES (1, 0, 'a', 0), (1, 2, 'after a gap', 0), (2, 0, 'b', 0)")
	w.Do("FLUSHALL")
	result := w.Load(flush.LoadOptions{Table: "document"})
	assert.Contains(t, result.Tables[0].Refusal, "only parts of the JSON")
	assert.Len(t, result.Unloaded, 3)
	w = w.WithMappings(flushtest.Players(), queue)
	w.RequireLoad(flush.LoadOptions{Table: "queue"}, false, flush.Loaded{Rows: 3, Created: 1, Unloadable: 1})
	w.RequireLoad(flush.LoadOptions{Table: "player"}, false, flush.Loaded{Rows: 1, Created: 1})
	w.RequireHalted(w.NewSession())
	storetest.Exec(t, w.DB, "UPDATE queue SET position = 1 WHERE position = 2")
	w.RequireLoad(flush.LoadOptions{Table: "queue"}, true, flush.Loaded{Rows: 3, Created: 1, Same: 1})
}

// TestLoadCanBeRepeated cuts the connection before each request of a load in turn. The list needs three requests.
func TestLoadCanBeRepeated(t *testing.T) {
	t.Parallel()
	queue := flushtest.AllSources()[6]
	w, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.Players(), queue)
	item := strings.Repeat("x", 70<<10)
	w.DoMarked("queue:1", "RPUSH", "a"+item, "b"+item, "c"+item, "d"+item, "e")
	w.RunPass()
	conn := flushtest.NewHookConn(w)
	killed, next := w.NewEngine(conn, nil), w.NewEngine(w.Conn, nil)
	for cut, failed := 0, true; failed; cut++ {
		flushtest.EmptyRedisAndWrite(w)
		requests := 0
		conn.Before = func(flushtest.Step, []string) error {
			if requests++; requests > cut {
				return errors.New("killed")
			}
			return nil
		}
		_, err := killed.Load(t.Context(), w.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
		if n := w.Do("LLEN", "queue:1"); n != int64(0) && n != int64(5) {
			t.Fatalf("after %d requests, the list has %d of 5 elements", cut, n)
		}
		if failed = err != nil; failed {
			w.RequireHalted(w.NewSession())
		}
		_, err = next.Load(t.Context(), w.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
		require.NoError(t, err)
		w.AssertStats(w.RunPass(), flush.Stats{})
		w.AssertReply("1000", "HGET", "player:1", "points")
		w.AssertReply("[e]", "LRANGE", "queue:1", 4, -1)
		w.AssertReply("-1", "TTL", "queue:1")
	}
}

func TestLoadLeavesAKeyThatIsDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewEnvWithOnePlayer(t)
	conn := flushtest.NewHookConn(w)
	conn.Before = func(_ flushtest.Step, args []string) error {
		if slices.Contains(args, "HSET") {
			w.DeleteMarked("player:1")
		}
		return nil
	}
	_, err := w.NewEngine(conn, nil).Load(t.Context(), w.Sink, flush.LoadOptions{Prefer: flush.PreferRedis})
	require.NoError(t, err)
	w.RunPass()
	w.AssertRows(flushtest.SelectPlayers, "")
}

func TestLoadNoticesASecondLoss(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewEnvWithOnePlayer(t)
	w.Do("FLUSHALL")
	_, err := w.NewEngine(w.Conn, nil).Load(t.Context(), w.Sink, flush.LoadOptions{Progress: func(flush.Progress) { flushtest.EmptyRedisAndWrite(w) }})
	assert.ErrorIs(t, err, flush.ErrLoadCutShort)
	w.RequireHalted(w.NewSession())
}

// A batch that was read before a load must not change rows after the load has read them.
func TestLoadKeepsWorkersFromWriting(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewEnvWithOnePlayer(t)
	w.SetMarked("player:1", "points", "1001")
	s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) { w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }
	}))
	_, err := s.Pass(t.Context())
	assert.ErrorIs(t, err, sqlfence.ErrFenced, "the earlier term")
	w.SetMarked("player:1", "points", "1002")
	w.Load(flush.LoadOptions{Progress: func(flush.Progress) {
		s = w.NewSession()
		_, err := s.Pass(t.Context())
		assert.ErrorIs(t, err, flush.ErrPaused, "a term during the load")
	}})
	w.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")
	w.RunPassWith(s)
	w.AssertRows(flushtest.SelectPlayers, "1 Ann 1002")
}

func TestLoadRefusesOtherMappingsThanTheWorkers(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.AllSources()...)
	flushtest.EmptyRedisAndWrite(w)
	w.StartWorker("a", w.Sink, nil)
	w.WaitForStatus("the worker reports, and holds", func(s flush.Status) bool { return len(s.Members) == 1 && s.Emptied != nil })
	fewer := w.WithMappings(flushtest.AllSources()[1:]...)
	_, err := fewer.NewEngine(w.Conn, nil).Load(t.Context(), fewer.Sink, flush.LoadOptions{})
	assert.ErrorIs(t, err, flush.ErrOtherMappings)
	w.AssertReply("1", "HEXISTS", w.Keys().Control, "emptied")
}

func TestLoadLeavesOutWhatIsTaken(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartMiniredis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_1", 5)
	w.RunPass()
	w.Do("FLUSHALL")
	_, err := w.NewEngine(w.Conn, nil).Load(t.Context(), w.Sink, flush.LoadOptions{Table: "post"})
	w.AssertContains(err, "need no load")
	for _, count := range []any{5, "many"} { // a snapshot from before the first pass is back
		w.Do("HSET", "views", "post_1", count, "total", 5)
		for _, isDry := range []bool{true, false} {
			result := w.Load(flush.LoadOptions{DryRun: isDry})
			require.False(t, result.HoldEnded, count)
			require.Equal(t, result.Untaken, "views", count)
		}
	}
	w.RequireHalted(w.NewSession())
	w.Do("HDEL", "views", "post_1") // total is never taken
	result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	assert.True(t, result.HoldEnded)
	assert.NotEqual(t, result.LeftOut["post"], "")
	w.Do("HSET", "views", "post_1", 2)
	w.RunPass()
	w.AssertRows(flushtest.SelectViews, "107;200;300")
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
	c := flushtest.StartCluster(t)
	w := flushtest.NewEnv(t, c.Client, flushtest.ScannedPlayers())
	w.Do("HSET", "player:1", "name", "Ann")
	w.ScanAndPass(w.NewSession())
	for _, key := range c.Nodes[0].Do(t, "KEYS", "*:lk-witness").([]any) {
		if !strings.Contains(key.(string), ":anchor:") { // the position's key has the same suffix as a canary key
			w.Do("DEL", key)
			break
		}
	}
	_, err := w.NewEngine(&infoFailingConn{NoDeadlineConn: w.Conn}, nil).Load(t.Context(), w.Sink, flush.LoadOptions{})
	assert.ErrorIs(t, err, errNoInfo)
}
