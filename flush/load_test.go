package flush_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestLoadOfEverySourceAndType(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	seven := "7"
	typed := flush.Mapping{Keys: "typed:{id}", Table: "typed", Create: true, Key: []flush.Column{{Name: "id", Type: flush.Bytes}},
		Columns: []flush.Column{{Name: "unset", Type: flush.Int64, Default: &seven, Nulls: []string{"nil"}}}}
	fields := []string{"unset", "nil"}
	for typ, text := range map[flush.Type]string{
		flush.Text: "", flush.Bytes: "\xff\x00", flush.Int64: "-5", flush.Float64: "12000000", flush.Bool: "1", flush.Decimal(8, 2): "19.90",
		flush.Timestamp: "2026-01-02T03:04:05.678Z", "timestamp(s)": "-1.25", "timestamp(ms)": "1700000000000", "timestamp(ns)": "1700000000123456000",
		flush.Date: "2000-02-29", flush.UUID: "f81d4fae-7dec-11d0-a765-00a0c91e6bf6", flush.JSON: `{"ü": [1]}`,
	} {
		name := fmt.Sprint("c", len(fields))
		typed.Columns, fields = append(typed.Columns, flush.Column{Name: name, Type: typ}), append(fields, name, text)
	}
	mappings := append(flushtest.AllSources(), typed)
	for i := range mappings {
		mappings[i].Scan = time.Hour
	}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("typed:\xfe", fields...)
		for i := range 100 { // several pages
			w.SetMarked(fmt.Sprintf("player:%d:stats:2026-01-0%d", i/3, 1+i%3), "kills", fmt.Sprint(i))
		}
		w.SetMarked("player:1", "name", "Ann")
		w.DoMarked("greeting:de", "SET", "grüß dich")
		w.DoMarked("visits:1", "SET", "18446744073709551615")
		w.DoMarked("document:1", "SET", `{"address": {"city": "Ulm"}, "more": 1.50}`)
		w.DoMarked("tags:1", "SADD", "b", "a", "B")
		w.DoMarked("queue:1", "RPUSH", strings.Fields("z y x z a b c d e f g h")...)
		w.DoMarked("board:1", "ZADD", "0.1", "9", "0.1", "10", "1e300", "7", "-3", "8")
		w.DoMarked("events:1", "XADD", "5-1", "what", "came")
		w.Pass()
		reads := [][]any{
			{"HGETALL", "typed:\xfe"}, {"HGETALL", "player:1"}, {"HGETALL", "player:33:stats:2026-01-01"}, {"MGET", "greeting:de", "visits:1", "document:1"},
			{"SORT", "tags:1", "ALPHA"}, {"LRANGE", "queue:1", 0, -1}, {"ZRANGE", "board:1", 0, -1, "WITHSCORES"}, {"TTL", "player:1"},
		}
		replies := make([]string, len(reads))
		for i := range reads {
			replies[i] = fmt.Sprint(w.Do(reads[i]...))
		}
		w.Do("FLUSHALL")
		dry := w.Load(flush.LoadOptions{DryRun: true})
		w.WantReply("0", "DBSIZE")
		if done := w.Load(flush.LoadOptions{}); !done.HoldEnded || !reflect.DeepEqual(done, dry) {
			t.Fatalf("the load did %+v, and the dry run said %+v", done, dry)
		}
		for i := range reads {
			w.WantReply(replies[i], reads[i]...)
		}
		w.WantStats(w.ScanAndPass(w.NewSession()), flush.Stats{})
		w.LoadAndFlushAgain()
	}, mappings...)
}

func TestLoadOfKeysThatDiffer(t *testing.T) {
	t.Parallel()
	const before = "1 Ann 1000;2 Bob 2;3 Cid 3;4 Dan 4;5 - -;6 - -"
	for prefer, want := range map[flush.Prefer]string{flush.PreferDatabase: before + ";9 New -", flush.PreferRedis: "1 - 1;3 Cid 3;4 Dan 4;5 Eve -;6 - -;9 New -"} {
		t.Run(string(prefer), func(t *testing.T) {
			m := flushtest.Players()
			m.Missing = flush.Delete
			w, _ := flushtest.NewWorldWithAnn(t, m)
			storetest.Exec(t, w.DB, "INSERT INTO player VALUES (2, 'Bob', 2, 0), (3, 'Cid', 3, 0), (4, 'Dan', 4, 0), (5, NULL, NULL, 0), (6, NULL, NULL, 0)")
			flushtest.EmptyRedisAndWrite(w)
			w.SetMarked("player:1", "session", "abc")
			w.DeleteMarked("player:2")
			w.SetMarked("player:3", "name", "Cid", "points", "3.0")
			w.SetMarked("player:5", "name", "Eve")
			w.SetMarked("player:9", "name", "New")
			found := w.WantLoad(flush.LoadOptions{Expire: time.Hour}, false, flush.Loaded{Rows: 6, Created: 1, Same: 1, Differ: 3, Skipped: 1})
			if found[0].Key != "player:1" || found[0].Database != `"Ann"` || found[1].Redis != "deleted" {
				t.Errorf("the differences are %+v", found)
			}
			if ttl := w.Do("TTL", "player:4").(int64); ttl <= 0 || ttl > 3600 {
				t.Errorf("the loaded key has a TTL of %d s", ttl)
			}
			w.WantReply("1", "HGET", "player:1", "points")
			w.WantHalt(w.NewSession())

			if result := w.Load(flush.LoadOptions{Prefer: prefer}); !result.HoldEnded {
				t.Fatalf("the job still holds: %+v", result)
			}
			w.WantRows(flushtest.SelectPlayers, before)
			w.Pass()
			w.WantRows(flushtest.SelectPlayers, want)
			w.WantReply("abc", "HGET", "player:1", "session")
			w.WantReply(flushtest.QueryText(t, w.DB, "SELECT score FROM player WHERE id = 1"), "HGET", "player:1", "points")
		})
	}
}

func TestLoadHoldsForWhatItCannotLoad(t *testing.T) {
	t.Parallel()
	document, queue := flushtest.AllSources()[4], flushtest.AllSources()[6]
	document.Columns = document.Columns[:1]
	w, _ := flushtest.NewWorldWithAnn(t, flushtest.Players(), queue, document)
	storetest.Exec(t, w.DB, "INSERT INTO queue VALUES (1, 0, 'a', 0), (1, 2, 'after a gap', 0), (2, 0, 'b', 0)")
	w.Do("FLUSHALL")
	if result := w.Load(flush.LoadOptions{Table: "document"}); !strings.Contains(result.Tables[0].Refusal, "only parts of the JSON") || len(result.Unloaded) != 3 {
		t.Errorf("the load did %+v", result)
	}
	w = w.WithMappings(flushtest.Players(), queue)
	w.WantLoad(flush.LoadOptions{Table: "queue"}, false, flush.Loaded{Rows: 3, Created: 1, Unloadable: 1})
	w.WantLoad(flush.LoadOptions{Table: "player"}, false, flush.Loaded{Rows: 1, Created: 1})
	w.WantHalt(w.NewSession())
	storetest.Exec(t, w.DB, "UPDATE queue SET position = 1 WHERE position = 2")
	w.WantLoad(flush.LoadOptions{Table: "queue"}, true, flush.Loaded{Rows: 3, Created: 1, Same: 1})
}

// TestLoadCanBeRepeated cuts the connection before each request of a load in turn. The list needs three requests.
func TestLoadCanBeRepeated(t *testing.T) {
	t.Parallel()
	queue := flushtest.AllSources()[6]
	w, _ := flushtest.NewWorldWithAnn(t, flushtest.Players(), queue)
	item := strings.Repeat("x", 70<<10)
	w.DoMarked("queue:1", "RPUSH", "a"+item, "b"+item, "c"+item, "d"+item, "e")
	w.Pass()
	conn := flushtest.NewTap(w)
	killed, next := w.NewEngine(conn, nil), w.NewEngine(w.Conn, nil)
	for cut, failed := 0, true; failed; cut++ {
		flushtest.EmptyRedisAndWrite(w)
		requests := 0
		conn.Before = func(flushtest.Step, []string) error {
			if requests++; requests > cut {
				return errors.New("killed")
			}
			return nil
		}
		_, err := killed.Load(t.Context(), w.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
		if n := w.Do("LLEN", "queue:1"); n != int64(0) && n != int64(5) {
			t.Fatalf("after %d requests, the list has %d of 5 elements", cut, n)
		}
		if failed = err != nil; failed {
			w.WantHalt(w.NewSession())
		}
		if _, err := next.Load(t.Context(), w.Sink, flush.LoadOptions{Prefer: flush.PreferDatabase}); err != nil {
			t.Fatal(err)
		}
		w.WantStats(w.Pass(), flush.Stats{})
		w.WantReply("1000", "HGET", "player:1", "points")
		w.WantReply("[e]", "LRANGE", "queue:1", 4, -1)
		w.WantReply("-1", "TTL", "queue:1")
	}
}

func TestLoadLeavesAKeyThatIsDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t)
	conn := flushtest.NewTap(w)
	conn.Before = func(_ flushtest.Step, args []string) error {
		if slices.Contains(args, "HSET") {
			w.DeleteMarked("player:1")
		}
		return nil
	}
	if _, err := w.NewEngine(conn, nil).Load(t.Context(), w.Sink, flush.LoadOptions{Prefer: flush.PreferRedis}); err != nil {
		t.Fatal(err)
	}
	w.Pass()
	w.WantRows(flushtest.SelectPlayers, "")
}

func TestLoadNoticesASecondLoss(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t)
	w.Do("FLUSHALL")
	_, err := w.NewEngine(w.Conn, nil).Load(t.Context(), w.Sink, flush.LoadOptions{Progress: func(flush.Progress) { flushtest.EmptyRedisAndWrite(w) }})
	if !errors.Is(err, flush.ErrLoadCutShort) {
		t.Errorf("the load returned %v", err)
	}
	w.WantHalt(w.NewSession())
}

// A batch that was read before a load must not change rows after the load has read them.
func TestLoadKeepsWorkersFromWriting(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t)
	w.SetMarked("player:1", "points", "1001")
	s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) { w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }
	}))
	if _, err := s.Pass(t.Context()); !errors.Is(err, sqlfence.ErrFenced) {
		t.Errorf("the earlier term: %v", err)
	}
	w.SetMarked("player:1", "points", "1002")
	w.Load(flush.LoadOptions{Progress: func(flush.Progress) {
		s = w.NewSession()
		if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrPaused) {
			t.Errorf("a term during the load: %v", err)
		}
	}})
	w.WantRows(flushtest.SelectPlayers, "1 Ann 1000")
	w.PassOf(s)
	w.WantRows(flushtest.SelectPlayers, "1 Ann 1002")
}

// The key of the mapping is a unique index whose columns allow NULL. Pages of the load end at such rows.
func TestLoadOfRowsWithNullInTheKey(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "pair:{a}:{b}", Table: "pair", Source: flush.Strings,
		Key: []flush.Column{{Name: "a", Type: flush.Int64}, {Name: "b", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, "CREATE TABLE pair (a BIGINT, b BIGINT, n BIGINT, lockkeeper_version BIGINT NOT NULL DEFAULT 0, UNIQUE (a, b))")
		for i := range 30 {
			storetest.Exec(t, w.DB, fmt.Sprintf("INSERT INTO pair (a, b, n) VALUES (NULL, %d, 0), (%[1]d, NULL, 0), (%[1]d, 1, 7)", i))
		}
		w.Load(flush.LoadOptions{})
		if keys := w.Do("KEYS", "pair:*").([]any); len(keys) != 30 {
			t.Errorf("%d of 30 keys are loaded", len(keys))
		}
	}, m)
}

func TestLoadRefusesOtherMappingsThanTheWorkers(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t, flushtest.AllSources()...)
	flushtest.EmptyRedisAndWrite(w)
	w.StartWorker("a", w.Sink, nil)
	w.AwaitStatus("the worker reports, and holds", func(s flush.Status) bool { return len(s.Members) == 1 && s.Emptied != nil })
	fewer := w.WithMappings(flushtest.AllSources()[1:]...)
	if _, err := fewer.NewEngine(w.Conn, nil).Load(t.Context(), fewer.Sink, flush.LoadOptions{}); !errors.Is(err, flush.ErrOtherMappings) {
		t.Errorf("the load returned %v", err)
	}
	w.WantReply("1", "HEXISTS", w.Keys().Control, "emptied")
}

func TestLoadOfAScoreWithTooManyDigits(t *testing.T) {
	t.Parallel()
	board := flushtest.AllSources()[7]
	board.Columns[0].Type = flush.Decimal(22, 2)
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), board)
	w.Exec("INSERT INTO board VALUES (1, 1, '12345678901234567.89', 0), (2, 1, '0.10', 0)")
	w.WantLoad(flush.LoadOptions{}, false, flush.Loaded{Rows: 2, Created: 1, Unloadable: 1})
}
