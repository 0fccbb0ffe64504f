package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// A large key that stays in Redis is written once, and then only what changes.
func TestLargeKeyWritesOnlyChangedEntries(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "counts", Each: &flush.Each{Name: "n{id}"}, Table: "counts", Create: true,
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
