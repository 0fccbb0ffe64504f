package flush_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
)

// TestAutoIncrementZero: a 0 stays 0 in an AUTO_INCREMENT column.
func TestAutoIncrementZero(t *testing.T) {
	t.Parallel()
	m := players()
	m.Create = false
	onPlaces(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, w *world) {
		storetest.Exec(t, w.db, `CREATE TABLE player (id BIGINT PRIMARY KEY AUTO_INCREMENT, name LONGTEXT, score BIGINT, lockkeeper_version BIGINT NOT NULL DEFAULT 0)`)
		for _, name := range []string{"Ann", "Amy"} {
			w.set("player:0", "name", name)
			w.want(w.pass(), flush.Stats{Keys: 1, Upserts: 1})
		}
		w.rows(allPlayers, "0 Amy -")
	}, m)
}

// TestWriteThatEmptiesAKey: Redis deletes a set with its last member, and the flush deletes
// its rows.
func TestWriteThatEmptiesAKey(t *testing.T) {
	t.Parallel()
	eachRedis(t, func(t *testing.T, w *world) {
		w.change("player:1:set", "SADD", "a", "b")
		w.change("player:1:hash", "HSET", "name", "Ann")
		w.pass()
		w.rows("SELECT count(*) FROM player_set", "2")
		w.change("player:1:set", "SREM", "a")
		w.pass()
		w.rows("SELECT member FROM player_set", "b")
		w.change("player:1:set", "SREM", "b")
		w.change("player:1:hash", "HDEL", "name")
		w.want(w.pass(), flush.Stats{Keys: 2, Deletes: 2})
		w.rows("SELECT count(*) FROM player_set", "0")
		w.rows("SELECT count(*) FROM player_hash", "0")
	}, everySource()...)
}

// TestRecordedDeleteStays: a command that changes nothing does not turn a recorded delete into a new
// value.
func TestRecordedDeleteStays(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	for name, after := range map[string]func(){
		"a command without effect": func() { w.change("player:1", "EXPIRE", "100") },
		"a set of the application": func() { w.do("SADD", w.keys().Changed, "player:1") },
	} {
		w.set("player:1", "name", "Ann")
		w.pass()
		w.remove("player:1")
		after()
		w.want(w.pass(), flush.Stats{Keys: 1, Deletes: 1})
		w.rows(allPlayers, "")
		if t.Failed() {
			t.Fatal(name)
		}
	}
	// A new value after the delete counts.
	w.remove("player:1")
	w.set("player:1", "name", "Amy")
	w.want(w.pass(), flush.Stats{Keys: 1, Upserts: 1})
	w.rows(allPlayers, "1 Amy -")
}

// TestOwnKeysAreNoData: a pattern that matches every key does not get Lockkeeper's own keys.
func TestOwnKeysAreNoData(t *testing.T) {
	t.Parallel()
	m := players()
	m.Keys, m.Key = "{id*}", []flush.Column{{Name: "id", Type: flush.Text}}
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "player:1", "name", "Ann")
	w.do("HSET", "lockkeeper:flush:{other}:control", "name", "no player")
	w.do("HSET", "{lockkeeper:lock}:lk-places", "name", "no player")
	e := w.engine(w.conn, nil)
	if found, err := e.Resync(t.Context(), "", nil); err != nil || found.Keys != 1 {
		t.Errorf("%+v, %v; want one key", found, err)
	}
	if _, err := e.Scan(t.Context(), "player"); err != nil {
		t.Fatal(err)
	}
	w.pass()
	w.rows("SELECT id, name FROM player", "player:1 Ann")
	w.status(0, 0)
}

// TestMigrateAtOnce: processes that create the tables at the same time do not fail.
func TestMigrateAtOnce(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if err := w.newSink(w.place.Open(t)).Migrate(t.Context()); err != nil {
					t.Error(err)
				}
			})
			_, _ = w.db.Exec("DROP TABLE IF EXISTS player") // another process may create it at the same time
		}
		all.Wait()
		if err := errors.Join(w.sink.Migrate(t.Context()), w.sink.CheckTables(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

// TestOtherDatabase: a process with another database than the job's does not work, unless
// Config.AdoptDatabase allows it.
func TestOtherDatabase(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	w.set("player:1", "name", "Ann")
	w.pass()
	other := newWorldOn(t, storetest.NewPlace(t, "SQLite"), w.rdb)
	other.fence = w.fence
	if _, err := other.engine(w.conn, nil).Begin(t.Context(), storetest.NewHolder(2)); !errors.Is(err, flush.ErrOtherDatabase) {
		t.Errorf("%v; want ErrOtherDatabase", err)
	}
	// It does not stand for election either.
	wrong := other.runWorker("wrong", other.sink, nil)
	w.awaitStatus("it says why", func(s flush.Status) bool {
		return len(s.Members) == 1 && strings.Contains(s.Members[0].Trouble, flush.ErrOtherDatabase.Error())
	})
	if wrong.terms.Load() > 0 {
		t.Error("it was elected")
	}
	wrong.stop()
	adopting := other.engine(w.conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true })
	other.passOf(other.begin(adopting))
	other.rows(allPlayers, "1 Ann -") // it lacked what was written
	if _, err := w.engine(w.conn, nil).Begin(t.Context(), storetest.NewHolder(9)); !errors.Is(err, flush.ErrOtherDatabase) {
		t.Errorf("the old one: %v; want ErrOtherDatabase", err)
	}
}

// TestFullRedis: a worker goes on when Redis is full, and so frees memory.
func TestFullRedis(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	for i := range 200 {
		w.set("player:"+strconv.Itoa(i), "name", "Ann")
	}
	w.do("SADD", w.keys().Changed, "player:1")
	s := w.session()
	w.do("CONFIG", "SET", "maxmemory", "1")
	if err := w.Set(t.Context(), "player:1", "name", "Amy"); err == nil || !strings.Contains(err.Error(), "OOM") {
		t.Fatalf("Redis is not full: %v", err)
	}
	w.want(w.passOf(s), flush.Stats{Keys: 200, Upserts: 200})
	w.status(0, 0)
}

// TestCommandsOfSeveralKeys: a command that would change a key without a mark is refused.
func TestCommandsOfSeveralKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	for _, command := range [][]string{
		{"rename", "player:2"}, {"SMOVE", "b", "m"}, {"DEL", "player:2"}, {"SORT", "ALPHA", "store", "player:2"}, {"MSET", "v", "player:2", "v"},
	} {
		if _, err := w.Do(t.Context(), "player:1", command[0], command[1:]...); err == nil || !strings.Contains(err.Error(), "another key") {
			t.Errorf("%v: %v", command, err)
		}
	}
	w.status(0, 0)
}

// TestMappingThatCoversAnother: a mapping that can never get a key is refused.
func TestMappingThatCoversAnother(t *testing.T) {
	t.Parallel()
	w := newWorld(t, embeddedRedis(t))
	for _, pair := range [][2]string{{"p:{id}", "p:{x}"}, {"p:{id*}", "p:{id}"}} {
		a, b := players(), players()
		a.Keys, b.Keys, b.Table = pair[0], pair[1], "other"
		b.Key = []flush.Column{{Name: "id", Field: strings.Trim(pair[1], "p:{}"), Type: flush.Int64}}
		a.Key = []flush.Column{{Name: "id", Type: flush.Int64}}
		sink, err := flush.NewSQL(w.db, w.place.Kind, []flush.Mapping{a, b})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := flush.New(w.conn, sink, flush.Config{Job: job, Mappings: []flush.Mapping{a, b}}); err == nil || !strings.Contains(err.Error(), "no key is left for it") {
			t.Errorf("%v: %v", pair, err)
		}
		if _, err := flush.New(w.conn, sink, flush.Config{Job: job, Mappings: []flush.Mapping{b, a}}); pair[0] != "p:{id}" && err != nil {
			t.Errorf("%v the other way round: %v", pair, err)
		}
	}
}

// TestScanFindsAnotherType: a scan finds a key that has another type now, and the key is
// parked.
func TestScanFindsAnotherType(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	e := w.engine(w.conn, nil)
	w.do("HSET", "player:1", "name", "Ann")
	if r, err := e.Scan(t.Context(), "player"); err != nil || r.Changed != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	w.pass()
	w.do("DEL", "player:1")
	w.do("SET", "player:1", "text")
	for range 2 {
		if _, err := e.Scan(t.Context(), "player"); err != nil {
			t.Fatal(err)
		}
		w.pass()
		w.parked("player:1", "the key is a string, not a hash")
	}
}

// TestStepDownEndsATerm: StepDown also works for callers with their own loop.
func TestStepDownEndsATerm(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	s := w.session()
	if err := w.engine(w.conn, nil).StepDown(t.Context(), s.Epoch()); err != nil {
		t.Fatal(err)
	}
	w.set("player:1", "name", "Ann")
	if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrSteppedDown) {
		t.Errorf("%v; want ErrSteppedDown", err)
	}
	w.status(1, 0)
	w.want(w.pass(), flush.Stats{Keys: 1, Upserts: 1})
}

// TestResyncOfAStream writes all of its entries again.
func TestResyncOfAStream(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), everySource()...)
	for range 3 {
		w.change("player:1:stream", "XADD", "*", "f", "v")
	}
	w.pass()
	storetest.Exec(t, w.db, "DELETE FROM player_stream")
	if r, err := w.engine(w.conn, nil).Resync(t.Context(), "player_stream", nil); err != nil || r.Marked != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	w.want(w.pass(), flush.Stats{Keys: 1, Upserts: 3})
	w.rows("SELECT count(*) FROM player_stream", "3")
}

// TestTimeInAnotherUnit: seconds in a column for milliseconds are stored unchanged, and the log says
// once that they look wrong.
func TestTimeInAnotherUnit(t *testing.T) {
	m := players()
	m.Columns = []flush.Column{{Name: "seen", Type: "timestamp(ms)"}, {Name: "made", Type: "timestamp(ms)"}}
	w := newWorld(t, realRedis(t), m)
	var log strings.Builder
	w.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	for i := range 3 {
		w.set(fmt.Sprint("player:", i), "seen", "1704164645", "made", "1704164645000")
	}
	w.pass()
	w.rows("SELECT DISTINCT seen, made FROM player", "1970-01-20T17:22:44.645000Z 2024-01-02T03:04:05.000000Z")
	if said := log.String(); strings.Count(said, "likely=timestamp(s)") != 1 || !strings.Contains(said, "column=seen") || strings.Contains(said, "column=made") {
		t.Error(said)
	}
}
