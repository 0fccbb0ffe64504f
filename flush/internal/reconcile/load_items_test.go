package reconcile_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const (
	importScore  = "INSERT INTO board (name, points) VALUES ('imported', 9)"
	selectScores = "SELECT name, points FROM board ORDER BY name"
)

// newBoardEnv has flushed a leaderboard that deletes the rows of removed members.
func newBoardEnv(t *testing.T) *flushtest.Env {
	board := flushtest.Leaderboard()
	board.Missing = flush.Delete
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), board)
	env.DoMarked("board", "ZADD", "1", "ann", "2", "bob")
	env.PassUntilIdle(env.NewSession())
	return env
}

func TestLoadCopiesImportedRowsToDirtyKey(t *testing.T) {
	t.Parallel()
	env := newBoardEnv(t)
	var isStalled atomic.Bool
	env.StartWorker("stalled", env.Sink, func(cfg *flush.Config) {
		cfg.Trace.Began = func(int64) {
			isStalled.Store(true)
			<-t.Context().Done()
		}
	})
	env.WaitForStatus("the worker is elected", func(s flush.Status) bool { return isStalled.Load() && len(s.Members) == 1 })
	env.DoMarked("board", "ZADD", "3", "cy")
	env.Exec(importScore)

	env.Load(flush.LoadOptions{})

	env.AssertReply("[ann bob cy imported]", "ZRANGE", "board", 0, -1)
}

// This is the procedure in docs/reference/flush-failures.md#import-rows-with-sql.
func TestImportKeepsNewRowsAndApplicationChanges(t *testing.T) {
	t.Parallel()
	env := newBoardEnv(t)
	engine := env.NewEngine(env.Conn, nil)
	env.StartWorker("a", env.Sink, nil)
	env.DoMarked("board", "ZREM", "bob")

	env.WaitForStatus("the removal is drained", flushtest.IsFlushed)
	env.RequireNoError(engine.Pause(t.Context(), flush.Pause{Reason: "import"}))
	env.Exec(importScore)
	env.DoMarked("board", "ZADD", "5", "ann")
	env.Load(flush.LoadOptions{Prefer: flush.PreferRedis})
	env.Resume("")

	env.WaitForRows(selectScores, "ann 5;imported 9")
	env.AssertReply("[ann imported]", "ZRANGE", "board", 0, -1)
}

func TestFlushBeforeLoadDeletesImportedRows(t *testing.T) {
	t.Parallel()
	env := newBoardEnv(t)
	env.Exec(importScore)
	env.DoMarked("board", "ZADD", "5", "ann")

	env.PassUntilIdle(env.NewSession())

	env.AssertRows(selectScores, "ann 5;bob 2")
}

const selectLikes = "SELECT post_id, user_id FROM likes ORDER BY 1, 2"

// likeRows keeps a row for each member of the sets likes:ID.
func likeRows() flush.Mapping {
	return flush.Mapping{
		Keys: "likes:{post_id}", Source: flush.Sets, Each: &flush.Each{Name: "{user_id}"}, Scan: time.Hour, Missing: flush.Delete,
		Table: "likes", Create: true, Key: flushtest.Columns("post_id int64", "user_id int64"),
	}
}

func TestLastEntryRemovedAfterLoadLosesItsRow(t *testing.T) {
	t.Parallel()
	for name, beforeLoad := range map[string]func(env *flushtest.Env){
		"the load creates the key":  func(*flushtest.Env) {},
		"Redis already has the key": func(env *flushtest.Env) { env.Do("SADD", "likes:8", 1) },
		"Redis has lost its data": func(env *flushtest.Env) {
			env.RunPass()
			env.Do("FLUSHALL")
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), likeRows())
			env.Exec("INSERT INTO likes (post_id, user_id) VALUES (7, 1), (7, 2), (8, 1)")
			beforeLoad(env)
			env.Load(flush.LoadOptions{})

			env.Do("SREM", "likes:8", 1)
			env.ScanAndPass(env.NewSession())

			env.AssertRows(selectLikes, "7 1;7 2")
		})
	}
}

func TestLoadKeepsDigestsOfUnchangedKeys(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), likeRows())
	env.Do("SADD", "likes:7", 1)
	env.ScanAndPass(env.NewSession())
	env.Exec("INSERT INTO likes (post_id, user_id) VALUES (8, 1)")

	env.Load(flush.LoadOptions{})

	assert.Equal(t, env.ScanTable("likes").Changed, 1, "only likes:8 has changed")
}
