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
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.Exec("INSERT INTO cart (owner, sku, n) VALUES (9, 'no key', 1)")
		w.Do("HSET", "cart:1", "hat", 1, "cap", 2, "pin", 3)
		w.Do("HSET", "cart:2", "hat", 4)
		w.Do("HSET", "cart:3", "hat", 5)
		s := w.NewSession()
		w.PassUntilIdle(s)

		w.Do("HDEL", "cart:1", "hat")
		w.Do("HSET", "cart:1", "cap", "bad")
		w.Do("HDEL", "cart:2", "hat")
		w.Do("HSET", "cart:03", "cap", 6)
		p := w.FirstPlan()
		assert.Equal(t, p.Delete, 2, p)
		v := w.Verify(flush.VerifyOptions{})["cart"]
		assert.Equal(t, v.Differ, 1)
		assert.Equal(t, v.Orphans, 2)
		w.PassUntilIdle(s)
		w.AssertRows(flushtest.SelectCarts, "1 cap 2;1 pin 3;3 hat 5;9 no key 1")
		w.AssertParked("cart:03", "part {owner}")

		w.Do("HSET", "cart:1", "hat", 1)
		w.PassUntilIdle(s)
		w.AssertRows(flushtest.SelectCarts, "1 cap 2;1 hat 1;1 pin 3;3 hat 5;9 no key 1")
	}, flushtest.Carts())
}

func TestRemovedEntriesOfLargeKey(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	args := []any{"SADD", "banned"}
	for i := range 6000 {
		args = append(args, fmt.Sprint("m", i))
	}
	w.Do(args...)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("SREM", "banned", "m0", "m3000", "m5999")
	w.PassUntilIdle(s)
	w.AssertRows("SELECT count(*), count(CASE WHEN member IN ('m0', 'm3000', 'm5999') THEN 1 END) FROM banned", "5997 0")
	w.Do("DEL", "banned")
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectBanned, "")
}

// Elements that move between two pages of a list are missed by the read, and must keep their rows all the same.
func TestElementThatMovesKeepsItsRow(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "line", Source: flush.Lists, Each: &flush.Each{}, Missing: flush.Delete, Table: "line", Create: true, Key: flushtest.Columns("id int64 value")}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	args := []any{"RPUSH", "line"}
	for i := range 3000 {
		args = append(args, i)
	}
	w.Do(args...)
	w.PassUntilIdle(w.NewSession())
	w.Do("RPUSH", "line", 3000)
	hasPopped := false
	s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) {
			if !hasPopped {
				w.Do("LPOP", "line", 10)
			}
			hasPopped = true
		}
	}))
	w.RunPassWith(s)
	w.AssertRows("SELECT count(*) FROM line WHERE id >= 10", "2991")
	w.PassUntilIdle(s)
	w.AssertRows("SELECT count(*) FROM line", "2991")
}

func TestEmptiedRedisDeletesNoEntries(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	w.Do("SADD", "banned", "a", "b", "c")
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("FLUSHALL")
	w.Do("SADD", "banned", "d")
	w.RequireHalted(s)
	assert.True(t, w.Load(flush.LoadOptions{}).HoldEnded, "the load has not ended the hold")
	w.PassUntilIdle(w.NewSession())
	w.AssertRows(flushtest.SelectBanned, "a;b;c;d")
}

func TestConstantsKeepDeletesApart(t *testing.T) {
	t.Parallel()
	listOf := func(name string) flush.Mapping {
		m := flushtest.BannedSet()
		m.Keys, m.Key = name, []flush.Column{{Name: "list", Type: flush.Text, Constant: &name}}
		return m
	}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), listOf("ips"), listOf("users"))
	w.Do("SADD", "ips", "a", "b")
	w.Do("SADD", "users", "b", "c")
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("SREM", "ips", "b")
	w.PassUntilIdle(s)
	w.AssertRows("SELECT list, member FROM banned ORDER BY list, member", "ips a;users b;users c")
	w.AssertNoDifference()
	other := flushtest.BannedSet()
	other.Missing = ""
	w.AssertContains(flush.CheckMappings([]flush.Mapping{listOf("ips"), other}), "a different constant")
}

func TestRemovedElementLosesItsRow(t *testing.T) {
	t.Parallel()
	m := orderLines()
	m.Missing = flush.Delete
	flushtest.ForDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, w *flushtest.Env) {
		for id := range 4 {
			w.Do("SET", fmt.Sprint("order:", id), `{"items": [{"sku": "a"}, {"sku": "b"}]}`)
		}
		s := w.NewSession()
		w.PassUntilIdle(s)
		w.Do("DEL", "order:0")
		w.Do("SET", "order:1", `{"items": []}`)
		w.Do("SET", "order:2", `{"items": [{"sku": "b"}, {"sku": "c"}]}`)
		w.Do("SET", "order:3", `{"items": [{"sku": "a"`)
		p := w.FirstPlan()
		assert.Equal(t, p.Delete, 5, p)
		w.PassUntilIdle(s)
		w.AssertRows("SELECT id, sku FROM line ORDER BY id, sku", "2 b;2 c;3 a;3 b")
	}, m)
}

// A delete that the database refuses is parked by its entry, and costs no other row.
func TestRefusedDeleteOfEntryIsParked(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	w.Exec("CREATE TRIGGER kept BEFORE DELETE ON banned WHEN old.member = 'a' BEGIN SELECT RAISE(ABORT, 'not that one'); END")
	w.Do("SADD", "banned", "a", "b", "c")
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("SREM", "banned", "a", "b")
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectBanned, "a;c")
	w.AssertContains(w.ParkedEntries()["a="].Reason, "not that one")
	w.Exec("DROP TRIGGER kept")
	w.RetryEntries()
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectBanned, "c")
	w.AssertDirtyAndParked(0, 0)
}

// A migration that locks the table holds up neither the other mappings, nor the deletes for longer than it takes.
func TestDeletesOfEntriesWaitForLockedTable(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.Env) {
		w.Do("SADD", "banned", "a", "b")
		w.StartWorkerWithShortLockTimeout()
		w.WaitForRows(flushtest.SelectBanned, "a;b")
		migration := w.HoldLocks("LOCK TABLE banned")
		w.Do("SREM", "banned", "a")
		w.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting > 0 })
		w.SetMarked("player:1", "name", "Ann")
		w.WaitForRows("SELECT name FROM player", "Ann")
		w.RequireNoError(migration.Commit())
		w.WaitForRows(flushtest.SelectBanned, "b")
	}, flushtest.BannedSet(), flushtest.Players())
}

// Of two mappings that share a hash, only the one with missing: delete loses rows, also when the key goes.
func TestDeletesOfEntriesInSharedKey(t *testing.T) {
	t.Parallel()
	notes := flushtest.Carts()
	notes.Table, notes.Missing, notes.Each = "note", "", &flush.Each{Name: "note_{sku}"}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), notes, flushtest.Carts())
	w.Do("HSET", "cart:1", "hat", 1, "cap", 2, "note_hat", 3)
	w.Do("HSET", "cart:2", "hat", 4, "note_hat", 5)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("HDEL", "cart:1", "hat", "note_hat")
	w.Do("DEL", "cart:2")
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectCarts, "1 cap 2")
	w.AssertRows("SELECT count(*) FROM note", "2")
}

func TestEntryThatHidesItsRowStopsDeletes(t *testing.T) {
	t.Parallel()
	ids, notes := flushtest.BannedSet(), flushtest.Carts()
	ids.Columns = flushtest.Columns("member int64")
	notes.Table, notes.Missing, notes.Each = "note", "", &flush.Each{Name: "note_{sku}"}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), ids, notes, flushtest.Carts())
	w.Do("SADD", "banned", 1, 2, 3)
	w.Do("HSET", "cart:1", "hat", 1)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("DEL", "banned", "cart:1")
	w.Do("SADD", "banned", "i:1;", "__empty__", 2)
	w.Do("HSET", "cart:1", `s:3:"hat";`, 1)
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectBanned, "1;2;3")
	w.AssertRows(flushtest.SelectCarts, "1 hat 1")
	_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.AllParked()...)
	w.RequireNoError(err)
	w.PassUntilIdle(s)
	w.AssertParked("banned entry i:1%3B", "from deleting rows")
	w.AssertParked("cart:1 entry s:3:%22hat%22%3B", "from deleting rows")
	w.Do("SREM", "banned", "i:1;")
	for _, respelled := range []string{"user:3", "user-3", "user3", "user.3", "3.0"} {
		w.Do("SADD", "banned", respelled)
		w.PassUntilIdle(s)
		w.AssertRows(flushtest.SelectBanned, "1;2;3")
		w.Do("SREM", "banned", respelled)
	}
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectBanned, "2")
	w.AssertDirtyAndParked(0, 1)
}

func TestNameThatCanHaveNoRowStopsNoDeletes(t *testing.T) {
	t.Parallel()
	ids := flushtest.BannedSet()
	ids.Columns = flushtest.Columns("member int64")
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), ids)
	w.Do("SADD", "banned", 1, 5, 12)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.Do("SADD", "banned", "12.5", "", "__none__", "<b>x y</b>", "99999999999999999999")
	w.Do("SREM", "banned", 5, 12)
	w.PassUntilIdle(s)
	w.AssertRows(flushtest.SelectBanned, "1")
	w.AssertDirtyAndParked(0, 5)
}
