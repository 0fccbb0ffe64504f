package flush_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const boardPlayers = 600

// A recheckedBoard is a running job for a sorted set with several pages, which never becomes due with time.
type recheckedBoard struct {
	*flushtest.Env
	worker    *flushtest.Worker
	committed atomic.Int64 // rows reported to Trace.Committed
}

func startRecheckedBoard(t *testing.T, rdb redis.UniversalClient, missing flush.Missing) *recheckedBoard {
	board := &recheckedBoard{Env: flushtest.NewEnv(t, rdb, flush.Mapping{
		Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{player}"}, Follow: true, Recheck: time.Hour,
		Missing: missing, Table: "scores", Create: true,
		Key: flushtest.Columns("player int64"), Columns: flushtest.Columns("points int64 score"),
	})}
	board.Config.Batch = boardPlayers / 3
	board.Config.Trace.Committed = func(rows []flush.Row) { board.committed.Add(int64(len(rows))) }
	board.fill()
	board.worker = board.StartWorker("first", board.Sink, nil)
	board.waitForPlayers(boardPlayers)
	return board
}

func (b *recheckedBoard) fill() {
	b.Do("EVAL", "for i = 1, ARGV[1] do redis.call('ZADD', KEYS[1], 1, i) end", 1, "board", boardPlayers)
}

func (b *recheckedBoard) waitForPlayers(n int) {
	b.T.Helper()
	b.WaitForRows("SELECT count(*) FROM scores", fmt.Sprint(n))
	b.WaitForStatus("the board is flushed", flushtest.IsFlushed)
}

const selectEditedRow = "SELECT points FROM scores WHERE player = 2"

// editRowUnnoticed edits a row in SQL, and changes another score in a partial round. It may need several attempts,
// because any failed pass causes a full round.
func (b *recheckedBoard) editRowUnnoticed() {
	b.T.Helper()
	b.WaitFor("a change skips the edited row", func() bool {
		b.Exec("UPDATE scores SET points = 99 WHERE player = 2")
		b.WaitForRows("SELECT points FROM scores WHERE player = 1", fmt.Sprint(b.Do("ZINCRBY", "board", 1, 1)))
		b.WaitForStatus("the board is flushed", flushtest.IsFlushed)
		return flushtest.QueryText(b.T, b.DB, selectEditedRow) == "99"
	})
}

// assertChangesAndDrain checks that partial rounds insert and delete rows, and that a drain corrects an edited one.
func (b *recheckedBoard) assertChangesAndDrain() {
	b.editRowUnnoticed()
	b.Do("ZREM", "board", 3)
	b.waitForPlayers(boardPlayers - 1)
	b.Do("ZADD", "board", 1, 3)
	b.waitForPlayers(boardPlayers)

	b.WaitFor("the worker has reported", func() bool { return len(b.ReadStatus().Members) > 0 })
	drain, err := b.NewEngine(b.Conn, nil).BeginDrain(b.T.Context())
	b.RequireNoError(err)
	b.WaitFor("the drain ends", func() bool {
		left, err := drain.Remaining(b.T.Context())
		return err == nil && left.Keys == 0
	})

	b.AssertRows(selectEditedRow, "1")
	b.AssertNoDifference()
}

func TestRecheckSkipsUnchangedRowsUntilDrain(t *testing.T) {
	t.Parallel()
	board := startRecheckedBoard(t, flushtest.StartRedis(t), flush.Delete)

	board.assertChangesAndDrain()

	assert.Less(t, board.committed.Load(), 2*boardPlayers, "a full round must not report unchanged rows again")
}

func TestSuccessorComparesRowsThatRecheckSkipped(t *testing.T) {
	t.Parallel()
	board := startRecheckedBoard(t, flushtest.StartRedis(t), flush.Keep)
	board.editRowUnnoticed()

	board.worker.Stop()
	board.StartWorker("second", board.Sink, nil)

	board.WaitForRows(selectEditedRow, "1")
}

func TestRecheckRewritesRecreatedKey(t *testing.T) {
	t.Parallel()
	board := startRecheckedBoard(t, flushtest.StartRedis(t), flush.Keep)
	board.editRowUnnoticed()

	board.Do("DEL", "board")
	board.Exec("DELETE FROM scores")
	board.WaitForDigestReset("scores", "board")
	board.fill()

	board.waitForPlayers(boardPlayers)
}

func TestRecheckOnCluster(t *testing.T) {
	testcost.Long(t, "it starts a cluster")
	t.Parallel()
	cluster := flushtest.StartCluster(t)
	board := startRecheckedBoard(t, cluster.Client, flush.Delete)
	board.editRowUnnoticed()

	cluster.MoveSlot(t, "board", func() { board.Do("ZINCRBY", "board", 1, 4) })

	board.assertChangesAndDrain()
}

func TestRecheckSurvivesSentinelFailover(t *testing.T) {
	t.Parallel()
	group := redistest.StartSentinel(t)
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: group.Name, SentinelAddrs: group.Addrs()})
	t.Cleanup(func() { _ = rdb.Close() })
	board := startRecheckedBoard(t, rdb, flush.Delete)
	board.editRowUnnoticed()

	group.Primary().Kill()
	board.WaitFor("the new primary accepts writes", func() bool { return rdb.ZIncrBy(t.Context(), "board", 1, "4").Err() == nil })

	board.assertChangesAndDrain()
}
