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

// TestSources flushes every source into every database, also into servers with other settings and
// connections.
func TestSources(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, bringSources, flushtest.AllSources()...)
	flushtest.ForDatabases(t, append([]string{"MySQL"}, storetest.Variants...), bringSources, flushtest.AllSources()...)
}

func bringSources(t *testing.T, w *flushtest.Env) {
	s := w.NewSession()
	w.DoMarked("player:1", "HSET", "name", "Ann", "points", "10")
	w.DoMarked("player:7:stats:2026-01-02", "HSET", "kills", "3")
	w.DoMarked("player:7:stats:2026-01-03", "HSET", "kills", "4")
	w.DoMarked("player:8:stats:2026-01-02", "HSET", "kills", "5")
	w.DoMarked("greeting:en", "SET", "hello")
	w.DoMarked("visits:1", "SET", "18446744073709551615")
	w.DoMarked("document:1", "SET", `{"address": {"city": "Ulm", "zip": "0123"}, "balance": 12345678901234567890.10}`)
	w.DoMarked("document:2", "SET", `{"address": "none", "balance": null}`)
	w.DoMarked("tags:1", "SADD", "b", "a", "B")
	w.DoMarked("tags:2", "SADD", "a")
	w.DoMarked("queue:1", "RPUSH", "x", "y", "x")
	w.DoMarked("board:1", "ZADD", "1.5", "7", "-inf", "9")
	w.DoMarked("board:2", "ZADD", "0.1", "8", "1e300", "9")
	w.DoMarked("events:1", "XADD", "5-1", "what", "came", "n", "1")
	w.DoMarked("events:1", "XADD", "5-2", "what", "went")
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 14, Upserts: 1 + 3 + 1 + 1 + 2 + 4 + 3 + 2 + 2, Parked: 1})
	w.AssertParked("board:1", "member 9: ")
	w.AssertTables(map[string]string{
		"id, name, score FROM player":                         "1 Ann 10",
		"day, player_id, kills FROM stats ORDER BY kills":     "2026-01-02 7 3;2026-01-03 7 4;2026-01-02 8 5",
		"lang, words FROM greeting":                           "en hello",
		"id, n, shown FROM visits":                            "1 18446744073709551615 18446744073709551615",
		"id, city, balance FROM document":                     "1 Ulm 12345678901234567890.10;2 - -",
		"address FROM document ORDER BY id":                   `{"city": "Ulm", "zip": "0123"};"none"`,
		"all_of_it FROM document WHERE id = 1":                `{"address": {"city": "Ulm", "zip": "0123"}, "balance": 12345678901234567890.10}`,
		"id, tag FROM tag ORDER BY id, tag":                   "1 B;1 a;1 b;2 a",
		"id, position, item FROM queue ORDER BY id, position": "1 0 x;1 1 y;1 2 x",
		"id, who, score FROM board ORDER BY id, who":          "2 8 0.1;2 9 1e+300",
		"id, entry, what, n FROM event ORDER BY id, entry":    "1 5-1 came 1;1 5-2 went -",
	})
	w.AssertDirtyAndParked(0, 1)

	// All rows of a changed key are replaced, and none of another key.
	w.DoMarked("tags:1", "SREM", "a")
	w.DoMarked("tags:1", "SADD", "c")
	w.DoMarked("queue:1", "LPOP")
	w.DoMarked("board:1", "ZADD", "2.5", "9")
	w.DoMarked("board:2", "ZREM", "9")
	w.DoMarked("events:1", "XADD", "6-0", "what", "came", "n", "2")
	w.DoMarked("events:1", "XDEL", "5-1") // the row of a deleted entry stays
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 5, Upserts: 3 + 2 + 2 + 1 + 1})
	w.AssertTables(map[string]string{
		"id, tag FROM tag ORDER BY id, tag":                   "1 B;1 b;1 c;2 a",
		"id, position, item FROM queue ORDER BY id, position": "1 0 y;1 1 x",
		"id, who, score FROM board ORDER BY id, who":          "1 7 1.5;1 9 2.5;2 8 0.1",
		"id, entry, what, n FROM event ORDER BY id, entry":    "1 5-1 came 1;1 5-2 went -;1 6-0 came 2",
	})
	w.AssertDirtyAndParked(0, 0)

	// With one element too many, the key is parked, and its rows stay.
	for i := range 20 {
		w.Do("SADD", "tags:1", fmt.Sprint(i))
		w.Do("RPUSH", "queue:1", "x")
		w.Do("ZADD", "board:1", "1", fmt.Sprint(i))
	}
	w.DoMarked("tags:1", "SADD", "d")
	w.DoMarked("queue:1", "RPUSH", "z")
	w.DoMarked("board:1", "ZADD", "3", "100")
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 3, Parked: 3})
	w.AssertParked("tags:1", "it has 24 elements, and the limit is 20")
	w.AssertParked("queue:1", "it has 23 elements, and the limit is 20")
	w.AssertParked("board:1", "it has 21 elements, and the limit is 20")
	w.AssertRows("SELECT count(*) FROM tag", "4")

	// A delete removes all rows of a key. Those of a stream stay.
	for _, key := range []string{"player:1", "player:7:stats:2026-01-02", "greeting:en", "visits:1", "document:1", "tags:1", "queue:1", "board:1", "events:1"} {
		w.DeleteMarked(key)
	}
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 9, Deletes: 8})
	w.AssertTables(map[string]string{
		"id FROM player": "", "day, player_id FROM stats ORDER BY player_id": "2026-01-03 7;2026-01-02 8", "lang FROM greeting": "", "id FROM visits": "", "id FROM document": "2",
		"id, tag FROM tag": "2 a", "id FROM queue": "", "id, who FROM board": "2 8", "count(*) FROM event": "3",
	})
	w.AssertDirtyAndParked(0, 0)

	// A stream that is created again is read from its first entry on.
	w.DoMarked("events:1", "XADD", "4-0", "what", "again")
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
	w.AssertRows("SELECT entry FROM event ORDER BY entry", "4-0;5-1;5-2;6-0")
}

// TestKeyColumns writes the parts of keys to key columns of each type, with keys of two
// mappings.
func TestKeyColumns(t *testing.T) {
	t.Parallel()
	stats := flush.Mapping{
		Keys: "player:{player}:stats:{day}", Table: "stats", Create: true,
		Key:     []flush.Column{{Name: "date", Field: "day", Type: flush.Text}, {Name: "player_id", Field: "player", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "kills", Type: flush.Int64}},
	}
	paths := flush.Mapping{
		Keys: "path:{p*}!", Table: "path", Create: true,
		Key:     []flush.Column{{Name: "p", Type: flush.Text}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
	}
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.SetMarked("player:7", "name", "Gus")
		w.SetMarked("player:7:stats:2026-01-02", "kills", "3")
		w.SetMarked("player:8:stats:2026-01-02", "kills", "4")
		w.SetMarked("path:a:b!c!", "n", "1")
		w.SetMarked("path:!", "n", "1")     // an empty part does not match
		w.SetMarked("player:7:x", "n", "1") // a part without a star matches no colon
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 6, Upserts: 4, Parked: 2})
		w.AssertRows(flushtest.SelectPlayers, "7 Gus -")
		w.AssertRows("SELECT date, player_id, kills FROM stats ORDER BY player_id", "2026-01-02 7 3;2026-01-02 8 4")
		w.AssertRows("SELECT p, n FROM path", "a:b!c 1")
		w.DeleteMarked("player:7:stats:2026-01-02")
		w.DeleteMarked("player:7")
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 2, Deletes: 2})
		w.AssertRows(flushtest.SelectPlayers, "")
		w.AssertRows("SELECT date, player_id, kills FROM stats", "2026-01-02 8 4")
	}, flushtest.Players(), stats, paths)
}

// TestBracesInKeys: a pattern can contain the hash tag of keys on a cluster.
func TestBracesInKeys(t *testing.T) {
	t.Parallel()
	fixed, own := titles(), jokes()
	fixed.Keys, own.Keys = "title:{{a}}:{id}", "joke:{{{id}}}"
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), fixed, own)
	w.Do("SET", "title:{a}:1", "a title")
	w.Do("SET", "title:a:2", "of no mapping")
	w.Do("SET", "joke:{3}", "a joke")
	found, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.Equal(t, found.Keys, 2)
	w.AssertStats(w.RunPass(), flush.Stats{Keys: 2, Upserts: 2})
	w.AssertTables(map[string]string{"id || text FROM title": "1a title", "id || text FROM joke": "3a joke"})
	for keys, want := range map[string]string{
		"a:{id}}":   "unmatched }",
		"a}:{id}":   "unmatched }",
		"a:{{id}":   "unmatched }",
		"a:{{id}}":  `no part or field "id"`,
		"{{a}}{id":  "unmatched {",
		"a:{b{{}id": "letters, digits and underscores",
	} {
		m := titles()
		m.Keys = keys
		assert.ErrorContains(t, m.Check(), want, keys)
	}
}

// TestSharedRowsAreNotDeleted: a delete of one key leaves the columns of other mappings.
func TestSharedRowsAreNotDeleted(t *testing.T) {
	t.Parallel()
	names, scores := flushtest.Players(), flushtest.Players()
	names.Columns, scores.Keys, scores.Columns = names.Columns[:1], "score:{id}", scores.Columns[1:]
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), names, scores)
	w.SetMarked("player:1", "name", "Ann")
	w.SetMarked("score:1", "points", "5")
	w.RunPass()
	w.DeleteMarked("score:1")
	w.RunPass()
	w.AssertRows(flushtest.SelectPlayers, "1 Ann 5")
	w.RequireNoError(w.NewEngine(w.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player"}))
	pauses := w.ReadStatus().Pauses
	require.Len(t, pauses, 2)
	assert.Equal(t, pauses[1].Table, "player:2")
}

func TestWriteFunc(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "events", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Name: "events",
		Values: []flush.Column{{Name: "n", Type: flush.Int64}}}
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
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.CreatePosts().Do("RPUSH", "events", `{"n":1}`, `{"n":-50}`, `{"n":2}`, `{"n":null}`, `{"n":999999}`, `{"n":4}`)
		w.RunPass()
		w.AssertRows(flushtest.SelectViews, "107;207;307")
		entry := w.ParkedEntries()[`={"n":-50}`]
		w.AssertParked(entry.Name(), "it is negative")
		w.AssertDirtyAndParked(0, 3)
	}, m)
}
