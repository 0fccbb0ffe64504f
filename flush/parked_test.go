package flush_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestRefusedRows(t *testing.T) {
	t.Parallel()
	codes := map[sqlfence.Dialect]map[string]string{
		sqlfence.SQLite:   {"player:17": "19", "player:18": "19", "player:99": "19", "player:150": "19"},
		sqlfence.Postgres: {"player:17": "23502", "player:18": "23514", "player:99": "22001", "player:150": "22003"},
		sqlfence.MariaDB:  {"player:17": "1048", "player:18": "4025", "player:99": "1406", "player:150": "1264"},
		sqlfence.MySQL:    {"player:17": "1048", "player:18": "3819", "player:99": "1406", "player:150": "1264"},
	}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, strictTable)
		for i := range 200 {
			w.SetMarked(fmt.Sprintf("player:%d", i), "name", "n", "points", fmt.Sprint(i))
		}
		w.Do("HDEL", "player:17", "name")
		w.SetMarked("player:18", "points", "1000")
		w.SetMarked("player:99", "name", strings.Repeat("x", 11))
		w.SetMarked("player:150", "level", "40000")
		w.SetMarked("player:151", "points", "x") // refused before the database sees it
		s, began := w.NewSession(), time.Now().Truncate(time.Second)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 200, Upserts: 195, Parked: 5})
		w.WantRows("SELECT count(*), count(DISTINCT id), sum(score) FROM player", fmt.Sprintf("195 195 %d", 200*199/2-17-18-99-150-151))
		w.WantDirtyAndParked(0, 5)
		for key, code := range codes[w.Place.Kind] {
			p := w.GetParked(key)
			if p.Key != key || p.Table != "player" || p.Code != code || p.Attempts != 1 || !strings.HasPrefix(p.Reason, "the database refuses it: ") ||
				p.First != p.Last || p.First.Before(began) {
				t.Errorf("%+v; want the code %s", p, code)
			}
		}
		if p := w.GetParked("player:17"); p.Column != "name" || !strings.Contains(p.Reason, "the column is NOT NULL: write a value, or set a default in the mapping") {
			t.Errorf("%+v", p)
		}
		if p := w.GetParked("player:151"); p.Column != "score" || p.Reason != `field "points": "x" is not a 64-bit integer: correct it, or use the type text` || p.Code != "" {
			t.Errorf("%+v", p)
		}

		// Tried again: all are still bad, except one.
		before := w.AllParked()
		storetest.Exec(t, w.DB, "UPDATE player SET score = 0 WHERE id = 18") // no row
		w.Do("HSET", "player:18", "points", "18")                            // repaired without a mark
		w.RetryParked(before...)
		w.WantDirtyAndParked(5, 5)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 5, Upserts: 1, Parked: 4})
		w.WantDirtyAndParked(0, 4)
		p := w.GetParked("player:99")
		if p.Attempts != 2 || !p.Last.After(p.First) || p.First != before[slices.IndexFunc(before, func(b flush.Parked) bool { return b.Key == p.Key })].First {
			t.Errorf("after two attempts: %+v", p)
		}
		// Changed or deleted: flushed without an operator.
		w.SetMarked("player:17", "name", "back")
		w.DeleteMarked("player:99")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.WantDirtyAndParked(0, 2)

		// Dropped, unless it was parked again since.
		old := w.GetParked("player:150")
		w.RetryParked(old)
		w.PassOf(s)
		drop := func(want int, list ...flush.Parked) {
			t.Helper()
			if n, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), list...); err != nil || n != want {
				t.Errorf("dropped %d, %v; want %d", n, err, want)
			}
		}
		drop(0, old)
		drop(2, w.AllParked()...)
		w.WantDirtyAndParked(0, 0)
		w.WantRows("SELECT id, name, score FROM player WHERE id IN (17, 18, 99, 150, 151) ORDER BY id", "17 back 17;18 n 18")
		if n, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), flush.Parked{Key: "player:1"}); err == nil || n != 0 {
			t.Errorf("dropped a key that EachParked did not return: %d, %v", n, err)
		}
	}, strictPlayers())
}

func TestParkedCollectionComesBackAfterADrop(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "fans:{id}", Source: flush.Sets, Table: "fans", Create: true, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("member int64"),
	})
	w.DoMarked("fans:1", "SADD", "1", "12.5")
	s := w.NewSession()
	w.PassUntilIdle(s)
	_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.AllParked()...)
	w.Must(err)
	w.PassUntilIdle(s)
	w.WantParked("fans:1", "keeps the key from deleting rows")
}

func TestDroppedKeyOfAnotherTypeStaysDropped(t *testing.T) {
	t.Parallel()
	fans := flush.Mapping{Keys: "fans:{id}", Source: flush.Sets, Follow: true, Table: "fans", Create: true, Key: flushtest.Columns("id text"), Columns: flushtest.Columns("member int64")}
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), fans, flushtest.BannedSet())
	w.Do("MSET", "fans:count", 1, "banned", 1)
	s := w.NewSession()
	w.PassUntilIdle(s)
	w.WantDirtyAndParked(0, 2)
	_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.AllParked()...)
	w.Must(err)
	w.PassUntilIdle(s)
	w.WantDirtyAndParked(0, 0)
}
