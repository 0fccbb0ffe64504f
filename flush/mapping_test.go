package flush_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// The variants are servers and connections with unusual settings.
func TestEverySourceIsMirroredToEveryDatabase(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, testAllSources, flushtest.AllSources()...)
	variants := append([]string{"MySQL"}, storetest.Variants...)
	flushtest.ForDatabases(t, variants, testAllSources, flushtest.AllSources()...)
}

func testAllSources(t *testing.T, env *flushtest.Env) {
	const document = `{"address": {"city": "Ulm", "zip": "0123"}, "balance": 12345678901234567890.10}`
	s := env.NewSession()
	env.DoMarked("player:1", "HSET", "name", "Ann", "points", "10")
	env.DoMarked("player:7:stats:2026-01-02", "HSET", "kills", "3")
	env.DoMarked("player:7:stats:2026-01-03", "HSET", "kills", "4")
	env.DoMarked("player:8:stats:2026-01-02", "HSET", "kills", "5")
	env.DoMarked("greeting:en", "SET", "hello")
	env.DoMarked("visits:1", "SET", "18446744073709551615")
	env.DoMarked("document:1", "SET", document)
	env.DoMarked("document:2", "SET", `{"address": "none", "balance": null}`)
	env.DoMarked("tags:1", "SADD", "b", "a", "B")
	env.DoMarked("tags:2", "SADD", "a")
	env.DoMarked("queue:1", "RPUSH", "x", "y", "x")
	env.DoMarked("board:1", "ZADD", "1.5", "7", "-inf", "9")
	env.DoMarked("board:2", "ZADD", "0.1", "8", "1e300", "9")
	env.DoMarked("events:1", "XADD", "5-1", "what", "came", "n", "1")
	env.DoMarked("events:1", "XADD", "5-2", "what", "went")

	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 14, Upserts: 1 + 3 + 1 + 1 + 2 + 4 + 3 + 2 + 2, Parked: 1})
	env.AssertParked("board:1", "member 9: ")
	env.AssertTables(map[string]string{
		"id, name, score FROM player":                         "1 Ann 10",
		"day, player_id, kills FROM stats ORDER BY kills":     "2026-01-02 7 3;2026-01-03 7 4;2026-01-02 8 5",
		"lang, words FROM greeting":                           "en hello",
		"id, n, shown FROM visits":                            "1 18446744073709551615 18446744073709551615",
		"id, city, balance FROM document":                     "1 Ulm 12345678901234567890.10;2 - -",
		"address FROM document ORDER BY id":                   `{"city": "Ulm", "zip": "0123"};"none"`,
		"all_of_it FROM document WHERE id = 1":                document,
		"id, tag FROM tag ORDER BY id, tag":                   "1 B;1 a;1 b;2 a",
		"id, position, item FROM queue ORDER BY id, position": "1 0 x;1 1 y;1 2 x",
		"id, who, score FROM board ORDER BY id, who":          "2 8 0.1;2 9 1e+300",
		"id, entry, what, n FROM event ORDER BY id, entry":    "1 5-1 came 1;1 5-2 went -",
	})
	env.AssertDirtyAndParked(0, 1)

	// All rows of a changed key are replaced, and none of another key.
	env.DoMarked("tags:1", "SREM", "a")
	env.DoMarked("tags:1", "SADD", "c")
	env.DoMarked("queue:1", "LPOP")
	env.DoMarked("board:1", "ZADD", "2.5", "9")
	env.DoMarked("board:2", "ZREM", "9")
	env.DoMarked("events:1", "XADD", "6-0", "what", "came", "n", "2")
	env.DoMarked("events:1", "XDEL", "5-1") // the row of a deleted entry stays
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 5, Upserts: 3 + 2 + 2 + 1 + 1})
	env.AssertTables(map[string]string{
		"id, tag FROM tag ORDER BY id, tag":                   "1 B;1 b;1 c;2 a",
		"id, position, item FROM queue ORDER BY id, position": "1 0 y;1 1 x",
		"id, who, score FROM board ORDER BY id, who":          "1 7 1.5;1 9 2.5;2 8 0.1",
		"id, entry, what, n FROM event ORDER BY id, entry":    "1 5-1 came 1;1 5-2 went -;1 6-0 came 2",
	})
	env.AssertDirtyAndParked(0, 0)

	// With one element too many, the key is parked, and its rows stay.
	for i := range 20 {
		env.Do("SADD", "tags:1", fmt.Sprint(i))
		env.Do("RPUSH", "queue:1", "x")
		env.Do("ZADD", "board:1", "1", fmt.Sprint(i))
	}
	env.DoMarked("tags:1", "SADD", "d")
	env.DoMarked("queue:1", "RPUSH", "z")
	env.DoMarked("board:1", "ZADD", "3", "100")
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Parked: 3})
	env.AssertParked("tags:1", "it has 24 elements, and the limit is 20")
	env.AssertParked("queue:1", "it has 23 elements, and the limit is 20")
	env.AssertParked("board:1", "it has 21 elements, and the limit is 20")
	env.AssertRows("SELECT count(*) FROM tag", "4")

	// A delete removes all rows of a key. Those of a stream stay.
	for _, key := range []string{
		"player:1", "player:7:stats:2026-01-02", "greeting:en", "visits:1", "document:1",
		"tags:1", "queue:1", "board:1", "events:1",
	} {
		env.DeleteMarked(key)
	}
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 9, Deletes: 8})
	env.AssertTables(map[string]string{
		"id FROM player": "",
		"day, player_id FROM stats ORDER BY player_id": "2026-01-03 7;2026-01-02 8",
		"lang FROM greeting":                           "",
		"id FROM visits":                               "",
		"id FROM document":                             "2",
		"id, tag FROM tag":                             "2 a",
		"id FROM queue":                                "",
		"id, who FROM board":                           "2 8",
		"count(*) FROM event":                          "3",
	})
	env.AssertDirtyAndParked(0, 0)

	// A stream that is created again is read from its first entry on.
	env.DoMarked("events:1", "XADD", "4-0", "what", "again")
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
	env.AssertRows("SELECT entry FROM event ORDER BY entry", "4-0;5-1;5-2;6-0")
}

func TestKeyPartsFillPrimaryKeyColumns(t *testing.T) {
	t.Parallel()
	stats := flush.Mapping{
		Keys: "player:{player}:stats:{day}", Table: "stats", Create: true,
		Key: []flush.Column{
			{Name: "date", Field: "day", Type: flush.Text},
			{Name: "player_id", Field: "player", Type: flush.Int64},
		},
		Columns: []flush.Column{{Name: "kills", Type: flush.Int64}},
	}
	paths := flush.Mapping{
		Keys: "path:{p*}!", Table: "path", Create: true,
		Key:     []flush.Column{{Name: "p", Type: flush.Text}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
	}
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:7", "name", "Gus")
		env.SetMarked("player:7:stats:2026-01-02", "kills", "3")
		env.SetMarked("player:8:stats:2026-01-02", "kills", "4")
		env.SetMarked("path:a:b!c!", "n", "1")
		env.SetMarked("path:!", "n", "1")     // an empty part does not match
		env.SetMarked("player:7:x", "n", "1") // a part without a star matches no colon

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 6, Upserts: 4, Parked: 2})
		env.AssertRows(flushtest.SelectPlayers, "7 Gus -")
		env.AssertRows("SELECT date, player_id, kills FROM stats ORDER BY player_id", "2026-01-02 7 3;2026-01-02 8 4")
		env.AssertRows("SELECT p, n FROM path", "a:b!c 1")

		env.DeleteMarked("player:7:stats:2026-01-02")
		env.DeleteMarked("player:7")
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Deletes: 2})
		env.AssertRows(flushtest.SelectPlayers, "")
		env.AssertRows("SELECT date, player_id, kills FROM stats", "2026-01-02 8 4")
	}, flushtest.Players(), stats, paths)
}

func TestPatternsCanContainHashTags(t *testing.T) {
	t.Parallel()
	fixedTag, tagPerKey := titles(), jokes()
	fixedTag.Keys, tagPerKey.Keys = "title:{{a}}:{id}", "joke:{{{id}}}"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), fixedTag, tagPerKey)
	env.Do("SET", "title:{a}:1", "a title")
	env.Do("SET", "title:a:2", "of no mapping")
	env.Do("SET", "joke:{3}", "a joke")

	found, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.Equal(t, found.Keys, 2)
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Upserts: 2})
	env.AssertTables(map[string]string{"id || text FROM title": "1a title", "id || text FROM joke": "3a joke"})

	for keys, want := range map[string]string{
		"a:{id}}":   "unmatched }",
		"a}:{id}":   "unmatched }",
		"a:{{id}":   "unmatched }",
		"a:{{id}}":  `write keys: "a:{id}"`,
		"{{a}}{id":  "unmatched {",
		"a:{b{{}id": "letters, digits and underscores",
	} {
		m := titles()
		m.Keys = keys
		assert.ErrorContains(t, m.Check(), want, keys)
	}
}

// Deleting one Redis key must not lose the columns that other mappings write.
func TestSharedRowsAreNotDeleted(t *testing.T) {
	t.Parallel()
	names, scores := flushtest.Players(), flushtest.Players()
	names.Columns, scores.Columns = names.Columns[:1], scores.Columns[1:]
	scores.Keys = "score:{id}"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), names, scores)
	env.SetMarked("player:1", "name", "Ann")
	env.SetMarked("score:1", "points", "5")
	env.RunPass()

	env.DeleteMarked("score:1")
	env.RunPass()
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 5")

	// Pausing the table pauses both of its mappings.
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player"}))
	pauses := env.ReadStatus().Pauses
	require.Len(t, pauses, 2)
	assert.Equal(t, pauses[1].Table, "player:2")
}

func TestWriteFuncFailureParksOnlyItsEntry(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "events", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Name: "events",
		Values: []flush.Column{{Name: "n", Type: flush.Int64}},
	}
	m.Func = func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
		for _, e := range entries {
			n := e.Values["n"].(int64)
			if _, err := tx.ExecContext(ctx, fmt.Sprint("UPDATE post SET views = views + ", n)); err != nil {
				return fmt.Errorf("add: %w", err)
			}
			if n < 0 {
				return errors.New("it is negative")
			}
		}
		return nil
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Do("RPUSH", "events", `{"n":1}`, `{"n":-50}`, `{"n":2}`, `{"n":null}`, `{"n":999999}`, `{"n":4}`)

		env.RunPass()

		env.AssertRows(flushtest.SelectViews, "107;207;307")
		entry := env.ParkedEntries()[`={"n":-50}`]
		env.AssertParked(entry.Name(), "it is negative")
		env.AssertDirtyAndParked(0, 3)
	}, m)
}
