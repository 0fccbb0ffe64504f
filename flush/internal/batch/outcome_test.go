package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestMissing(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		for _, tt := range []struct {
			missing flush.Missing
			stats   flush.Stats
			rows    string
			parked  int
		}{
			{"", flush.Stats{Keys: 1, Missing: 1}, "1 Ann -", 0},
			{flush.Keep, flush.Stats{Keys: 1, Missing: 1}, "1 Ann -", 0},
			{flush.Park, flush.Stats{Keys: 1, Parked: 1}, "1 Ann -", 1},
			{flush.Delete, flush.Stats{Keys: 1, Deletes: 1}, "", 0},
		} {
			w.Do("FLUSHALL")
			m := flushtest.Players()
			m.Missing = tt.missing
			w := w.WithMappings(m)
			w.AcceptEmpty()
			w.SetMarked("player:1", "name", "Ann")
			w.RunPass()
			w.SetMarked("player:1", "name", "Amy")
			w.Do("DEL", "player:1") // no mark, as if it had expired
			w.AssertStats(w.RunPass(), tt.stats)
			w.AssertRows(flushtest.SelectPlayers, tt.rows)
			w.AssertDirtyAndParked(0, tt.parked)
			if tt.parked > 0 {
				w.AssertParked("player:1", "the key is gone")
			}
		}
	})
}
