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
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	w.Do("EVAL", "for i = 1, 2000 do redis.call('HSET', 'counts', 'n' .. i, 1) end", 0)
	w.Do("HSET", "counts", "total", 5, "n7", "many")
	s := w.NewSession()
	wantPass := func(upserts, parked int, sum string) {
		t.Helper()
		if got := w.RunPassWith(s); got.Upserts != upserts || got.Parked != parked {
			t.Errorf("the pass did %+v, want %d upserts and %d parked", got, upserts, parked)
		}
		w.AssertRows("SELECT sum(n) FROM counts", sum)
	}
	wantPass(1999, 1, "1999")
	w.AssertParked("counts entry n7", "many")
	w.AssertStats(w.RunPassWith(s), flush.Stats{})
	w.Do("HSET", "counts", "n7", 1, "n8", 11)
	w.Do("HDEL", "counts", "n9") // its row stays
	wantPass(2, 0, "2010")
	w.AssertDirtyAndParked(0, 0)

	storetest.Exec(t, w.DB, "UPDATE counts SET n = 50 WHERE id = 8") // as after a write without an answer
	w.Do("HSET", "counts", "n7", 2)
	wantPass(2, 0, "2011")
	w.Do("HSET", "counts", "n7", 1)
	wantPass(1, 0, "2010")

	storetest.Exec(t, w.DB, "DELETE FROM counts")
	_, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "counts", nil)
	w.RequireNoError(err)
	wantPass(1999, 0, "2009")
	w.AssertStats(w.RunPass(), flush.Stats{}) // a new term writes nothing
}
