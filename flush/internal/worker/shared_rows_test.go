package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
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
		env.Do("HSET", "user:ann", "nick", "old")
		env.StartWorker("worker", env.Sink, func(cfg *flush.Config) { cfg.Batch = 2 })
		env.WaitForRows("SELECT count(*) FROM u", fmt.Sprint(users+1))
		env.WaitForScans()
		env.Do("DEL", "user:ann")
		env.WaitForRows("SELECT count(*) FROM u", fmt.Sprint(users))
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
