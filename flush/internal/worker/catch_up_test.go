package worker_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// jsonQueue consumes lists of JSON objects, and inserts a row for each.
func jsonQueue(keys, table string, columns ...string) flush.Mapping {
	return flush.Mapping{
		Keys: keys, Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
		Table: table, Write: flush.Insert, Columns: flushtest.Columns(columns...),
	}
}

// A pause interrupts the worker when the queue is no longer dirty, but still holds the post that the update needs.
func TestUpdateWaitsForRestOfPartlyConsumedQueue(t *testing.T) {
	t.Parallel()
	views := flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("views int64"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), jsonQueue("posts", "post", "id int64"), views)
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, views bigint)")
	for id := range 10 {
		env.Do("RPUSH", "posts", fmt.Sprintf(`{"id":%d}`, id))
	}
	env.DoMarked("views:9", "SET", "5")

	env.Config.Batch = 1
	operator := env.NewEngine(env.Conn, nil)
	pauseOnce := sync.OnceFunc(func() { assert.NoError(t, operator.Pause(t.Context(), flush.Pause{})) })
	env.Config.Trace.Wrote = func(stats flush.Stats) {
		if stats.Taken > 0 {
			pauseOnce()
		}
	}
	steps := newStepper(env, env.NewSession())
	env.WaitFor("the job is paused", func() bool { return errors.Is(steps.pass(), flush.ErrPaused) })
	env.AssertRows("SELECT count(*) FROM post WHERE id = 9", "0")

	env.Resume("")
	steps.passUntilNoBacklog()

	assert.Equal(t, steps.total.Dropped, 0)
	env.AssertRows("SELECT views FROM post WHERE id = 9", "5")
}

// After a failed pass, the worker can't be sure that none of the cycle's changes was written.
func TestOrphanInCycleIsNotParkedWhilePassesFail(t *testing.T) {
	t.Parallel()
	replies := flush.Mapping{
		Keys: "reply:{id}", Table: "reply", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("parent int64"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), replies, flushtest.Players())
	env.Exec("CREATE TABLE reply (id bigint PRIMARY KEY, parent bigint REFERENCES reply (id))")
	conn := flushtest.NewHookConn(env)
	steps := newStepper(env, env.Begin(env.NewEngine(conn, nil)))
	env.SetMarked("reply:2", "parent", "1")
	env.SetMarked("player:1", "name", "Ann")
	env.RequireNoError(steps.pass()) // loads the scripts

	errLostReply := errors.New("the reply to an acknowledgment was lost")
	conn.After = func(step flushtest.Step) error {
		if step == flushtest.StepAck {
			return errLostReply
		}
		return nil
	}
	for range passesToParkOrphan {
		env.SetMarked("player:1", "name", "Ann") // gives the pass something to acknowledge
		require.ErrorIs(t, steps.pass(), errLostReply)
		require.Equal(t, env.ReadStatus().Parked, 0)
	}

	conn.After = nil
	steps.passUntilNoBacklog()
	env.AssertParked("reply:2", "missing row")
}

// The mapping has no primary key, so only the catch-up makes the child wait for the lock.
func TestChildInCycleWaitsForParentThatIsBlockedByLock(t *testing.T) {
	t.Parallel()
	replies := jsonQueue("replies:{shard}", "reply", "id int64", "parent int64", "author int64")
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), replies)
	env.Exec("CREATE TABLE reply (id bigint PRIMARY KEY, parent bigint REFERENCES reply, author bigint)")
	appTx := lockAuthor(env, "reply")
	steps := newStepper(env, env.NewSession())
	env.DoMarked("replies:a", "RPUSH", `{"id":1,"author":1}`)
	env.DoMarked("replies:b", "RPUSH", `{"id":2,"parent":1}`)
	steps.passUntil("both entries wait", func(s flush.Status) bool { return s.Busy == 2 })

	steps.retryAll(passesToParkOrphan)
	assert.Equal(t, env.ReadStatus().Parked, 0)

	env.RequireNoError(appTx.Commit())
	steps.passUntilNoBacklog()
	env.AssertRows("SELECT id, parent FROM reply ORDER BY id", "1 -;2 1")
}

// Three mappings share a hash, so none can consume it while the table of one is presumed locked. The update of post 7
// has already been consumed, but the field that inserts the post is stuck in Redis.
func TestUpdateIsNotDroppedWhileInserterOfItsRowIsStalled(t *testing.T) {
	testcost.Long(t, "the waits for a stalled insert")
	t.Parallel()
	fields := func(column, table string) flush.Mapping {
		return flush.Mapping{
			Name: column, Keys: "changes", Each: &flush.Each{Name: column + ":{id}"}, Take: true, Table: table,
			Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: column, Type: flush.Int64, Overwrite: true}},
		}
	}
	likes, clicks, drafts := fields("likes", "post"), fields("clicks", "post"), fields("author", "draft")
	clicks.Write, clicks.NoRow = flush.Update, flush.NoRowDrop
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), likes, clicks, drafts)
	// One slow lock conflict is enough for a table to be presumed locked.
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint, clicks bigint)",
		"CREATE TABLE draft (id bigint PRIMARY KEY, author bigint, delay text DEFAULT pg_sleep(1))")
	lockAuthor(env, "draft")

	// Each field gets its own batch. The second is read while the first is being written, and so precedes the stall.
	env.SetMarked("changes", "author:1", "1", "clicks:7", "5", "likes:7", "3")
	env.Config.Batch = 1
	steps := newStepper(env, env.NewSession())

	steps.passUntil("the update stops waiting", func(s flush.Status) bool {
		// On a slow host, the stall may end first. The update is then written instead of parked.
		isWritten := flushtest.QueryText(t, env.DB, "SELECT clicks FROM post") == "5"
		return s.Parked > 0 || steps.total.Dropped > 0 || isWritten
	})

	assert.Equal(t, steps.total.Dropped, 0)
}
