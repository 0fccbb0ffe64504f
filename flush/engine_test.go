package flush_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
)

func TestFlush(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann", "points", "10")
		w.SetMarked("player:2", "name", "Bob")
		w.SetMarked("player:3", "name", "Cid", "points", "30", "other", "x")
		w.WantDirtyAndParked(3, 0)
		s := w.NewSession()
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 3, Upserts: 3})
		w.WantRows(flushtest.SelectPlayers, "1 Ann 10;2 Bob -;3 Cid 30")
		w.WantDirtyAndParked(0, 0)

		w.WantStats(w.PassOf(s), flush.Stats{})
		w.SetMarked("player:1", "points", "11")
		w.SetMarked("player:1", "points", "12")
		w.DeleteMarked("player:2")
		w.DeleteMarked("player:99") // never existed
		w.WantDirtyAndParked(3, 0)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 3, Upserts: 1, Deletes: 2})
		w.WantRows(flushtest.SelectPlayers, "1 Ann 12;3 Cid 30")

		// Deleted and created again, before and after a flush.
		w.DeleteMarked("player:3")
		w.SetMarked("player:3", "name", "Cyd")
		w.DeleteMarked("player:1")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.WantRows(flushtest.SelectPlayers, "3 Cyd -")
		w.SetMarked("player:1", "name", "Amy")
		w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 1})
		w.WantRows(flushtest.SelectPlayers, "1 Amy -;3 Cyd -")
		w.WantDirtyAndParked(0, 0)
	})
}

func TestProducerDo(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		for want := int64(10); want <= 30; want += 10 {
			got, err := w.Producer.Do(t.Context(), "player:7", "HINCRBY", "points", "10")
			if err != nil || got != want {
				t.Errorf("HINCRBY: %v, %v; want %d", got, err, want)
			}
		}
		w.Pass()
		w.WantRows(flushtest.SelectPlayers, "7 - 30")

		if got, err := w.Producer.Do(t.Context(), "player:7", "unlink"); err != nil || got != int64(1) {
			t.Errorf("UNLINK: %v, %v", got, err)
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: 1, Deletes: 1})

		// A key is marked even if the command fails. One flush too many does no harm.
		w.SetMarked("player:8", "name", "Hal", "points", "x")
		_, err := w.Producer.Do(t.Context(), "player:8", "HINCRBY", "points", "1")
		var reply *lockkeeper.ReplyError
		if !errors.As(err, &reply) {
			t.Errorf("HINCRBY of a text: %v", err)
		}
		for _, bad := range [][]string{{"", "DEL"}, {"player:1", ""}} {
			if _, err := w.Producer.Do(t.Context(), bad[0], bad[1]); err == nil {
				t.Errorf("Do(%q) was accepted", bad)
			}
		}
		if err := w.Producer.Set(t.Context(), "player:1", "name"); err == nil {
			t.Error("Set with a field and no value was accepted")
		}
	})
}

func TestMissing(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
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
			w.Pass()
			w.SetMarked("player:1", "name", "Amy")
			w.Do("DEL", "player:1") // no mark, as if it had expired
			w.WantStats(w.Pass(), tt.stats)
			w.WantRows(flushtest.SelectPlayers, tt.rows)
			w.WantDirtyAndParked(0, tt.parked)
			if tt.parked > 0 {
				w.WantParked("player:1", "the key is gone")
			}
		}
	})
}

func TestParked(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[0].Required = true
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann", "points", "ten")
		w.SetMarked("player:2", "points", "20")
		w.SetMarked("player:x", "name", "Xi")
		w.SetMarked("team:1", "name", "Reds")
		w.SetMarked("player:3", "name", "Cid")
		if _, err := w.Producer.Do(t.Context(), "player:4", "RPUSH", "x"); err != nil {
			t.Fatal(err)
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: 6, Upserts: 1, Parked: 5})
		w.WantRows(flushtest.SelectPlayers, "3 Cid -")
		w.WantDirtyAndParked(0, 5)
		w.WantParked("player:1", `"column":"score","reason":"field \"points\": \"ten\" is not a 64-bit integer: correct it, or use the type text"`)
		w.WantParked("player:2", `"column":"name","reason":"field \"name\": it is missing, and required`)
		w.WantParked("player:x", `"column":"id"`)
		w.WantParked("team:1", "no mapping fits")
		w.WantParked("player:4", "the key is a list, not a hash")

		// A new value repairs a key, and so does a delete. A key that is still bad stays parked.
		w.SetMarked("player:1", "points", "10")
		w.SetMarked("player:2", "points", "21")
		w.DeleteMarked("player:4")
		w.WantStats(w.Pass(), flush.Stats{Keys: 3, Upserts: 1, Deletes: 1, Parked: 1})
		w.WantRows(flushtest.SelectPlayers, "1 Ann 10;3 Cid -")
		w.WantDirtyAndParked(0, 3)
	}, m)
}

// TestTypes writes one value of each kind, and reads back what the database has.
func TestTypes(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "v:{k}", Table: "v", Create: true, Key: []flush.Column{{Name: "k", Type: flush.Text}},
		Columns: []flush.Column{
			{Name: "t", Type: flush.Text}, {Name: "b", Type: flush.Bytes}, {Name: "i", Type: flush.Int64},
			{Name: "f", Type: flush.Float64}, {Name: "o", Type: flush.Bool}, {Name: "j", Type: flush.JSON},
		},
	}
	good := []struct{ column, value, want string }{
		{"t", "", "text "}, {"t", "Ünï 🙂", "text Ünï 🙂"}, {"t", "123", "text 123"}, {"t", "1e3", "text 1e3"},
		{"b", "", "blob x"}, {"b", "\x00\xff a", "blob x00ff2061"}, {"b", "12", "blob x3132"},
		{"i", "0", "integer 0"}, {"i", "-9223372036854775808", "integer -9223372036854775808"},
		{"i", "9223372036854775807", "integer 9223372036854775807"}, {"i", "9007199254740993", "integer 9007199254740993"},
		{"i", "007", "integer 7"}, {"i", "1.0", "integer 1"}, {"i", "+1", "integer 1"},
		{"f", "0.1", "real 0.1"}, {"f", "5", "real 5"}, {"f", "-1.5e300", "real -1.5e+300"}, {"f", "-0", "real 0"},
		{"o", "1", "integer 1"}, {"o", "TRUE", "integer 1"}, {"o", "No", "integer 0"}, {"o", "f", "integer 0"}, {"o", "on", "integer 1"},
		{"j", `{"a": 12345678901234567890.10}`, `text {"a": 12345678901234567890.10}`}, {"j", "null", "text null"}, {"j", `"x"`, `text "x"`},
	}
	bad := []struct{ column, value, reason string }{
		{"t", "a\x00b", "NUL"}, {"t", "\xff", "not UTF-8"},
		{"i", "", "64-bit integer"}, {"i", "1.5", "64-bit integer"}, {"i", "+-1", "64-bit integer"}, {"i", " 1", "64-bit integer"},
		{"i", "9223372036854775808", "64-bit integer"}, {"i", "1_000", "64-bit integer"}, {"i", "0x10", "64-bit integer"},
		{"f", "1e-400", "too small for a float64"}, {"f", "", "decimal number"}, {"f", "NaN", "decimal number"}, {"f", "-inf", "decimal number"}, {"f", "1e400", "float64"},
		{"f", "0x1p4", "decimal number"}, {"f", "1_0", "decimal number"}, {"f", "1,5", "decimal number"},
		{"o", "", "bool"}, {"o", "2", "bool"}, {"o", "onn", "bool"},
		{"j", "", "JSON"}, {"j", "{", "JSON"}, {"j", "{'a':1}", "JSON"}, {"j", "\"\xff\"", "UTF-8"}, {"j", "1 2", "JSON"},
	}
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.Config.MaxParked = 1
		for i, g := range good {
			w.SetMarked(fmt.Sprintf("v:good-%d", i), g.column, g.value)
		}
		for i, b := range bad {
			w.SetMarked(fmt.Sprintf("v:bad-%d", i), b.column, b.value)
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: len(good) + len(bad), Upserts: len(good), Parked: len(bad)})
		for i, g := range good {
			query := fmt.Sprintf("SELECT typeof(%[1]s), %[1]s FROM v WHERE k = 'good-%[2]d'", g.column, i)
			w.WantRows(query, g.want)
		}
		for i, b := range bad {
			w.WantParked(fmt.Sprintf("v:bad-%d", i), b.reason)
			w.WantParked(fmt.Sprintf("v:bad-%d", i), `"column":"`+b.column+`"`)
		}
	}, m)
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
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:7", "name", "Gus")
		w.SetMarked("player:7:stats:2026-01-02", "kills", "3")
		w.SetMarked("player:8:stats:2026-01-02", "kills", "4")
		w.SetMarked("path:a:b!c!", "n", "1")
		w.SetMarked("path:!", "n", "1")     // an empty part does not match
		w.SetMarked("player:7:x", "n", "1") // a part without a star matches no colon
		w.WantStats(w.Pass(), flush.Stats{Keys: 6, Upserts: 4, Parked: 2})
		w.WantRows(flushtest.SelectPlayers, "7 Gus -")
		w.WantRows("SELECT date, player_id, kills FROM stats ORDER BY player_id", "2026-01-02 7 3;2026-01-02 8 4")
		w.WantRows("SELECT p, n FROM path", "a:b!c 1")
		w.DeleteMarked("player:7:stats:2026-01-02")
		w.DeleteMarked("player:7")
		w.WantStats(w.Pass(), flush.Stats{Keys: 2, Deletes: 2})
		w.WantRows(flushtest.SelectPlayers, "")
		w.WantRows("SELECT date, player_id, kills FROM stats", "2026-01-02 8 4")
	}, flushtest.Players(), stats, paths)
}

// TestManyKeys has numbers as keys that are easily confused.
func TestManyKeys(t *testing.T) {
	t.Parallel()
	ids := []string{
		"0", "1", "-1", "-2", "65", "97", "1114111", "1114112", "1114113", "55296", "55297", "65533",
		"9223372036854775806", "9223372036854775807", "-9223372036854775808", "-9223372036854775807",
	}
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		for _, id := range ids {
			w.SetMarked("player:"+id, "name", "n"+id)
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: len(ids), Upserts: len(ids)})
		w.WantRows("SELECT count(*), count(DISTINCT id), count(CASE WHEN name = concat('n', id) THEN 1 END) FROM player", fmt.Sprintf("%[1]d %[1]d %[1]d", len(ids)))
		w.WantDirtyAndParked(0, 0)
	})
}

// TestTwoKeysOfOneRow: a row belongs to one key, with one spelling. Otherwise deleting one key
// would delete the row of another key that still exists.
func TestTwoKeysOfOneRow(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:7", "name", "seven")
		for _, key := range []string{"player:07", "player:007", "player:-0", "player:+7"} {
			w.SetMarked(key, "name", "other")
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: 5, Upserts: 1, Parked: 4})
		w.DeleteMarked("player:07")
		w.WantStats(w.Pass(), flush.Stats{Keys: 1, Parked: 1})
		w.WantRows(flushtest.SelectPlayers, "7 seven -")
	})
}

func TestKeyTypes(t *testing.T) {
	t.Parallel()
	for _, kind := range []flush.Type{flush.Float64, flush.Bool, flush.JSON} {
		m := flush.Mapping{
			Keys: "f:{f}", Table: "f",
			Key:     []flush.Column{{Name: "f", Type: kind}},
			Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
		}
		if err := m.Check(); err == nil || !strings.Contains(err.Error(), "a key is text, bytes, int64") {
			t.Errorf("%s as a key: got %v", kind, err)
		}
	}
}

func TestReservedNames(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]flush.Mapping{
		"table":  {Keys: "f:{f}", Table: "Lockkeeper_Fence"},
		"sqlite": {Keys: "f:{f}", Table: "sqlite_x"},
		"column": {Keys: "f:{f}", Table: "f", Columns: []flush.Column{{Name: "LOCKKEEPER_version", Type: flush.Text}}},
	} {
		if err := m.Check(); err == nil || !strings.Contains(err.Error(), "reserved") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestPages(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		const n = 123
		for i := range n {
			w.SetMarked(fmt.Sprintf("player:%d", i), "name", fmt.Sprintf("p%d", i), "points", fmt.Sprint(i))
		}
		batches, transactions, told := 0, 0, flush.Stats{}
		e := w.NewEngine(w.Conn, func(cfg *flush.Config) {
			cfg.Batch = 10
			cfg.Trace.Wrote = func(flush.Stats) { batches++ }
			cfg.Trace.Transaction = func(tr flush.TransactionTrace) {
				transactions++
				if tr.Err == nil && tr.Took > 0 {
					told.Add(tr.Tables["player"])
				}
			}
		})
		w.DeleteMarked("player:0")
		w.WantStats(w.PassOf(w.Begin(e)), flush.Stats{Keys: n, Upserts: n - 1, Deletes: 1})
		w.WantStats(told, flush.Stats{Upserts: n - 1, Deletes: 1})
		if transactions != batches {
			t.Errorf("%d transactions for %d batches", transactions, batches)
		}
		if batches < 13 || batches > 26 { // a batch that is read while another is acknowledged can have fewer keys
			t.Errorf("%d batches", batches)
		}
		w.WantRows("SELECT count(*), sum(score), count(CASE WHEN name = concat('p', score) AND id = score THEN 1 END) FROM player", fmt.Sprintf("%d %d %d", n-1, n*(n-1)/2, n-1))
		w.WantDirtyAndParked(0, 0)
	})
}

// TestLargestBatch sends the longest requests that are possible.
func TestLargestBatch(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		const n = 5000
		ctx := t.Context()
		w.DoInTransaction(func(p redis.Pipeliner) {
			for i := range n {
				key := fmt.Sprintf("player:%d", i)
				p.HSet(ctx, key, "name", "x")
				p.ZAdd(ctx, w.Keys().Dirty, redis.Z{Score: 1, Member: key}) // marked by hand, without a version
			}
		})
		e := w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.Batch = n })
		w.WantStats(w.PassOf(w.Begin(e)), flush.Stats{Keys: n, Upserts: n})
		w.WantRows("SELECT count(*) FROM player", fmt.Sprint(n))
		w.WantDirtyAndParked(0, 0)
	})
}

func TestHotKeyStarvesNobody(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		const others = 20
		w.SetMarked("player:0", "points", "0")
		for i := range others {
			w.SetMarked(fmt.Sprintf("player:%d", i+1), "points", "1")
		}
		steps := 0
		ctx, stop := context.WithCancel(t.Context())
		e := w.NewEngine(w.Conn, func(cfg *flush.Config) {
			cfg.Batch = 1
			cfg.Trace.Read = func(int) {
				steps++
				w.SetMarked("player:0", "points", fmt.Sprint(steps)) // before every write
			}
			cfg.Trace.Wrote = func(flush.Stats) {
				if storetest.One[int](t, w.DB, "SELECT count(*) FROM player WHERE id > 0") == others || steps > 10*others {
					stop()
				}
			}
		})
		_, _ = w.Begin(e).Pass(ctx)
		if steps > others+2 {
			t.Errorf("%d steps for %d keys and one that changes all the time", steps, others)
		}
		w.WantRows("SELECT count(*) FROM player", fmt.Sprint(others+1))
		w.WantDirtyAndParked(2, 0) // the hot key, and the key that was written when the pass was stopped
		w.Pass()
		w.WantDirtyAndParked(0, 0)
		w.WantRows("SELECT score FROM player WHERE id = 0", fmt.Sprint(steps))
	})
}

func TestMarkScriptByHand(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		eval := func(args ...any) any {
			keys := w.Keys().Mark("player:5")
			head := []any{"EVAL", flush.MarkScript(), "4", keys[0], keys[1], keys[2], keys[3]}
			return w.Do(append(head, args...)...)
		}
		if got := eval("U", "HSET", "name", "Eve", "points", "50"); got != int64(2) {
			t.Errorf("HSET: %v", got)
		}
		w.Pass()
		w.WantRows(flushtest.SelectPlayers, "5 Eve 50")
		if got := eval("U", "HINCRBY", "points", "1"); got != int64(51) {
			t.Errorf("HINCRBY: %v", got)
		}
		w.Pass()
		w.WantRows(flushtest.SelectPlayers, "5 Eve 51")
		if got := eval("D", "DEL"); got != int64(1) {
			t.Errorf("DEL: %v", got)
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: 1, Deletes: 1})
		w.WantRows(flushtest.SelectPlayers, "")
		if want := "lockkeeper:flush:{players}:"; !strings.HasPrefix(w.Keys().Mark("player:5")[1], want) {
			t.Errorf("keys %q do not begin with %q", w.Keys(), want)
		}
	})
}

func TestNoPrefix(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	p, err := flush.NewProducer(w.Conn, lockkeeper.NoPrefix, flushtest.JobName)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Set(t.Context(), "player:1", "name", "Ann"); err != nil {
		t.Fatal(err)
	}
	for _, key := range w.Do("KEYS", "*").([]any) {
		if key != "player:1" && !strings.HasPrefix(key.(string), "flush:{players}:") {
			t.Errorf("the producer made the key %q", key)
		}
	}
	e := w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.Prefix = lockkeeper.NoPrefix })
	w.WantStats(w.PassOf(w.Begin(e)), flush.Stats{Keys: 1, Upserts: 1})
}

func TestStatus(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		e := w.NewEngine(w.Conn, nil)
		if s, err := e.Status(t.Context()); err != nil || s.Dirty != 0 || s.Oldest != 0 || s.Epoch != 0 || s.Members != nil || s.Pauses != nil {
			t.Errorf("before anything: %+v, %v", s, err)
		}
		began := time.Now().Truncate(time.Second)
		w.SetMarked("player:1", "name", "Ann")
		<-storetest.After(60)
		w.SetMarked("player:1", "name", "Amy")
		s, err := e.Status(t.Context())
		if err != nil || s.Dirty != 1 || s.Oldest < 50e6 || s.Oldest > time.Since(began) || s.Epoch != 0 {
			t.Errorf("with an old change: %+v, %v", s, err)
		}
		w.NewSession()
		w.NewSession()
		if s, err := e.Status(t.Context()); err != nil || s.Epoch != 2 {
			t.Errorf("after two terms: %+v, %v", s, err)
		}
	})
}
