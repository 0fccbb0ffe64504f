package batch_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A large key that stays in Redis is written once, and then only what changes.
func TestLargeKeyWritesOnlyChangedEntries(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "counts", Each: &flush.Each{Name: "n{id}"}, Missing: flush.Keep, Table: "counts", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("EVAL", "for i = 1, 2000 do redis.call('HSET', 'counts', 'n' .. i, 1) end", 0)
	env.Do("HSET", "counts", "total", 5, "n7", "many")
	session := env.NewSession()
	assertPass := func(upserts, parked int, sum string) {
		t.Helper()
		stats := env.RunPassWith(session)
		assert.Equal(t, stats.Upserts, upserts)
		assert.Equal(t, stats.Parked, parked)
		env.AssertRows("SELECT sum(n) FROM counts", sum)
	}

	assertPass(1999, 1, "1999")
	env.AssertParked("counts entry n7", "many")
	env.AssertStats(env.RunPassWith(session), flush.Stats{})

	env.Do("HSET", "counts", "n7", 1, "n8", 11)
	env.Do("HDEL", "counts", "n9") // its row stays
	assertPass(2, 0, "2010")
	env.AssertDirtyAndParked(0, 0)

	storetest.Exec(t, env.DB, "UPDATE counts SET n = 50 WHERE id = 8") // as after a write whose response was lost
	env.Do("HSET", "counts", "n7", 2)
	assertPass(2, 0, "2011")
	env.Do("HSET", "counts", "n7", 1)
	assertPass(1, 0, "2010")

	storetest.Exec(t, env.DB, "DELETE FROM counts")
	_, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "counts", nil)
	env.RequireNoError(err)
	assertPass(1999, 0, "2009")
	env.AssertStats(env.RunPass(), flush.Stats{}) // a new term writes nothing
}

func TestReturningMemberIsWrittenAgain(t *testing.T) {
	t.Parallel()
	custom := flush.Mapping{
		Name: "likes", Repeatable: true, Values: flushtest.Columns("post int64", "member int64"),
		SQL: []string{"INSERT INTO likes VALUES (:post, :member) ON CONFLICT DO NOTHING"},
	}
	dropping := flush.Mapping{Table: "likes", NoRow: flush.NoRowDrop, Key: flushtest.Columns("post int64", "member int64")}
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		users   string
		removal []any
	}{
		"sql":                           {mapping: custom, users: "(1), (2)", removal: []any{"SREM", "likes:7", 2}},
		"sql, after the last member":    {mapping: custom, users: "(1), (2)", removal: []any{"SREM", "likes:7", 1, 2}},
		"orphan":                        {mapping: dropping, users: "(1)", removal: []any{"SREM", "likes:7", 2}},
		"orphan, after the last member": {mapping: dropping, users: "(1)", removal: []any{"SREM", "likes:7", 1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := tt.mapping
			m.Keys = "likes:{post}"
			m.Source = flush.Sets
			m.Each = &flush.Each{}
			m.Missing = flush.Keep
			m.Scan = time.Hour
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			env.Exec("CREATE TABLE users (id INTEGER PRIMARY KEY)", "INSERT INTO users VALUES "+tt.users,
				"CREATE TABLE likes (post INTEGER, member INTEGER REFERENCES users (id), PRIMARY KEY (post, member))")
			session := env.NewSession()
			flushAfter := func(command ...any) {
				env.Do(command...)
				env.ScanTable("likes")
				env.PassUntilFlushed(session)
			}
			flushAfter("SADD", "likes:7", 1, 2)

			flushAfter(tt.removal...)
			env.Exec("DELETE FROM likes WHERE member = 2", "INSERT OR IGNORE INTO users VALUES (2)")
			flushAfter("SADD", "likes:7", 2)

			env.AssertRows("SELECT count(*) FROM likes WHERE member = 2", "1")
		})
	}
}

func TestScanSkipsDeletedKeyThatChangeCaptureHasHandled(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Name: "likes", Keys: "likes:{post}", Source: flush.Sets, Each: &flush.Each{},
		Follow: true, Scan: time.Hour, Repeatable: true,
		Values: flushtest.Columns("post int64", "member int64"), SQL: []string{"INSERT INTO likes VALUES (:post, :member)"},
	})
	env.Exec("CREATE TABLE likes (post INTEGER, member INTEGER)")
	session := env.NewSession()
	env.Do("SADD", "likes:7", 1)
	env.Do("SADD", "likes:8", 1)
	env.ScanTable("likes")
	env.PassUntilFlushed(session)

	// The mark stands in for change capture, which misses the second delete.
	env.DeleteMarked("likes:7")
	env.Do("DEL", "likes:8")
	env.PassUntilFlushed(session)
	result := env.ScanTable("likes")

	assert.Equal(t, result.Gone, 2)
	assert.Equal(t, result.Changed, 1)
}
