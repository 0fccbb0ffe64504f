package batch_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRemovedEntryLosesItsRow(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec("INSERT INTO cart (owner, sku, n) VALUES (9, 'no key', 1)")
		env.Do("HSET", "cart:1", "hat", 1, "cap", 2, "pin", 3)
		env.Do("HSET", "cart:2", "hat", 4)
		env.Do("HSET", "cart:3", "hat", 5)
		session := env.NewSession()
		env.PassUntilIdle(session)

		env.Do("HDEL", "cart:1", "hat")
		env.Do("HSET", "cart:1", "cap", "bad")
		env.Do("HDEL", "cart:2", "hat")
		env.Do("HSET", "cart:03", "cap", 6)

		plan := env.FirstPlan()
		assert.Equal(t, plan.Delete, 2, plan)
		report := env.Verify(flush.VerifyOptions{})["cart"]
		assert.Equal(t, report.Differ, 1)
		assert.Equal(t, report.Orphans, 2)

		env.PassUntilIdle(session)
		env.AssertRows(flushtest.SelectCarts, "1 cap 2;1 pin 3;3 hat 5;9 no key 1")
		env.AssertParked("cart:03", "part {owner}")

		env.Do("HSET", "cart:1", "hat", 1)
		env.PassUntilIdle(session)
		env.AssertRows(flushtest.SelectCarts, "1 cap 2;1 hat 1;1 pin 3;3 hat 5;9 no key 1")
	}, flushtest.Carts())
}

func TestRemovedEntriesOfLargeKey(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	args := []any{"SADD", "banned"}
	for i := range 6000 {
		args = append(args, fmt.Sprint("m", i))
	}
	env.Do(args...)
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("SREM", "banned", "m0", "m3000", "m5999")
	env.PassUntilIdle(session)
	query := "SELECT count(*), count(CASE WHEN member IN ('m0', 'm3000', 'm5999') THEN 1 END) FROM banned"
	env.AssertRows(query, "5997 0")

	env.Do("DEL", "banned")
	env.PassUntilIdle(session)
	env.AssertRows(flushtest.SelectBanned, "")
}

// A paged read misses list elements that shift between pages. They must still keep their rows.
func TestElementThatMovesKeepsItsRow(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "line", Source: flush.Lists, Each: &flush.Each{}, Missing: flush.Delete, Table: "line",
		Create: true, Key: flushtest.Columns("id int64 value"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	args := []any{"RPUSH", "line"}
	for i := range 3000 {
		args = append(args, i)
	}
	env.Do(args...)
	env.PassUntilIdle(env.NewSession())

	env.Do("RPUSH", "line", 3000)
	hasPopped := false
	session := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) {
			if !hasPopped {
				env.Do("LPOP", "line", 10)
			}
			hasPopped = true
		}
	}))

	env.RunPassWith(session)
	env.AssertRows("SELECT count(*) FROM line WHERE id >= 10", "2991")

	env.PassUntilIdle(session)
	env.AssertRows("SELECT count(*) FROM line", "2991")
}

func TestEmptiedRedisDeletesNoEntries(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	env.Do("SADD", "banned", "a", "b", "c")
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("FLUSHALL")
	env.Do("SADD", "banned", "d")
	env.RequireHalted(session)

	assert.True(t, env.Load(flush.LoadOptions{}).HoldEnded, "the load must end the halt")
	env.PassUntilIdle(env.NewSession())
	env.AssertRows(flushtest.SelectBanned, "a;b;c;d")
}

func TestConstantsKeepDeletesApart(t *testing.T) {
	t.Parallel()
	listOf := func(name string) flush.Mapping {
		m := flushtest.BannedSet()
		m.Keys = name
		m.Key = []flush.Column{{Name: "list", Type: flush.Text, Constant: &name}}
		return m
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), listOf("ips"), listOf("users"))
	env.Do("SADD", "ips", "a", "b")
	env.Do("SADD", "users", "b", "c")
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("SREM", "ips", "b")
	env.PassUntilIdle(session)

	env.AssertRows("SELECT list, member FROM banned ORDER BY list, member", "ips a;users b;users c")
	env.AssertNoDifference()

	other := flushtest.BannedSet()
	other.Missing = flush.Keep
	env.AssertContains(flush.CheckMappings([]flush.Mapping{listOf("ips"), other}), "a different constant")
}

func TestRemovedElementLosesItsRow(t *testing.T) {
	t.Parallel()
	m := orderLines()
	m.Missing = flush.Delete
	flushtest.ForDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		for id := range 4 {
			env.Do("SET", fmt.Sprint("order:", id), `{"items": [{"sku": "a"}, {"sku": "b"}]}`)
		}
		session := env.NewSession()
		env.PassUntilIdle(session)

		env.Do("DEL", "order:0")
		env.Do("SET", "order:1", `{"items": []}`)
		env.Do("SET", "order:2", `{"items": [{"sku": "b"}, {"sku": "c"}]}`)
		env.Do("SET", "order:3", `{"items": [{"sku": "a"`)
		plan := env.FirstPlan()
		assert.Equal(t, plan.Delete, 5, plan)

		env.PassUntilIdle(session)
		env.AssertRows("SELECT id, sku FROM line ORDER BY id, sku", "2 b;2 c;3 a;3 b")
	}, m)
}

// A rejected delete parks its own entry and affects no other row.
func TestRejectedDeleteOfEntryIsParked(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	env.Exec("CREATE TRIGGER kept BEFORE DELETE ON banned WHEN old.member = 'a' BEGIN SELECT RAISE(ABORT, 'not that one'); END")
	env.Do("SADD", "banned", "a", "b", "c")
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("SREM", "banned", "a", "b")
	env.PassUntilIdle(session)
	env.AssertRows(flushtest.SelectBanned, "a;c")
	env.AssertContains(env.ParkedEntries()["a="].Reason, "not that one")

	env.Exec("DROP TRIGGER kept")
	env.RetryEntries()
	env.PassUntilIdle(session)
	env.AssertRows(flushtest.SelectBanned, "c")
	env.AssertDirtyAndParked(0, 0)
}

// A migration that locks the table delays its deletes until it commits, and doesn't block other mappings.
func TestDeletesOfEntriesWaitForLockedTable(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Do("SADD", "banned", "a", "b")
		env.StartWorker("a", env.Sink, nil)
		env.WaitForRows(flushtest.SelectBanned, "a;b")

		migration := env.HoldLocks("LOCK TABLE banned")
		env.Do("SREM", "banned", "a")
		env.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting > 0 })
		env.SetMarked("player:1", "name", "Ann")
		env.WaitForRows("SELECT name FROM player", "Ann")

		env.RequireNoError(migration.Commit())
		env.WaitForRows(flushtest.SelectBanned, "b")
	}, flushtest.BannedSet(), flushtest.Players())
}

// cartNotes maps other fields of the hashes in flushtest.Carts, and never deletes rows.
func cartNotes() flush.Mapping {
	m := flushtest.Carts()
	m.Table = "note"
	m.Missing = flush.Keep
	m.Each = &flush.Each{Name: "note_{sku}"}
	return m
}

// Of two mappings that share a hash, only the one with "missing: delete" loses rows, even if the key is deleted.
func TestDeletesOfEntriesInSharedKey(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), cartNotes(), flushtest.Carts())
	env.Do("HSET", "cart:1", "hat", 1, "cap", 2, "note_hat", 3)
	env.Do("HSET", "cart:2", "hat", 4, "note_hat", 5)
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("HDEL", "cart:1", "hat", "note_hat")
	env.Do("DEL", "cart:2")
	env.PassUntilIdle(session)

	env.AssertRows(flushtest.SelectCarts, "1 cap 2")
	env.AssertRows("SELECT count(*) FROM note", "2")
}

func TestEntryThatHidesItsRowStopsDeletes(t *testing.T) {
	t.Parallel()
	ids := flushtest.BannedSet()
	ids.Columns = flushtest.Columns("member int64")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), ids, cartNotes(), flushtest.Carts())
	env.Do("SADD", "banned", 1, 2, 3)
	env.Do("HSET", "cart:1", "hat", 1)
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("DEL", "banned", "cart:1")
	env.Do("SADD", "banned", "i:1;", "__empty__", 2)
	env.Do("HSET", "cart:1", `s:3:"hat";`, 1)
	env.PassUntilIdle(session)
	env.AssertRows(flushtest.SelectBanned, "1;2;3")
	env.AssertRows(flushtest.SelectCarts, "1 hat 1")

	_, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), env.AllParked()...)
	env.RequireNoError(err)
	env.PassUntilIdle(session)
	env.AssertParked("banned entry i:1%3B", "from deleting rows")
	env.AssertParked("cart:1 entry s:3:%22hat%22%3B", "from deleting rows")

	env.Do("SREM", "banned", "i:1;")
	for _, respelled := range []string{"user:3", "user-3", "user3", "user.3", "3.0"} {
		env.Do("SADD", "banned", respelled)
		env.PassUntilIdle(session)
		env.AssertRows(flushtest.SelectBanned, "1;2;3")
		env.Do("SREM", "banned", respelled)
	}

	env.PassUntilIdle(session)
	env.AssertRows(flushtest.SelectBanned, "2")
	env.AssertDirtyAndParked(0, 1)
}

func TestNameThatCanHaveNoRowStopsNoDeletes(t *testing.T) {
	t.Parallel()
	ids := flushtest.BannedSet()
	ids.Columns = flushtest.Columns("member int64")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), ids)
	env.Do("SADD", "banned", 1, 5, 12)
	session := env.NewSession()
	env.PassUntilIdle(session)

	env.Do("SADD", "banned", "12.5", "", "__none__", "<b>x y</b>", "99999999999999999999")
	env.Do("SREM", "banned", 5, 12)
	env.PassUntilIdle(session)

	env.AssertRows(flushtest.SelectBanned, "1")
	env.AssertDirtyAndParked(0, 5)
}
