package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestMissingKeyFollowsPolicy(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for _, tt := range []struct {
			missing flush.Missing
			stats   flush.Stats
			rows    string
			parked  int
		}{
			{missing: "", stats: flush.Stats{Keys: 1, Missing: 1}, rows: "1 Ann -"},
			{missing: flush.Keep, stats: flush.Stats{Keys: 1, Missing: 1}, rows: "1 Ann -"},
			{missing: flush.Park, stats: flush.Stats{Keys: 1, Parked: 1}, rows: "1 Ann -", parked: 1},
			{missing: flush.Delete, stats: flush.Stats{Keys: 1, Deletes: 1}, rows: ""},
		} {
			t.Logf("missing: %q", tt.missing)
			env.Do("FLUSHALL")
			m := flushtest.Players()
			m.Missing = tt.missing
			env := env.WithMappings(m)
			env.AcceptEmpty()
			env.SetMarked("player:1", "name", "Ann")
			env.RunPass()

			env.SetMarked("player:1", "name", "Amy")
			env.Do("DEL", "player:1") // no mark, as if it had expired

			env.AssertStats(env.RunPass(), tt.stats)
			env.AssertRows(flushtest.SelectPlayers, tt.rows)
			env.AssertDirtyAndParked(0, tt.parked)
			if tt.parked > 0 {
				env.AssertParked("player:1", "the key is gone")
			}
		}
	})
}
