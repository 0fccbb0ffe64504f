package worker_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// newCaseInsensitiveEnv follows the keys user:{id} into a table whose id ignores case.
func newCaseInsensitiveEnv(t *testing.T, database storetest.Database, m flush.Mapping, columns string) *flushtest.Env {
	db := database.Open(t)
	idType := "VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci"
	switch database.Kind {
	case sqlfence.SQLite:
		idType = "TEXT COLLATE NOCASE"
	case sqlfence.Postgres:
		storetest.Exec(t, db, "CREATE EXTENSION citext")
		idType = "citext"
	}
	storetest.Exec(t, db, "CREATE TABLE u (id "+idType+" NOT NULL, "+columns+")")

	m.Keys = "user:{id}"
	m.Table = "u"
	m.Follow = true
	m.Missing = flush.Delete
	return flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), m)
}

func newUserEnv(t *testing.T, database storetest.Database) *flushtest.Env {
	users := flush.Mapping{Key: flushtest.Columns("id text"), Columns: flushtest.Columns("nick text")}
	return newCaseInsensitiveEnv(t, database, users, "nick TEXT, note TEXT, PRIMARY KEY (id)")
}

func TestDeleteKeepsRowOfLiveKey(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		env := newUserEnv(t, database)
		// The steps write (+) or delete (-) a Redis key, run a pass, or start a new term.
		for _, c := range []struct{ name, steps, wantNick string }{
			{name: "same batch", steps: "+bob pass +Bob -bob", wantNick: "Bob"},
			{name: "no row yet", steps: "+bob +Bob -bob", wantNick: "Bob"},
			{name: "older key deleted", steps: "+bob pass +Bob pass -bob", wantNick: "Bob"},
			{name: "newer key deleted", steps: "-ann pass +bob pass +Bob pass -Bob", wantNick: "bob"},
			{name: "after a takeover", steps: "+bob pass +Bob pass term -bob", wantNick: "Bob"},
			{name: "both deleted", steps: "+bob pass +Bob pass -bob -Bob"},
			{name: "both deleted in turn", steps: "+bob pass +Bob pass -bob pass -Bob"},
			{name: "similar key with its own row", steps: "+bos +boss pass -bos", wantNick: "boss"},
		} {
			t.Log(c.name)
			worker := newStepper(env, env.NewSession())
			for step := range strings.FieldsSeq(c.steps) {
				switch id := step[1:]; {
				case step == "pass":
					worker.passUntilNoBacklog()
				case step == "term":
					worker = newStepper(env, env.NewSession())
				case step[0] == '+':
					env.SetMarked("user:"+id, "nick", id)
				default:
					env.DeleteMarked("user:" + id)
				}
			}
			worker.passUntilNoBacklog()
			env.AssertRows("SELECT nick FROM u", c.wantNick)

			if c.wantNick != "" {
				env.DeleteMarked("user:" + c.wantNick)
				worker.passUntilNoBacklog()
				env.AssertRows("SELECT nick FROM u", "")
			}
		}
	})
}

func TestRenamedCollectionHasItsRows(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]flush.Mapping{
		"whole set": {Source: flush.Sets, Key: flushtest.Columns("id text"), Columns: flushtest.Columns("member int64")},
		"entries":   {Source: flush.Sets, Each: &flush.Each{Name: "{member}"}, Key: flushtest.Columns("id text", "member int64")},
	} {
		t.Run(name, func(t *testing.T) {
			storetest.ForDatabases(t, []string{"SQLite", "MariaDB"}, func(t *testing.T, database storetest.Database) {
				env := newCaseInsensitiveEnv(t, database, m, "member BIGINT NOT NULL, PRIMARY KEY (id, member)")
				worker := newStepper(env, env.NewSession())
				env.DoMarked("user:bob", "SADD", "1", "2")
				worker.passUntilNoBacklog()

				env.DoMarked("user:Bob", "SADD", "1", "2")
				worker.passUntilNoBacklog()
				env.DeleteMarked("user:bob")
				worker.passUntilNoBacklog()
				env.AssertRows("SELECT count(*) FROM u", "2")

				env.DoMarked("user:Bob", "SREM", "1")
				worker.passUntilNoBacklog()
				env.AssertRows("SELECT member FROM u", "2")
			})
		})
	}
}

// The old name may be flushed before the new one. Deleting and inserting the row would clear its unmapped columns.
func TestRenamesAcrossBatchesKeepUnmappedColumns(t *testing.T) {
	t.Parallel()
	const users = 30
	storetest.ForDatabases(t, []string{"SQLite"}, func(t *testing.T, database storetest.Database) {
		env := newUserEnv(t, database)
		env.DoMany(users, func(i int) []any { return []any{"HSET", fmt.Sprint("user:bob", i), "nick", "old"} })
		env.StartWorker("worker", env.Sink, func(cfg *flush.Config) { cfg.Batch = 2 })
		env.WaitForRows("SELECT count(*) FROM u", fmt.Sprint(users))
		env.WaitForScans()
		env.Exec("UPDATE u SET note = 'kept'")

		env.Do("EVAL", `for _, old in ipairs(redis.call('KEYS', 'user:*')) do
			local new = string.gsub(old, 'bob', 'Bob')
			redis.call('RENAME', old, new)
			redis.call('HSET', new, 'nick', 'new')
		end`, 0)
		env.WaitForRows("SELECT count(*) FROM u WHERE nick = 'old'", "0")
		env.WaitForStatus("the renames are flushed", flushtest.IsFlushed)

		env.AssertRows("SELECT count(*) FROM u WHERE note = 'kept'", fmt.Sprint(users))
	})
}

// A scriptSpy reports the keys of each script before it runs.
type scriptSpy struct {
	flushtest.NoDeadlineConn
	before func(keys []string)
}

func (c scriptSpy) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	c.before(keys)
	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

// scriptCounts counts a worker's scripts, and those among them that read a page of digests.
type scriptCounts struct{ all, digestPages atomic.Int64 }

func newCountingStepper(env *flushtest.Env) (*stepper, *scriptCounts) {
	var counts scriptCounts
	digests := []string{env.Keys().Digests("u")}
	conn := scriptSpy{NoDeadlineConn: env.Conn, before: func(keys []string) {
		counts.all.Add(1)
		if slices.Equal(keys, digests) {
			counts.digestPages.Add(1)
		}
	}}
	return newStepper(env, env.Begin(env.NewEngine(conn, nil))), &counts
}

func TestCostOfDeletingTwins(t *testing.T) {
	t.Parallel()
	const users, deletedInTurn = 60, 5
	storetest.ForDatabases(t, []string{"SQLite"}, func(t *testing.T, database storetest.Database) {
		env := newUserEnv(t, database)
		worker, counts := newCountingStepper(env)
		for i := range users {
			env.SetMarked(fmt.Sprint("user:bob", i), "nick", "first")
		}
		worker.passUntilNoBacklog()

		for i := range deletedInTurn {
			env.DeleteMarked(fmt.Sprint("user:Bob", i))
			worker.passUntilNoBacklog()
		}
		assert.Equal(t, counts.digestPages.Load(), 2, "loads of the index")

		counts.all.Store(0)
		for i := range users {
			env.DeleteMarked(fmt.Sprint("user:Bob", i))
		}
		worker.passUntilNoBacklog()
		if got := counts.all.Load(); got >= users {
			t.Errorf("deleting %d twins ran %d scripts, want fewer than one each", users, got)
		}
		env.AssertRows("SELECT count(*) FROM u", fmt.Sprint(users))
	})
}

// utf8mb4_bin distinguishes case, but ignores trailing spaces.
func TestBinaryCollationNeedsIndexOnlyForSpaces(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, database storetest.Database) {
		env := newUserEnv(t, database)
		env.Exec("ALTER TABLE u MODIFY id VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL")
		worker, counts := newCountingStepper(env)
		for _, id := range []string{"bob ", "Bob", "bob"} {
			env.SetMarked("user:"+id, "nick", id)
			worker.passUntilNoBacklog()
		}

		env.DeleteMarked("user:Bob")
		worker.passUntilNoBacklog()
		assert.Equal(t, counts.digestPages.Load(), 0, "loads of the index")

		env.DeleteMarked("user:bob ")
		worker.passUntilNoBacklog()
		env.AssertRows("SELECT nick FROM u", "bob")
	})
}

// A large burst of renames is marked in several requests, so the first delete can overtake the mark of its new name.
func TestFirstDeleteSeesTwinThatIsNotMarkedYet(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, []string{"SQLite"}, func(t *testing.T, database storetest.Database) {
		env := newUserEnv(t, database)
		var isMarking atomic.Bool
		ctx, cancel := context.WithCancel(t.Context())
		conn := scriptSpy{NoDeadlineConn: env.Conn, before: func(keys []string) {
			if slices.Contains(keys, "user:Bob") && isMarking.CompareAndSwap(false, true) {
				<-ctx.Done()
			}
		}}
		env.Do("HSET", "user:bob", "nick", "old")
		engine := env.NewEngine(conn, nil)
		locks := env.NewLocks(lockkeeper.Config{})
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { _ = engine.Run(ctx, locks) })
		env.WaitForRows("SELECT nick FROM u", "old")
		env.WaitForScans()
		env.Exec("UPDATE u SET note = 'kept'")

		env.Do("HSET", "user:Bob", "nick", "new")
		env.WaitFor("change capture marks the new key", isMarking.Load)
		env.DeleteMarked("user:bob")

		env.WaitForRows("SELECT nick, note FROM u", "new kept")
	})
}

// With recheck, the worker skips the entries that it has already written, but this one's row is deleted with its twin.
func TestDeleteRewritesUnchangedEntriesOfTwin(t *testing.T) {
	t.Parallel()
	scores := flush.Mapping{
		Each: &flush.Each{Name: "{game}"}, Recheck: time.Hour,
		Key: flushtest.Columns("id text", "game int64"), Columns: flushtest.Columns("score int64 value"),
	}
	env := newCaseInsensitiveEnv(t, storetest.NewDatabase(t, "SQLite"), scores,
		"game BIGINT NOT NULL, score BIGINT, PRIMARY KEY (id, game)")
	env.Do("HSET", "user:bob", "1", "10")
	env.StartWorker("worker", env.Sink, nil)
	env.WaitForRows("SELECT score FROM u", "10")
	env.WaitForScans()
	env.Do("HSET", "user:Bob", "1", "20")
	env.WaitForRows("SELECT id, score FROM u", "bob 20")
	env.WaitForStatus("both keys are flushed", flushtest.IsFlushed)

	env.Do("DEL", "user:bob")

	env.WaitForRows("SELECT id, score FROM u", "Bob 20")
}

func TestPauseDuringBatchStopsSearchForTwins(t *testing.T) {
	t.Parallel()
	members := flush.Mapping{
		Source: flush.Sets, Each: &flush.Each{Name: "{member}"}, Key: flushtest.Columns("id text", "member int64"),
	}
	env := newCaseInsensitiveEnv(t, storetest.NewDatabase(t, "SQLite"), members,
		"member BIGINT NOT NULL, PRIMARY KEY (id, member)")
	var pausesOnRead atomic.Bool
	conn := scriptSpy{NoDeadlineConn: env.Conn, before: func(keys []string) {
		if slices.Contains(keys, "user:bob") && pausesOnRead.CompareAndSwap(true, false) {
			assert.NoError(t, env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "u"}))
		}
	}}
	worker := newStepper(env, env.Begin(env.NewEngine(conn, nil)))
	env.DoMarked("user:bob", "SADD", "1")
	env.DoMarked("user:Bob", "SADD", "2")
	worker.passUntilNoBacklog()
	env.DoMarked("user:bob", "SADD", "3")
	worker.passUntilNoBacklog()

	env.DeleteMarked("user:bob")
	pausesOnRead.Store(true)
	env.RequireNoError(worker.pass())

	env.AssertPauses("u")
	assert.Equal(t, env.ReadStatus().Dirty, 1, "dirty keys, which must not include the twin")

	env.Resume("u")
	worker.passUntilNoBacklog()
	env.AssertRows("SELECT member FROM u", "2")
}

func TestTwinIsRewrittenWithoutWaitingForInterval(t *testing.T) {
	t.Parallel()
	env := newUserEnv(t, storetest.NewDatabase(t, "SQLite"))
	env.Config.Interval = time.Hour
	worker := newStepper(env, env.NewSession())
	for _, id := range []string{"bob", "Bob"} {
		env.SetMarked("user:"+id, "nick", id)
		worker.passUntilNoBacklog()
	}
	require.Equal(t, worker.session.DelayAfterPass(), time.Hour)

	env.DeleteMarked("user:Bob")
	env.RequireNoError(worker.pass())

	assert.Equal(t, worker.session.DelayAfterPass(), 0)
}

// user:Bob has no row of its own, because the row keeps the spelling bob.
func TestDeletedKeyLeavesNoValueInItsTwinsRow(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		scores := flush.Mapping{
			Each: &flush.Each{Name: "{game}"},
			Key:  flushtest.Columns("id text", "game int64"), Columns: flushtest.Columns("score int64 value"),
		}
		env := newCaseInsensitiveEnv(t, database, scores, "game BIGINT NOT NULL, score BIGINT, PRIMARY KEY (id, game)")
		worker := newStepper(env, env.NewSession())
		env.SetMarked("user:bob", "1", "10")
		worker.passUntilNoBacklog()
		env.SetMarked("user:Bob", "1", "20")
		worker.passUntilNoBacklog()
		env.AssertRows("SELECT score FROM u", "20")

		env.DeleteMarked("user:Bob")
		worker.passUntilNoBacklog()

		env.AssertRows("SELECT score FROM u", "10")
	})
}
