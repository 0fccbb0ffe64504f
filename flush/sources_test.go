package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// TestSources flushes every source into every database, also into servers with other settings and
// connections.
func TestSources(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedisAndDatabase(t, bringSources, flushtest.AllSources()...)
	flushtest.OnDatabases(t, append([]string{"MySQL"}, storetest.Variants...), bringSources, flushtest.AllSources()...)
}

func bringSources(t *testing.T, w *flushtest.World) {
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
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 14, Upserts: 1 + 3 + 1 + 1 + 2 + 4 + 3 + 2 + 2, Parked: 1})
	w.WantParked("board:1", "member 9: ")
	w.WantTables(map[string]string{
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
	w.WantDirtyAndParked(0, 1)

	// All rows of a changed key are replaced, and none of another key.
	w.DoMarked("tags:1", "SREM", "a")
	w.DoMarked("tags:1", "SADD", "c")
	w.DoMarked("queue:1", "LPOP")
	w.DoMarked("board:1", "ZADD", "2.5", "9")
	w.DoMarked("board:2", "ZREM", "9")
	w.DoMarked("events:1", "XADD", "6-0", "what", "came", "n", "2")
	w.DoMarked("events:1", "XDEL", "5-1") // the row of a deleted entry stays
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 5, Upserts: 3 + 2 + 2 + 1 + 1})
	w.WantTables(map[string]string{
		"id, tag FROM tag ORDER BY id, tag":                   "1 B;1 b;1 c;2 a",
		"id, position, item FROM queue ORDER BY id, position": "1 0 y;1 1 x",
		"id, who, score FROM board ORDER BY id, who":          "1 7 1.5;1 9 2.5;2 8 0.1",
		"id, entry, what, n FROM event ORDER BY id, entry":    "1 5-1 came 1;1 5-2 went -;1 6-0 came 2",
	})
	w.WantDirtyAndParked(0, 0)

	// With one element too many, the key is parked, and its rows stay.
	for i := range 20 {
		w.Do("SADD", "tags:1", fmt.Sprint(i))
		w.Do("RPUSH", "queue:1", "x")
		w.Do("ZADD", "board:1", "1", fmt.Sprint(i))
	}
	w.DoMarked("tags:1", "SADD", "d")
	w.DoMarked("queue:1", "RPUSH", "z")
	w.DoMarked("board:1", "ZADD", "3", "100")
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 3, Parked: 3})
	w.WantParked("tags:1", "it has 24 elements, and the limit is 20")
	w.WantParked("queue:1", "it has 23 elements, and the limit is 20")
	w.WantParked("board:1", "it has 21 elements, and the limit is 20")
	w.WantRows("SELECT count(*) FROM tag", "4")

	// A delete removes all rows of a key. Those of a stream stay.
	for _, key := range []string{"player:1", "player:7:stats:2026-01-02", "greeting:en", "visits:1", "document:1", "tags:1", "queue:1", "board:1", "events:1"} {
		w.DeleteMarked(key)
	}
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 9, Deletes: 8})
	w.WantTables(map[string]string{
		"id FROM player": "", "day, player_id FROM stats ORDER BY player_id": "2026-01-03 7;2026-01-02 8", "lang FROM greeting": "", "id FROM visits": "", "id FROM document": "2",
		"id, tag FROM tag": "2 a", "id FROM queue": "", "id, who FROM board": "2 8", "count(*) FROM event": "3",
	})
	w.WantDirtyAndParked(0, 0)

	// A stream that is created again is read from its first entry on.
	w.DoMarked("events:1", "XADD", "4-0", "what", "again")
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 1})
	w.WantRows("SELECT entry FROM event ORDER BY entry", "4-0;5-1;5-2;6-0")
}

// TestReplacedTogether: a reader sees all elements of a key from one write, and never a mix of
// two.
func TestReplacedTogether(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		const size, turns = 12, 30
		replaceSet(w, "tags:1", 0, size)
		s := w.NewSession()
		w.PassOf(s)
		for turn := range turns {
			replaceSet(w, "tags:1", turn+1, size)
			passed := make(chan error, 1)
			go func() {
				_, err := s.Pass(t.Context())
				passed <- err
			}()
			for isLast := false; !isLast && !t.Failed(); {
				isLast = len(passed) > 0
				w.WantRows("SELECT count(*), count(DISTINCT substr(tag, 1, 3)) FROM tag", fmt.Sprint(size, " 1"))
			}
			if err := <-passed; err != nil {
				t.Fatal(err)
			}
		}
	}, flushtest.AllSources()[5])
}

// replaceSet replaces a set in one step, by elements that contain the number of this turn.
func replaceSet(w *flushtest.World, key string, turn, size int) {
	w.T.Helper()
	w.DoInTransaction(func(p redis.Pipeliner) {
		p.Del(w.T.Context(), key)
		for i := range size {
			p.SAdd(w.T.Context(), key, fmt.Sprintf("%03d-%d", turn, i))
		}
		p.SAdd(w.T.Context(), w.Keys().Changed, key)
	})
}

// TestEmptied: a key that loses its last element through a marked write is deleted. An expired
// key is not.
func TestEmptied(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		w.DoMarked("tags:1", "SADD", "a")
		w.DoMarked("queue:1", "RPUSH", "a")
		w.DoMarked("board:1", "ZADD", "1", "1")
		w.DoMarked("tags:2", "SADD", "a")
		w.PassOf(s)
		w.DoMarked("tags:1", "SREM", "a")
		w.DoMarked("queue:1", "LPOP")
		w.DoMarked("board:1", "ZREM", "1")
		w.DoMarked("tags:2", "SADD", "b")
		w.Do("DEL", "tags:2") // no mark, as if it had expired
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 4, Deletes: 3, Missing: 1})
		w.WantTables(map[string]string{"id, tag FROM tag": "2 a", "id FROM queue": "", "id FROM board": ""})
	}, flushtest.AllSources()...)
}

// TestStreamOnce: an entry is one row, however often it is read, in batches that are smaller than the
// stream.
func TestStreamOnce(t *testing.T) {
	t.Parallel()
	broken := errors.New("connection reset by test")
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		const n = 1100
		const all = "SELECT count(*), count(DISTINCT entry), min(n), max(n), sum(n) FROM event"
		add := func(from, to int) {
			w.DoInTransaction(func(p redis.Pipeliner) {
				for i := from; i < to; i++ {
					p.Do(t.Context(), "XADD", "events:1", fmt.Sprintf("%d-%d", i/10+1, i%10+1), "what", "e", "n", i)
				}
				p.SAdd(t.Context(), w.Keys().Changed, "events:1")
			})
		}
		want := func(n int) { w.WantRows(all, fmt.Sprintf("%[1]d %[1]d 0 %d %d", n, n-1, n*(n-1)/2)) }
		add(0, n)
		tap := flushtest.NewTap(w)
		s := w.Begin(w.NewEngine(tap, nil))
		w.PassOf(s)
		want(n)
		w.WantDirtyAndParked(0, 0)

		// The batch is committed, but the reply of the acknowledgement is lost. Then the cursor is lost too.
		add(n, n+30)
		tap.Before = func(now flushtest.Step, _ []string) error {
			if now == flushtest.StepAck {
				return broken
			}
			return nil
		}
		if _, err := s.Pass(t.Context()); !errors.Is(err, broken) {
			t.Errorf("got %v", err)
		}
		want(n + 30)
		tap.Before = nil
		w.PassOf(s)
		want(n + 30)
		w.Do("DEL", w.Keys().Cursors)
		add(n+30, n+31)
		w.PassOf(w.NewSession()) // it reads the whole stream again
		want(n + 31)
		w.WantDirtyAndParked(0, 0)
	}, flushtest.AllSources()[8])
}

// TestOwnTransaction: an application with its own transaction adds the key to a set
// there.
func TestOwnTransaction(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		k, ctx := w.Keys(), t.Context()
		w.DoInTransaction(func(p redis.Pipeliner) {
			p.HSet(ctx, "player:1", "name", "Ann")
			p.HSet(ctx, "player:2", "name", "Bob")
			p.RPush(ctx, "queue:1", "x")
			p.SAdd(ctx, k.Changed, "player:1", "player:2", "queue:1")
		})
		if n := w.Do("SCARD", k.Changed); n != int64(3) {
			t.Fatalf("%v keys wait", n)
		}
		if st, err := w.NewEngine(w.Conn, nil).Status(ctx); err != nil || st.Dirty != 3 {
			t.Errorf("%+v, %v", st, err)
		}
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 3, Upserts: 3})
		w.WantDirtyAndParked(0, 0)
		w.DoInTransaction(func(p redis.Pipeliner) {
			p.Del(ctx, "player:1", "queue:1")
			p.SAdd(ctx, k.Deleted, "player:1", "queue:1")
			p.HSet(ctx, "player:2", "points", "2")
			p.SAdd(ctx, k.Deleted, "player:2") // in deleted, but it exists
			p.SAdd(ctx, k.Changed, "player:3") // in changed, but it does not exist
		})
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 4, Upserts: 1, Deletes: 2, Missing: 1})
		w.WantRows(flushtest.SelectPlayers, "2 Bob 2")
		w.WantRows("SELECT id FROM queue", "")
		// A key in both sets, in either order: what counts is whether it exists.
		w.DoInTransaction(func(p redis.Pipeliner) {
			p.Del(ctx, "player:2")
			p.SAdd(ctx, k.Deleted, "player:2", "player:4")
			p.SAdd(ctx, k.Changed, "player:2", "player:4")
			p.HSet(ctx, "player:4", "name", "Dan")
		})
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.WantRows(flushtest.SelectPlayers, "4 Dan -")
		w.WantDirtyAndParked(0, 0)

		// More keys than one request can take in are all flushed in one pass.
		w.DoInTransaction(func(p redis.Pipeliner) {
			for i := range 1100 {
				key := fmt.Sprintf("player:%d", 100+i)
				p.HSet(ctx, key, "points", i)
				p.SAdd(ctx, k.Changed, key)
			}
		})
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 1100, Upserts: 1100})
		w.WantRows("SELECT count(*), sum(score) FROM player WHERE id >= 100", fmt.Sprintf("1100 %d", 1100*1099/2))
	}, flushtest.AllSources()...)
}

// TestScan: an application that marks no change.
func TestScan(t *testing.T) {
	t.Parallel()
	ms := flushtest.AllSources()
	for i := range ms {
		ms[i].Scan, ms[i].ScanDeletes = time.Hour, 0.5
	}
	ms[1].ScanDeletes = 0
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		e := w.NewEngine(w.Conn, nil)
		scan := func(table string, want flush.ScanResult) {
			t.Helper()
			got, err := e.Scan(t.Context(), table)
			got.At, got.Took, want.Table = time.Time{}, 0, table
			if err != nil || got != want {
				t.Errorf("scan of %s: %+v, %v; want %+v", table, got, err, want)
			}
		}
		for i := range 10 {
			w.Do("HSET", fmt.Sprintf("player:%d", i), "name", "n", "points", i)
			w.Do("HSET", fmt.Sprintf("player:%d:stats:2026-01-02", i), "kills", i)
			w.Do("RPUSH", "queue:1", i)
		}
		w.Do("SET", "greeting:en", "hello")
		w.Do("SADD", "tags:1", "a")
		w.Do("ZADD", "board:1", "1", "1")
		w.Do("XADD", "events:1", "1-1", "what", "x")
		w.Do("SET", "document:1", "{}")
		w.Do("SET", "player:x:y", "not of the mapping")
		scan("player", flush.ScanResult{Keys: 10, Changed: 10})
		scan("stats", flush.ScanResult{Keys: 10, Changed: 10})
		for _, table := range []string{"queue", "greeting", "tag", "board", "event", "document"} {
			scan(table, flush.ScanResult{Keys: 1, Changed: 1})
		}
		scan("visits", flush.ScanResult{})
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 26, Upserts: 35})
		w.WantRows("SELECT count(*), sum(score) FROM player", "10 45")
		w.WantDirtyAndParked(0, 0)

		// Only keys that differ are marked. Fields without a column do not count.
		w.Do("HSET", "player:3", "points", "33")
		w.Do("HSET", "player:4", "other", "x")
		w.Do("LSET", "queue:1", 0, "new")
		w.Do("ZADD", "board:1", "2", "1")
		w.Do("XADD", "events:1", "1-2", "what", "x")
		scan("player", flush.ScanResult{Keys: 10, Changed: 1})
		for _, table := range []string{"queue", "board", "event"} {
			scan(table, flush.ScanResult{Keys: 1, Changed: 1})
		}
		scan("tag", flush.ScanResult{Keys: 1})
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 4, Upserts: 13})
		w.WantTables(map[string]string{"score FROM player WHERE id = 3": "33", "item FROM queue WHERE position = 0": "new",
			"score FROM board": "2", "count(*) FROM event": "2"})

		// The rows of missing keys are deleted if the mapping allows it, and up to its share.
		w.Do("DEL", "player:1", "player:2", "player:1:stats:2026-01-02")
		scan("player", flush.ScanResult{Keys: 8, Gone: 2, Deleted: 2})
		scan("stats", flush.ScanResult{Keys: 9, Gone: 1})
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Deletes: 2})
		w.WantTables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10"})

		// An emptied Redis deletes no row.
		for i := range 10 {
			w.Do("DEL", fmt.Sprintf("player:%d", i))
		}
		scan("player", flush.ScanResult{Gone: 8, Refused: true})
		w.WantStats(w.PassOf(s), flush.Stats{})
		w.WantRows("SELECT count(*) FROM player", "8")
		w.Do("FLUSHALL")
		w.AcceptEmpty()
		for _, m := range w.Config.Mappings {
			scan(m.Table, flush.ScanResult{})
		}
		w.WantStats(w.Pass(), flush.Stats{})
		w.WantTables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10", "count(*) FROM queue": "10"})
	}, ms...)
}

// TestRunScans: the active process scans by itself, and reports the result.
func TestRunScans(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Second, 0.5
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
	for i := range 4 {
		w.Do("HSET", fmt.Sprintf("player:%d", i), "points", "1")
	}
	w.StartWorker("a", w.Sink, nil)
	w.AwaitRows(flushtest.SelectScoreSum, "4 4")
	w.Do("HSET", "player:0", "points", "2")
	w.Do("DEL", "player:1")
	w.AwaitRows(flushtest.SelectScoreSum, "3 4")
	w.AwaitStatus("the member says so", func(st flush.Status) bool {
		return len(st.Members) == 1 && len(st.Members[0].Scans) == 1 && st.Members[0].Scans[0].Keys == 3
	})
}

// TestWordsOfSQL: names that are keywords of SQL, have capital letters, or are as long as
// possible.
func TestWordsOfSQL(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	long := strings.Repeat("x", 63)
	m := flush.Mapping{Keys: "order:{from}:{User}", Table: "order", Create: true,
		Key:     []flush.Column{{Name: "from", Type: flush.Int64}, {Name: "User", Type: flush.Text}},
		Columns: []flush.Column{{Name: "select", Type: flush.Text}, {Name: "GROUP", Type: flush.Int64}, {Name: long, Type: flush.Bool}}}
	c := flush.Mapping{Keys: "values:{key}", Table: long, Create: true, Source: flush.SortedSets,
		Key: []flush.Column{{Name: "key", Type: flush.Int64}}, Columns: []flush.Column{{Name: "table", Field: "member", Type: flush.Text}, {Name: "Limit", Field: "score", Type: flush.Float64}}}
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		if err := w.Sink.CheckTables(t.Context()); err != nil {
			t.Error(err)
		}
		s := w.NewSession()
		for i := range 3 {
			w.SetMarked(fmt.Sprintf("order:%d:u", i), "select", "s", "GROUP", "1", long, "yes")
			w.DoMarked(fmt.Sprintf("values:%d", i), "ZADD", "1", "a", "2", "b")
		}
		w.PassOf(s)
		w.DeleteMarked("order:1:u")
		w.DeleteMarked("values:1")
		w.SetMarked("order:2:u", "select", "new")
		w.DoMarked("values:2", "ZREM", "a")
		plan, err := w.NewEngine(w.Conn, nil).Plan(t.Context(), w.Sink, flush.PlanOptions{})
		if err != nil || plan.Tables[0].Delete != 1 || plan.Tables[1].Update != 1 {
			t.Errorf("%+v, %v", plan, err)
		}
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 4, Upserts: 2, Deletes: 2})
		for table, v := range w.Verify(flush.VerifyOptions{}) {
			if v.Same != 2 || v.Rows != 2 || v.Differ+v.Orphans > 0 {
				t.Errorf("%s: %+v", table, v)
			}
		}
	}, m, c)
}

// TestScanFindsAKeyAgain: a scan has marked a missing key as deleted. Before the delete is flushed, the
// application sets the key again without a mark.
func TestScanFindsAKeyAgain(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Hour, 1
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		e := w.NewEngine(w.Conn, nil)
		scan := func() {
			t.Helper()
			if _, err := e.Scan(t.Context(), "player"); err != nil {
				t.Fatal(err)
			}
		}
		w.Do("HSET", "player:1", "name", "Ann")
		scan()
		w.Pass()
		w.Do("DEL", "player:1")
		scan()
		w.Do("HSET", "player:1", "name", "Amy")
		scan()
		w.Pass()
		w.WantRows(flushtest.SelectPlayers, "1 Amy -")
	}, m)
}

// Since Redis 7.4, single fields of a hash can expire. That is no command, so only a scan
// finds it.
func TestFieldExpires(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	if err := rdb.HPExpire(t.Context(), "none", time.Second, "x").Err(); err != nil {
		t.Skip("fields do not expire on this server: ", err)
	}
	m := flushtest.Players()
	m.Scan = time.Hour
	w := flushtest.NewWorld(t, rdb, m)
	s, e := w.NewSession(), w.NewEngine(w.Conn, nil)
	w.Do("HSET", "player:1", "name", "n", "points", "5")
	scan := func(changed int) {
		t.Helper()
		if got, err := e.Scan(t.Context(), "player"); err != nil || got.Keys != 1 || got.Changed != changed {
			t.Errorf("%+v, %v; want one key, and %d changed", got, err, changed)
		}
		w.PassOf(s)
	}
	scan(1)
	w.Do("HPEXPIRE", "player:1", "1", "FIELDS", "1", "points")
	time.Sleep(20 * time.Millisecond)
	w.PassOf(s)
	w.WantRows("SELECT score FROM player", "5")
	scan(1)
	w.WantRows("SELECT coalesce(score, -1) FROM player", "-1")
	scan(0)
}

// The script joins the values of a hash with a separator, which a value can have too.
func TestValuesWithTheSeparatorOfTheScript(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[0].Type = flush.Bytes
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
	for id, name := range []string{"\xfe", "\x1e\xfe\x1f\xc0", "a\xfe\x1f\xc0\x1e1"} {
		w.SetMarked(fmt.Sprint("player:", id), "name", name, "points", "7")
	}
	w.Pass()
	w.WantRows(flushtest.SelectPlayers, "0 xfe 7;1 x1efe1fc0 7;2 x61fe1fc01e31 7")
}
