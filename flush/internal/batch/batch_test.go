package batch_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// These IDs are easily confused if they are converted to runes or floats.
func TestSimilarIntegerKeysGetSeparateRows(t *testing.T) {
	t.Parallel()
	ids := []string{
		"0", "1", "-1", "-2", "65", "97", "1114111", "1114112", "1114113", "55296", "55297", "65533",
		"9223372036854775806", "9223372036854775807", "-9223372036854775808", "-9223372036854775807",
	}
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		for _, id := range ids {
			env.SetMarked("player:"+id, "name", "n"+id)
		}

		env.AssertStats(env.RunPass(), flush.Stats{Keys: len(ids), Upserts: len(ids)})
		query := "SELECT count(*), count(DISTINCT id), count(CASE WHEN name = concat('n', id) THEN 1 END) FROM player"
		env.AssertRows(query, fmt.Sprintf("%[1]d %[1]d %[1]d", len(ids)))
		env.AssertDirtyAndParked(0, 0)
	})
}

// Only one spelling of a Redis key owns a row. Otherwise, deleting one key would delete the row of another.
func TestNoncanonicalKeySpellingsAreParked(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:7", "name", "seven")
		for _, key := range []string{"player:07", "player:007", "player:-0", "player:+7"} {
			env.SetMarked(key, "name", "other")
		}

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 5, Upserts: 1, Parked: 4})

		env.DeleteMarked("player:07")
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Parked: 1})
		env.AssertRows(flushtest.SelectPlayers, "7 seven -")
	})
}

func TestKeysWithoutMappingAreParked(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for i := range 50 {
			env.SetMarked(fmt.Sprintf("other:%d", i), "a", "b")
		}
		env.SetMarked("player:1", "name", "Ann")

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 51, Upserts: 1, Parked: 50})
		env.AssertParked("other:7", "no mapping matches")
		env.AssertDirtyAndParked(0, 50)
	})
}
