package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// sources has a mapping of every source, and one whose key has two parts.
func sources() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	return []flush.Mapping{
		players(),
		{Keys: "player:{id}:stats:{day}", Table: "stats", Create: true,
			Key:     []flush.Column{{Name: "day", Type: flush.Date}, {Name: "player_id", Field: "id", Type: flush.Int64}},
			Columns: []flush.Column{{Name: "kills", Type: flush.Int64}}},
		{Keys: "greeting:{lang}", Table: "greeting", Create: true, Source: flush.Strings,
			Key: []flush.Column{{Name: "lang", Type: flush.Text}}, Columns: []flush.Column{{Name: "words", Type: flush.Text}}},
		{Keys: "visits:{id}", Table: "visits", Create: true, Source: flush.Strings,
			Key: id, Columns: []flush.Column{{Name: "n", Type: flush.Uint64}, {Name: "shown", Field: "value", Type: flush.Text}}},
		{Keys: "document:{id}", Table: "document", Create: true, Source: flush.Documents, Key: id,
			Columns: []flush.Column{
				{Name: "city", Field: "address.city", Type: flush.Text},
				{Name: "balance", Type: flush.Decimal(30, 2)},
				{Name: "address", Type: flush.JSON},
				{Name: "all_of_it", Field: ".", Type: flush.JSON},
			}},
		{Keys: "tags:{id}", Table: "tag", Create: true, Source: flush.Sets, Limit: 20, Key: id,
			Columns: []flush.Column{{Name: "tag", Field: "member", Type: flush.Text}}},
		{Keys: "queue:{id}", Table: "queue", Create: true, Source: flush.Lists, Limit: 20, Key: id,
			Columns: []flush.Column{{Name: "position", Type: flush.Int64}, {Name: "item", Field: "value", Type: flush.Text}}},
		{Keys: "board:{id}", Table: "board", Create: true, Source: flush.SortedSets, Limit: 20, Key: id,
			Columns: []flush.Column{{Name: "score", Type: flush.Float64}, {Name: "who", Field: "member", Type: flush.Int64}}},
		{Keys: "events:{id}", Table: "event", Create: true, Source: flush.Streams, Key: id,
			Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "what", Type: flush.Text}, {Name: "n", Type: flush.Int64}}},
	}
}

// change writes through the producer, which marks the key.
func (w *world) change(key, command string, args ...string) {
	w.t.Helper()
	if _, err := w.Do(w.t.Context(), key, command, args...); err != nil {
		w.t.Fatal(err)
	}
}

// tables compares several tables; see rows.
func (w *world) tables(want map[string]string) {
	w.t.Helper()
	for query, rows := range want {
		w.rows("SELECT "+query, rows)
	}
}

// TestSources flushes every source into every database, also into servers with other settings and
// connections.
func TestSources(t *testing.T) {
	t.Parallel()
	eachWorld(t, bringSources, sources()...)
	onPlaces(t, append([]string{"MySQL"}, storetest.Variants...), bringSources, sources()...)
}

func bringSources(t *testing.T, w *world) {
	s := w.session()
	w.change("player:1", "HSET", "name", "Ann", "points", "10")
	w.change("player:7:stats:2026-01-02", "HSET", "kills", "3")
	w.change("player:7:stats:2026-01-03", "HSET", "kills", "4")
	w.change("player:8:stats:2026-01-02", "HSET", "kills", "5")
	w.change("greeting:en", "SET", "hello")
	w.change("visits:1", "SET", "18446744073709551615")
	w.change("document:1", "SET", `{"address": {"city": "Ulm", "zip": "0123"}, "balance": 12345678901234567890.10}`)
	w.change("document:2", "SET", `{"address": "none", "balance": null}`)
	w.change("tags:1", "SADD", "b", "a", "B")
	w.change("tags:2", "SADD", "a")
	w.change("queue:1", "RPUSH", "x", "y", "x")
	w.change("board:1", "ZADD", "1.5", "7", "-inf", "9")
	w.change("board:2", "ZADD", "0.1", "8", "1e300", "9")
	w.change("events:1", "XADD", "5-1", "what", "came", "n", "1")
	w.change("events:1", "XADD", "5-2", "what", "went")
	w.want(w.passOf(s), flush.Stats{Keys: 14, Upserts: 1 + 3 + 1 + 1 + 2 + 4 + 3 + 2 + 2, Parked: 1})
	w.parked("board:1", "member 9: ")
	w.tables(map[string]string{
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
	w.status(0, 1)

	// All rows of a changed key are replaced, and none of another key.
	w.change("tags:1", "SREM", "a")
	w.change("tags:1", "SADD", "c")
	w.change("queue:1", "LPOP")
	w.change("board:1", "ZADD", "2.5", "9")
	w.change("board:2", "ZREM", "9")
	w.change("events:1", "XADD", "6-0", "what", "came", "n", "2")
	w.change("events:1", "XDEL", "5-1") // the row of a deleted entry stays
	w.want(w.passOf(s), flush.Stats{Keys: 5, Upserts: 3 + 2 + 2 + 1 + 1})
	w.tables(map[string]string{
		"id, tag FROM tag ORDER BY id, tag":                   "1 B;1 b;1 c;2 a",
		"id, position, item FROM queue ORDER BY id, position": "1 0 y;1 1 x",
		"id, who, score FROM board ORDER BY id, who":          "1 7 1.5;1 9 2.5;2 8 0.1",
		"id, entry, what, n FROM event ORDER BY id, entry":    "1 5-1 came 1;1 5-2 went -;1 6-0 came 2",
	})
	w.status(0, 0)

	// With one element too many, the key is parked, and its rows stay.
	for i := range 20 {
		w.do("SADD", "tags:1", fmt.Sprint(i))
		w.do("RPUSH", "queue:1", "x")
		w.do("ZADD", "board:1", "1", fmt.Sprint(i))
	}
	w.change("tags:1", "SADD", "d")
	w.change("queue:1", "RPUSH", "z")
	w.change("board:1", "ZADD", "3", "100")
	w.want(w.passOf(s), flush.Stats{Keys: 3, Parked: 3})
	w.parked("tags:1", "it has 24 elements, and the limit is 20")
	w.parked("queue:1", "it has 23 elements, and the limit is 20")
	w.parked("board:1", "it has 21 elements, and the limit is 20")
	w.rows("SELECT count(*) FROM tag", "4")

	// A delete removes all rows of a key. Those of a stream stay.
	for _, key := range []string{"player:1", "player:7:stats:2026-01-02", "greeting:en", "visits:1", "document:1", "tags:1", "queue:1", "board:1", "events:1"} {
		w.remove(key)
	}
	w.want(w.passOf(s), flush.Stats{Keys: 9, Deletes: 8})
	w.tables(map[string]string{
		"id FROM player": "", "day, player_id FROM stats ORDER BY player_id": "2026-01-03 7;2026-01-02 8", "lang FROM greeting": "", "id FROM visits": "", "id FROM document": "2",
		"id, tag FROM tag": "2 a", "id FROM queue": "", "id, who FROM board": "2 8", "count(*) FROM event": "3",
	})
	w.status(0, 0)

	// A stream that is created again is read from its first entry on.
	w.change("events:1", "XADD", "4-0", "what", "again")
	w.want(w.passOf(s), flush.Stats{Keys: 1, Upserts: 1})
	w.rows("SELECT entry FROM event ORDER BY entry", "4-0;5-1;5-2;6-0")
}

// TestReplacedTogether: a reader sees all elements of a key from one write, and never a mix of
// two.
func TestReplacedTogether(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		const size, turns = 12, 30
		w.fill("tags:1", 0, size)
		s := w.session()
		w.passOf(s)
		for turn := range turns {
			w.fill("tags:1", turn+1, size)
			passed := make(chan error, 1)
			go func() {
				_, err := s.Pass(t.Context())
				passed <- err
			}()
			for isLast := false; !isLast && !t.Failed(); {
				isLast = len(passed) > 0
				w.rows("SELECT count(*), count(DISTINCT substr(tag, 1, 3)) FROM tag", fmt.Sprint(size, " 1"))
			}
			if err := <-passed; err != nil {
				t.Fatal(err)
			}
		}
	}, sources()[5])
}

// fill replaces a set in one step, by elements that contain the number of this turn.
func (w *world) fill(key string, turn, size int) {
	w.t.Helper()
	w.pipeline(func(p redis.Pipeliner) {
		p.Del(w.t.Context(), key)
		for i := range size {
			p.SAdd(w.t.Context(), key, fmt.Sprintf("%03d-%d", turn, i))
		}
		p.SAdd(w.t.Context(), w.keys().Changed, key)
	})
}

// TestEmptied: a key that loses its last element through a marked write is deleted. An expired
// key is not.
func TestEmptied(t *testing.T) {
	t.Parallel()
	eachRedis(t, func(t *testing.T, w *world) {
		s := w.session()
		w.change("tags:1", "SADD", "a")
		w.change("queue:1", "RPUSH", "a")
		w.change("board:1", "ZADD", "1", "1")
		w.change("tags:2", "SADD", "a")
		w.passOf(s)
		w.change("tags:1", "SREM", "a")
		w.change("queue:1", "LPOP")
		w.change("board:1", "ZREM", "1")
		w.change("tags:2", "SADD", "b")
		w.do("DEL", "tags:2") // no mark, as if it had expired
		w.want(w.passOf(s), flush.Stats{Keys: 4, Deletes: 3, Missing: 1})
		w.tables(map[string]string{"id, tag FROM tag": "2 a", "id FROM queue": "", "id FROM board": ""})
	}, sources()...)
}

// TestStreamOnce: an entry is one row, however often it is read, in batches that are smaller than the
// stream.
func TestStreamOnce(t *testing.T) {
	t.Parallel()
	broken := errors.New("connection reset by test")
	eachWorld(t, func(t *testing.T, w *world) {
		const n = 1100
		const all = "SELECT count(*), count(DISTINCT entry), min(n), max(n), sum(n) FROM event"
		add := func(from, to int) {
			w.pipeline(func(p redis.Pipeliner) {
				for i := from; i < to; i++ {
					p.Do(t.Context(), "XADD", "events:1", fmt.Sprintf("%d-%d", i/10+1, i%10+1), "what", "e", "n", i)
				}
				p.SAdd(t.Context(), w.keys().Changed, "events:1")
			})
		}
		want := func(n int) { w.rows(all, fmt.Sprintf("%[1]d %[1]d 0 %d %d", n, n-1, n*(n-1)/2)) }
		add(0, n)
		tap := w.tap()
		s := w.begin(w.engine(tap, nil))
		w.passOf(s)
		want(n)
		w.status(0, 0)

		// The batch is committed, but the reply of the acknowledgement is lost. Then the cursor is lost too.
		add(n, n+30)
		tap.before = func(now step, _ []string) error {
			if now == ack {
				return broken
			}
			return nil
		}
		if _, err := s.Pass(t.Context()); !errors.Is(err, broken) {
			t.Errorf("got %v", err)
		}
		want(n + 30)
		tap.before = nil
		w.passOf(s)
		want(n + 30)
		w.do("DEL", w.keys().Cursors)
		add(n+30, n+31)
		w.passOf(w.session()) // it reads the whole stream again
		want(n + 31)
		w.status(0, 0)
	}, sources()[8])
}

// TestOwnTransaction: an application with its own transaction adds the key to a set
// there.
func TestOwnTransaction(t *testing.T) {
	t.Parallel()
	eachRedis(t, func(t *testing.T, w *world) {
		s := w.session()
		k, ctx := w.keys(), t.Context()
		w.pipeline(func(p redis.Pipeliner) {
			p.HSet(ctx, "player:1", "name", "Ann")
			p.HSet(ctx, "player:2", "name", "Bob")
			p.RPush(ctx, "queue:1", "x")
			p.SAdd(ctx, k.Changed, "player:1", "player:2", "queue:1")
		})
		if n := w.do("SCARD", k.Changed); n != int64(3) {
			t.Fatalf("%v keys wait", n)
		}
		if st, err := w.engine(w.conn, nil).Status(ctx); err != nil || st.Dirty != 3 {
			t.Errorf("%+v, %v", st, err)
		}
		w.want(w.passOf(s), flush.Stats{Keys: 3, Upserts: 3})
		w.status(0, 0)
		w.pipeline(func(p redis.Pipeliner) {
			p.Del(ctx, "player:1", "queue:1")
			p.SAdd(ctx, k.Deleted, "player:1", "queue:1")
			p.HSet(ctx, "player:2", "points", "2")
			p.SAdd(ctx, k.Deleted, "player:2") // in deleted, but it exists
			p.SAdd(ctx, k.Changed, "player:3") // in changed, but it does not exist
		})
		w.want(w.passOf(s), flush.Stats{Keys: 4, Upserts: 1, Deletes: 2, Missing: 1})
		w.rows(allPlayers, "2 Bob 2")
		w.rows("SELECT id FROM queue", "")
		// A key in both sets, in either order: what counts is whether it exists.
		w.pipeline(func(p redis.Pipeliner) {
			p.Del(ctx, "player:2")
			p.SAdd(ctx, k.Deleted, "player:2", "player:4")
			p.SAdd(ctx, k.Changed, "player:2", "player:4")
			p.HSet(ctx, "player:4", "name", "Dan")
		})
		w.want(w.passOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.rows(allPlayers, "4 Dan -")
		w.status(0, 0)

		// More keys than one request can take in are all flushed in one pass.
		w.pipeline(func(p redis.Pipeliner) {
			for i := range 1100 {
				key := fmt.Sprintf("player:%d", 100+i)
				p.HSet(ctx, key, "points", i)
				p.SAdd(ctx, k.Changed, key)
			}
		})
		w.want(w.passOf(s), flush.Stats{Keys: 1100, Upserts: 1100})
		w.rows("SELECT count(*), sum(score) FROM player WHERE id >= 100", fmt.Sprintf("1100 %d", 1100*1099/2))
	}, sources()...)
}

// TestScan: an application that marks no change.
func TestScan(t *testing.T) {
	t.Parallel()
	ms := sources()
	for i := range ms {
		ms[i].Scan, ms[i].ScanDeletes = time.Hour, 0.5
	}
	ms[1].ScanDeletes = 0
	eachRedis(t, func(t *testing.T, w *world) {
		s := w.session()
		e := w.engine(w.conn, nil)
		scan := func(table string, want flush.ScanResult) {
			t.Helper()
			got, err := e.Scan(t.Context(), table)
			got.At, got.Took, want.Table = time.Time{}, 0, table
			if err != nil || got != want {
				t.Errorf("scan of %s: %+v, %v; want %+v", table, got, err, want)
			}
		}
		for i := range 10 {
			w.do("HSET", fmt.Sprintf("player:%d", i), "name", "n", "points", i)
			w.do("HSET", fmt.Sprintf("player:%d:stats:2026-01-02", i), "kills", i)
			w.do("RPUSH", "queue:1", i)
		}
		w.do("SET", "greeting:en", "hello")
		w.do("SADD", "tags:1", "a")
		w.do("ZADD", "board:1", "1", "1")
		w.do("XADD", "events:1", "1-1", "what", "x")
		w.do("SET", "document:1", "{}")
		w.do("SET", "player:x:y", "not of the mapping")
		scan("player", flush.ScanResult{Keys: 10, Changed: 10})
		scan("stats", flush.ScanResult{Keys: 10, Changed: 10})
		for _, table := range []string{"queue", "greeting", "tag", "board", "event", "document"} {
			scan(table, flush.ScanResult{Keys: 1, Changed: 1})
		}
		scan("visits", flush.ScanResult{})
		w.want(w.passOf(s), flush.Stats{Keys: 26, Upserts: 35})
		w.rows("SELECT count(*), sum(score) FROM player", "10 45")
		w.status(0, 0)

		// Only keys that differ are marked. Fields without a column do not count.
		w.do("HSET", "player:3", "points", "33")
		w.do("HSET", "player:4", "other", "x")
		w.do("LSET", "queue:1", 0, "new")
		w.do("ZADD", "board:1", "2", "1")
		w.do("XADD", "events:1", "1-2", "what", "x")
		scan("player", flush.ScanResult{Keys: 10, Changed: 1})
		for _, table := range []string{"queue", "board", "event"} {
			scan(table, flush.ScanResult{Keys: 1, Changed: 1})
		}
		scan("tag", flush.ScanResult{Keys: 1})
		w.want(w.passOf(s), flush.Stats{Keys: 4, Upserts: 13})
		w.tables(map[string]string{"score FROM player WHERE id = 3": "33", "item FROM queue WHERE position = 0": "new",
			"score FROM board": "2", "count(*) FROM event": "2"})

		// The rows of missing keys are deleted if the mapping allows it, and up to its share.
		w.do("DEL", "player:1", "player:2", "player:1:stats:2026-01-02")
		scan("player", flush.ScanResult{Keys: 8, Gone: 2, Deleted: 2})
		scan("stats", flush.ScanResult{Keys: 9, Gone: 1})
		w.want(w.passOf(s), flush.Stats{Keys: 2, Deletes: 2})
		w.tables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10"})

		// An emptied Redis deletes no row.
		for i := range 10 {
			w.do("DEL", fmt.Sprintf("player:%d", i))
		}
		scan("player", flush.ScanResult{Gone: 8, Refused: true})
		w.want(w.passOf(s), flush.Stats{})
		w.rows("SELECT count(*) FROM player", "8")
		w.do("FLUSHALL")
		w.acceptEmpty()
		for _, m := range w.cfg.Mappings {
			scan(m.Table, flush.ScanResult{})
		}
		w.want(w.pass(), flush.Stats{})
		w.tables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10", "count(*) FROM queue": "10"})
	}, ms...)
}

// TestRunScans: the active process scans by itself, and reports the result.
func TestRunScans(t *testing.T) {
	t.Parallel()
	m := players()
	m.Scan, m.ScanDeletes = time.Second, 0.5
	w := newWorld(t, realRedis(t), m)
	for i := range 4 {
		w.do("HSET", fmt.Sprintf("player:%d", i), "points", "1")
	}
	w.runWorker("a", w.sink, nil)
	w.eventually(sumOfScores, "4 4")
	w.do("HSET", "player:0", "points", "2")
	w.do("DEL", "player:1")
	w.eventually(sumOfScores, "3 4")
	w.awaitStatus("the member says so", func(st flush.Status) bool {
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
	eachWorld(t, func(t *testing.T, w *world) {
		if err := w.sink.CheckTables(t.Context()); err != nil {
			t.Error(err)
		}
		s := w.session()
		for i := range 3 {
			w.set(fmt.Sprintf("order:%d:u", i), "select", "s", "GROUP", "1", long, "yes")
			w.change(fmt.Sprintf("values:%d", i), "ZADD", "1", "a", "2", "b")
		}
		w.passOf(s)
		w.remove("order:1:u")
		w.remove("values:1")
		w.set("order:2:u", "select", "new")
		w.change("values:2", "ZREM", "a")
		plan, err := w.engine(w.conn, nil).Plan(t.Context(), w.sink, flush.PlanOptions{})
		if err != nil || plan.Tables[0].Delete != 1 || plan.Tables[1].Update != 1 {
			t.Errorf("%+v, %v", plan, err)
		}
		w.want(w.passOf(s), flush.Stats{Keys: 4, Upserts: 2, Deletes: 2})
		for table, v := range w.verify(flush.VerifyOptions{}) {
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
	m := players()
	m.Scan, m.ScanDeletes = time.Hour, 1
	eachRedis(t, func(t *testing.T, w *world) {
		e := w.engine(w.conn, nil)
		scan := func() {
			t.Helper()
			if _, err := e.Scan(t.Context(), "player"); err != nil {
				t.Fatal(err)
			}
		}
		w.do("HSET", "player:1", "name", "Ann")
		scan()
		w.pass()
		w.do("DEL", "player:1")
		scan()
		w.do("HSET", "player:1", "name", "Amy")
		scan()
		w.pass()
		w.rows(allPlayers, "1 Amy -")
	}, m)
}

// Since Redis 7.4, single fields of a hash can expire. That is no command, so only a scan
// finds it.
func TestFieldExpires(t *testing.T) {
	t.Parallel()
	rdb := realRedis(t)
	if err := rdb.HPExpire(t.Context(), "none", time.Second, "x").Err(); err != nil {
		t.Skip("fields do not expire on this server: ", err)
	}
	m := players()
	m.Scan = time.Hour
	w := newWorld(t, rdb, m)
	s, e := w.session(), w.engine(w.conn, nil)
	w.do("HSET", "player:1", "name", "n", "points", "5")
	scan := func(changed int) {
		t.Helper()
		if got, err := e.Scan(t.Context(), "player"); err != nil || got.Keys != 1 || got.Changed != changed {
			t.Errorf("%+v, %v; want one key, and %d changed", got, err, changed)
		}
		w.passOf(s)
	}
	scan(1)
	w.do("HPEXPIRE", "player:1", "1", "FIELDS", "1", "points")
	time.Sleep(20 * time.Millisecond)
	w.passOf(s)
	w.rows("SELECT score FROM player", "5")
	scan(1)
	w.rows("SELECT coalesce(score, -1) FROM player", "-1")
	scan(0)
}

// The script joins the values of a hash with a separator, which a value can have too.
func TestValuesWithTheSeparatorOfTheScript(t *testing.T) {
	t.Parallel()
	m := players()
	m.Columns[0].Type = flush.Bytes
	w := newWorld(t, realRedis(t), m)
	for id, name := range []string{"\xfe", "\x1e\xfe\x1f\xc0", "a\xfe\x1f\xc0\x1e1"} {
		w.set(fmt.Sprint("player:", id), "name", name, "points", "7")
	}
	w.pass()
	w.rows(allPlayers, "0 xfe 7;1 x1efe1fc0 7;2 x61fe1fc01e31 7")
}
