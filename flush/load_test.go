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
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func (w *world) load(o flush.LoadOptions) flush.LoadResult {
	w.t.Helper()
	result, err := w.engine(w.conn, nil).Load(w.t.Context(), w.sink, o)
	if err != nil {
		w.t.Fatal(err)
	}
	return result
}

// wantLoad compares the counts of a load of one table, and whether it ends a hold. It returns the differences.
func (w *world) wantLoad(o flush.LoadOptions, holdEnds bool, want flush.Loaded) []flush.Difference {
	w.t.Helper()
	result := w.load(o)
	got := result.Tables[0]
	want.Table, want.Differences, want.Discarded = got.Table, got.Differences, got.Discarded
	want.Lower, want.Higher = got.Lower, got.Higher
	if result.HoldEnded != holdEnds || len(got.Discarded) != min(5, got.Replaced) || !reflect.DeepEqual(got, want) {
		w.t.Fatalf("the load did %+v\nwant %+v, and that the hold ends: %v", result, want, holdEnds)
	}
	return got.Differences
}

// wantReply compares the reply to a command.
func (w *world) wantReply(want string, args ...any) {
	w.t.Helper()
	if got := fmt.Sprint(w.do(args...)); got != want {
		w.t.Errorf("%v: got %q, want %q", args, got, want)
	}
}

// allRows returns the rows of all tables, without their versions.
func (w *world) allRows() []string {
	var all []string
	for _, m := range w.cfg.Mappings {
		for _, row := range lines(w.t, w.db, "SELECT * FROM "+m.Table, "|") {
			all = append(all, m.Table+" "+row[:strings.LastIndex(row, "|")])
		}
	}
	slices.Sort(all)
	return all
}

// loadAndFlushAgain empties Redis, loads it, and checks that flushing all keys changes no row.
func (w *world) loadAndFlushAgain() {
	w.t.Helper()
	before := w.allRows()
	w.do("FLUSHALL")
	for _, table := range w.load(flush.LoadOptions{}).Tables {
		if !table.IsComplete() || table.Created == 0 {
			w.t.Errorf("the load did %+v", table)
		}
	}
	if _, err := w.engine(w.conn, nil).Resync(w.t.Context(), "", nil); err != nil {
		w.t.Fatal(err)
	}
	w.allPasses(w.session())
	if after := w.allRows(); !slices.Equal(after, before) || len(w.allParked()) > 0 {
		w.t.Errorf("flushing the loaded keys has parked %+v, or changed the rows:\n%q\nbefore:\n%q", w.allParked(), after, before)
	}
}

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
	mappings := append(sources(), typed)
	for i := range mappings {
		mappings[i].Scan = time.Hour
	}
	onDatabases(t, func(t *testing.T, w *world) {
		w.set("typed:\xfe", fields...)
		for i := range 100 { // several pages
			w.set(fmt.Sprintf("player:%d:stats:2026-01-0%d", i/3, 1+i%3), "kills", fmt.Sprint(i))
		}
		w.set("player:1", "name", "Ann")
		w.change("greeting:de", "SET", "grüß dich")
		w.change("visits:1", "SET", "18446744073709551615")
		w.change("document:1", "SET", `{"address": {"city": "Ulm"}, "more": 1.50}`)
		w.change("tags:1", "SADD", "b", "a", "B")
		w.change("queue:1", "RPUSH", strings.Fields("z y x z a b c d e f g h")...)
		w.change("board:1", "ZADD", "0.1", "9", "0.1", "10", "1e300", "7", "-3", "8")
		w.change("events:1", "XADD", "5-1", "what", "came")
		w.pass()
		reads := [][]any{
			{"HGETALL", "typed:\xfe"}, {"HGETALL", "player:1"}, {"HGETALL", "player:33:stats:2026-01-01"}, {"MGET", "greeting:de", "visits:1", "document:1"},
			{"SORT", "tags:1", "ALPHA"}, {"LRANGE", "queue:1", 0, -1}, {"ZRANGE", "board:1", 0, -1, "WITHSCORES"}, {"TTL", "player:1"},
		}
		replies := make([]string, len(reads))
		for i := range reads {
			replies[i] = fmt.Sprint(w.do(reads[i]...))
		}
		w.do("FLUSHALL")
		dry := w.load(flush.LoadOptions{DryRun: true})
		w.wantReply("0", "DBSIZE")
		if done := w.load(flush.LoadOptions{}); !done.HoldEnded || !reflect.DeepEqual(done, dry) {
			t.Fatalf("the load did %+v, and the dry run said %+v", done, dry)
		}
		for i := range reads {
			w.wantReply(replies[i], reads[i]...)
		}
		w.want(w.scanAndPass(w.session()), flush.Stats{})
		w.loadAndFlushAgain()
	}, mappings...)
}

func TestLoadOfKeysThatDiffer(t *testing.T) {
	t.Parallel()
	const before = "1 Ann 1000;2 Bob 2;3 Cid 3;4 Dan 4;5 - -;6 - -"
	for prefer, want := range map[flush.Prefer]string{flush.PreferDatabase: before + ";9 New -", flush.PreferRedis: "1 - 1;3 Cid 3;4 Dan 4;5 Eve -;6 - -;9 New -"} {
		t.Run(string(prefer), func(t *testing.T) {
			m := players()
			m.Missing = flush.Delete
			w, _ := flushedAnn(t, m)
			storetest.Exec(t, w.db, "INSERT INTO player VALUES (2, 'Bob', 2, 0), (3, 'Cid', 3, 0), (4, 'Dan', 4, 0), (5, NULL, NULL, 0), (6, NULL, NULL, 0)")
			w.emptyAndGoOn()
			w.set("player:1", "session", "abc")
			w.remove("player:2")
			w.set("player:3", "name", "Cid", "points", "3.0")
			w.set("player:5", "name", "Eve")
			w.set("player:9", "name", "New")
			found := w.wantLoad(flush.LoadOptions{Expire: time.Hour}, false, flush.Loaded{Rows: 6, Created: 1, Same: 1, Differ: 3, Skipped: 1})
			if found[0].Key != "player:1" || found[0].Database != `"Ann"` || found[1].Redis != "deleted" {
				t.Errorf("the differences are %+v", found)
			}
			if ttl := w.do("TTL", "player:4").(int64); ttl <= 0 || ttl > 3600 {
				t.Errorf("the loaded key has a TTL of %d s", ttl)
			}
			w.wantReply("1", "HGET", "player:1", "points")
			w.wantHold(w.session())

			if result := w.load(flush.LoadOptions{Prefer: prefer}); !result.HoldEnded {
				t.Fatalf("the job still holds: %+v", result)
			}
			w.rows(allPlayers, before)
			w.pass()
			w.rows(allPlayers, want)
			w.wantReply("abc", "HGET", "player:1", "session")
			w.wantReply(dump(t, w.db, "SELECT score FROM player WHERE id = 1"), "HGET", "player:1", "points")
		})
	}
}

func TestLoadHoldsForWhatItCannotLoad(t *testing.T) {
	t.Parallel()
	document, queue := sources()[4], sources()[6]
	document.Columns = document.Columns[:1]
	w, _ := flushedAnn(t, players(), queue, document)
	storetest.Exec(t, w.db, "INSERT INTO queue VALUES (1, 0, 'a', 0), (1, 2, 'after a gap', 0), (2, 0, 'b', 0)")
	w.do("FLUSHALL")
	if result := w.load(flush.LoadOptions{Table: "document"}); !strings.Contains(result.Tables[0].Refusal, "only parts of the JSON") || len(result.Unloaded) != 3 {
		t.Errorf("the load did %+v", result)
	}
	w = w.withMappings(players(), queue)
	w.wantLoad(flush.LoadOptions{Table: "queue"}, false, flush.Loaded{Rows: 3, Created: 1, Unloadable: 1})
	w.wantLoad(flush.LoadOptions{Table: "player"}, false, flush.Loaded{Rows: 1, Created: 1})
	w.wantHold(w.session())
	storetest.Exec(t, w.db, "UPDATE queue SET position = 1 WHERE position = 2")
	w.wantLoad(flush.LoadOptions{Table: "queue"}, true, flush.Loaded{Rows: 3, Created: 1, Same: 1})
}

// TestLoadCanBeRepeated cuts the connection before each request of a load in turn. The list needs three requests.
func TestLoadCanBeRepeated(t *testing.T) {
	t.Parallel()
	queue := sources()[6]
	w, _ := flushedAnn(t, players(), queue)
	item := strings.Repeat("x", 70<<10)
	w.change("queue:1", "RPUSH", "a"+item, "b"+item, "c"+item, "d"+item, "e")
	w.pass()
	conn := w.tap()
	killed, next := w.engine(conn, nil), w.engine(w.conn, nil)
	for cut, failed := 0, true; failed; cut++ {
		w.emptyAndGoOn()
		requests := 0
		conn.before = func(step, []string) error {
			if requests++; requests > cut {
				return errors.New("killed")
			}
			return nil
		}
		_, err := killed.Load(t.Context(), w.sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
		if n := w.do("LLEN", "queue:1"); n != int64(0) && n != int64(5) {
			t.Fatalf("after %d requests, the list has %d of 5 elements", cut, n)
		}
		if failed = err != nil; failed {
			w.wantHold(w.session())
		}
		if _, err := next.Load(t.Context(), w.sink, flush.LoadOptions{Prefer: flush.PreferDatabase}); err != nil {
			t.Fatal(err)
		}
		w.want(w.pass(), flush.Stats{})
		w.wantReply("1000", "HGET", "player:1", "points")
		w.wantReply("[e]", "LRANGE", "queue:1", 4, -1)
		w.wantReply("-1", "TTL", "queue:1")
	}
}

func TestLoadLeavesAKeyThatIsDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t)
	conn := w.tap()
	conn.before = func(_ step, args []string) error {
		if slices.Contains(args, "HSET") {
			w.remove("player:1")
		}
		return nil
	}
	if _, err := w.engine(conn, nil).Load(t.Context(), w.sink, flush.LoadOptions{Prefer: flush.PreferRedis}); err != nil {
		t.Fatal(err)
	}
	w.pass()
	w.rows(allPlayers, "")
}

func TestLoadNoticesASecondLoss(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t)
	w.do("FLUSHALL")
	_, err := w.engine(w.conn, nil).Load(t.Context(), w.sink, flush.LoadOptions{Progress: func(flush.Progress) { w.emptyAndGoOn() }})
	if !errors.Is(err, flush.ErrLoadCutShort) {
		t.Errorf("the load returned %v", err)
	}
	w.wantHold(w.session())
}

// A batch that was read before a load must not change rows after the load has read them.
func TestLoadKeepsWorkersFromWriting(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t)
	w.set("player:1", "points", "1001")
	s := w.begin(w.engine(w.conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) { w.load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }
	}))
	if _, err := s.Pass(t.Context()); !errors.Is(err, sqlfence.ErrFenced) {
		t.Errorf("the earlier term: %v", err)
	}
	w.set("player:1", "points", "1002")
	w.load(flush.LoadOptions{Progress: func(flush.Progress) {
		s = w.session()
		if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrPaused) {
			t.Errorf("a term during the load: %v", err)
		}
	}})
	w.rows(allPlayers, "1 Ann 1000")
	w.passOf(s)
	w.rows(allPlayers, "1 Ann 1002")
}

// The key of the mapping is a unique index whose columns allow NULL. Pages of the load end at such rows.
func TestLoadOfRowsWithNullInTheKey(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "pair:{a}:{b}", Table: "pair", Source: flush.Strings,
		Key: []flush.Column{{Name: "a", Type: flush.Int64}, {Name: "b", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	onDatabases(t, func(t *testing.T, w *world) {
		storetest.Exec(t, w.db, "CREATE TABLE pair (a BIGINT, b BIGINT, n BIGINT, lockkeeper_version BIGINT NOT NULL DEFAULT 0, UNIQUE (a, b))")
		for i := range 30 {
			storetest.Exec(t, w.db, fmt.Sprintf("INSERT INTO pair (a, b, n) VALUES (NULL, %d, 0), (%[1]d, NULL, 0), (%[1]d, 1, 7)", i))
		}
		w.load(flush.LoadOptions{})
		if keys := w.do("KEYS", "pair:*").([]any); len(keys) != 30 {
			t.Errorf("%d of 30 keys are loaded", len(keys))
		}
	}, m)
}

func TestLoadRefusesOtherMappingsThanTheWorkers(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t, sources()...)
	w.emptyAndGoOn()
	w.runWorker("a", w.sink, nil)
	w.awaitStatus("the worker reports, and holds", func(s flush.Status) bool { return len(s.Members) == 1 && s.Emptied != nil })
	fewer := w.withMappings(sources()[1:]...)
	if _, err := fewer.engine(w.conn, nil).Load(t.Context(), fewer.sink, flush.LoadOptions{}); !errors.Is(err, flush.ErrOtherMappings) {
		t.Errorf("the load returned %v", err)
	}
	w.wantReply("1", "HEXISTS", w.keys().Control, "emptied")
}

func TestLoadOfAScoreWithTooManyDigits(t *testing.T) {
	t.Parallel()
	board := sources()[7]
	board.Columns[0].Type = flush.Decimal(22, 2)
	w := newWorld(t, embeddedRedis(t), board)
	w.execAll("INSERT INTO board VALUES (1, 1, '12345678901234567.89', 0), (2, 1, '0.10', 0)")
	w.wantLoad(flush.LoadOptions{}, false, flush.Loaded{Rows: 2, Created: 1, Unloadable: 1})
}
