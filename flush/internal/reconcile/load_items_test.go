package reconcile_test

import (
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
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
