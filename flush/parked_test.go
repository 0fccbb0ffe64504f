package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestParkedCollectionComesBackAfterADrop(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "fans:{id}", Source: flush.Sets, Table: "fans", Create: true, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("member int64"),
	})
	w.DoMarked("fans:1", "SADD", "1", "12.5")
	s := w.NewSession()
	w.PassUntilIdle(s)
	_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.AllParked()...)
	w.RequireNoError(err)
	w.PassUntilIdle(s)
	w.AssertParked("fans:1", "prevents the key from deleting rows")
}

func TestDroppedKeyOfAnotherTypeStaysDropped(t *testing.T) {
	t.Parallel()
	fans := flush.Mapping{Keys: "fans:{id}", Source: flush.Sets, Follow: true, Table: "fans", Create: true, Key: flushtest.Columns("id text"), Columns: flushtest.Columns("member int64")}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), fans, flushtest.BannedSet())
	w.Do("MSET", "fans:count", 1, "banned", 1)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.AssertDirtyAndParked(0, 2)
	_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.AllParked()...)
	w.RequireNoError(err)
	w.PassUntilIdle(s)
	w.AssertDirtyAndParked(0, 0)
}
