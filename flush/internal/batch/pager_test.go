package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestEachInPages: a large key that stays in Redis is written once, and then only what changes.
func TestEachInPages(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "counts", Each: &flush.Each{Name: "n{id}"}, Table: "counts", Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("EVAL", "for i = 1, 2000 do redis.call('HSET', 'counts', 'n' .. i, 1) end", 0)
	env.Do("HSET", "counts", "total", 5, "n7", "many")
	s := env.NewSession()
	wantPass := func(upserts, parked int, sum string) {
		t.Helper()
		if got := env.RunPassWith(s); got.Upserts != upserts || got.Parked != parked {
			t.Errorf("the pass did %+v, want %d upserts and %d parked", got, upserts, parked)
		}
		env.AssertRows("SELECT sum(n) FROM counts", sum)
	}
	wantPass(1999, 1, "1999")
	env.AssertParked("counts entry n7", "many")
	env.AssertStats(env.RunPassWith(s), flush.Stats{})
	env.Do("HSET", "counts", "n7", 1, "n8", 11)
	env.Do("HDEL", "counts", "n9") // its row stays
	wantPass(2, 0, "2010")
	env.AssertDirtyAndParked(0, 0)

	storetest.Exec(t, env.DB, "UPDATE counts SET n = 50 WHERE id = 8") // as after a write without an answer
	env.Do("HSET", "counts", "n7", 2)
	wantPass(2, 0, "2011")
	env.Do("HSET", "counts", "n7", 1)
	wantPass(1, 0, "2010")

	storetest.Exec(t, env.DB, "DELETE FROM counts")
	_, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "counts", nil)
	env.RequireNoError(err)
	wantPass(1999, 0, "2009")
	env.AssertStats(env.RunPass(), flush.Stats{}) // a new term writes nothing
}
