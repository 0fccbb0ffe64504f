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
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
)

// TestAutoIncrementZero: a 0 stays 0 in an AUTO_INCREMENT column.
func TestAutoIncrementZero(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	flushtest.OnDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, `CREATE TABLE player (id BIGINT PRIMARY KEY AUTO_INCREMENT, name LONGTEXT, score BIGINT, lockkeeper_version BIGINT NOT NULL DEFAULT 0)`)
		for _, name := range []string{"Ann", "Amy"} {
			w.SetMarked("player:0", "name", name)
			w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 1})
		}
		w.WantRows(flushtest.SelectPlayers, "0 Amy -")
	}, m)
}

// TestWriteThatEmptiesAKey: Redis deletes a set with its last member, and the flush deletes
// its rows.
func TestWriteThatEmptiesAKey(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.DoMarked("player:1:set", "SADD", "a", "b")
		w.DoMarked("player:1:hash", "HSET", "name", "Ann")
		w.Pass()
		w.WantRows("SELECT count(*) FROM player_set", "2")
		w.DoMarked("player:1:set", "SREM", "a")
		w.Pass()
		w.WantRows("SELECT member FROM player_set", "b")
		w.DoMarked("player:1:set", "SREM", "b")
		w.DoMarked("player:1:hash", "HDEL", "name")
		w.WantStats(w.Pass(), flush.Stats{Keys: 2, Deletes: 2})
		w.WantRows("SELECT count(*) FROM player_set", "0")
		w.WantRows("SELECT count(*) FROM player_hash", "0")
	}, flushtest.PlayerKeysOfEachType()...)
}

// TestRecordedDeleteStays: a command that changes nothing does not turn a recorded delete into a new
// value.
func TestRecordedDeleteStays(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	for name, after := range map[string]func(){
		"a command without effect": func() { w.DoMarked("player:1", "EXPIRE", "100") },
		"a set of the application": func() { w.Do("SADD", w.Keys().Changed, "player:1") },
	} {
		w.SetMarked("player:1", "name", "Ann")
		w.Pass()
		w.DeleteMarked("player:1")
		after()
		w.WantStats(w.Pass(), flush.Stats{Keys: 1, Deletes: 1})
		w.WantRows(flushtest.SelectPlayers, "")
		if t.Failed() {
			t.Fatal(name)
		}
	}
	// A new value after the delete counts.
	w.DeleteMarked("player:1")
	w.SetMarked("player:1", "name", "Amy")
	w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 1})
	w.WantRows(flushtest.SelectPlayers, "1 Amy -")
}

// TestOwnKeysAreNoData: a pattern that matches every key does not get Lockkeeper's own keys.
func TestOwnKeysAreNoData(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Keys, m.Key = "{id*}", []flush.Column{{Name: "id", Type: flush.Text}}
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
	w.Do("HSET", "player:1", "name", "Ann")
	w.Do("HSET", "lockkeeper:flush:{other}:control", "name", "no player")
	w.Do("HSET", "{lockkeeper:lock}:lk-places", "name", "no player")
	e := w.NewEngine(w.Conn, nil)
	if found, err := e.Resync(t.Context(), "", nil); err != nil || found.Keys != 1 {
		t.Errorf("%+v, %v; want one key", found, err)
	}
	if _, err := e.Scan(t.Context(), "player"); err != nil {
		t.Fatal(err)
	}
	w.Pass()
	w.WantRows("SELECT id, name FROM player", "player:1 Ann")
	w.WantDirtyAndParked(0, 0)
}

// TestMigrateAtOnce: processes that create the tables at the same time do not fail.
func TestMigrateAtOnce(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if err := w.NewSink(w.Place.Open(t)).Migrate(t.Context()); err != nil {
					t.Error(err)
				}
			})
			_, _ = w.DB.Exec("DROP TABLE IF EXISTS player") // another process may create it at the same time
		}
		all.Wait()
		if err := errors.Join(w.Sink.Migrate(t.Context()), w.Sink.CheckTables(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

// TestOtherDatabase: a process with another database than the job's does not work, unless
// Config.AdoptDatabase allows it.
func TestOtherDatabase(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	w.SetMarked("player:1", "name", "Ann")
	w.Pass()
	other := flushtest.NewWorldOn(t, storetest.NewPlace(t, "SQLite"), w.Redis)
	other.Fence = w.Fence
	if _, err := other.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(2)); !errors.Is(err, flush.ErrOtherDatabase) {
		t.Errorf("%v; want ErrOtherDatabase", err)
	}
	// It does not stand for election either.
	wrong := other.StartWorker("wrong", other.Sink, nil)
	w.AwaitStatus("it says why", func(s flush.Status) bool {
		return len(s.Members) == 1 && strings.Contains(s.Members[0].Trouble, flush.ErrOtherDatabase.Error())
	})
	if wrong.Terms.Load() > 0 {
		t.Error("it was elected")
	}
	wrong.Stop()
	adopting := other.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true })
	other.PassOf(other.Begin(adopting))
	other.WantRows(flushtest.SelectPlayers, "1 Ann -") // it lacked what was written
	if _, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(9)); !errors.Is(err, flush.ErrOtherDatabase) {
		t.Errorf("the old one: %v; want ErrOtherDatabase", err)
	}
}

// TestFullRedis: a worker goes on when Redis is full, and so frees memory.
func TestFullRedis(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	for i := range 200 {
		w.SetMarked("player:"+strconv.Itoa(i), "name", "Ann")
	}
	w.Do("SADD", w.Keys().Changed, "player:1")
	s := w.NewSession()
	w.Do("CONFIG", "SET", "maxmemory", "1")
	if err := w.Producer.Set(t.Context(), "player:1", "name", "Amy"); err == nil || !strings.Contains(err.Error(), "OOM") {
		t.Fatalf("Redis is not full: %v", err)
	}
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 200, Upserts: 200})
	w.WantDirtyAndParked(0, 0)
}

// TestCommandsOfSeveralKeys: a command that would change a key without a mark is refused.
func TestCommandsOfSeveralKeys(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	for _, command := range [][]string{
		{"rename", "player:2"}, {"SMOVE", "b", "m"}, {"DEL", "player:2"}, {"SORT", "ALPHA", "store", "player:2"}, {"MSET", "v", "player:2", "v"},
	} {
		if _, err := w.Producer.Do(t.Context(), "player:1", command[0], command[1:]...); err == nil || !strings.Contains(err.Error(), "another key") {
			t.Errorf("%v: %v", command, err)
		}
	}
	w.WantDirtyAndParked(0, 0)
}

// TestMappingThatCoversAnother: a mapping that can never get a key is refused.
func TestMappingThatCoversAnother(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	for _, pair := range [][2]string{{"p:{id}", "p:{x}"}, {"p:{id*}", "p:{id}"}} {
		a, b := flushtest.Players(), flushtest.Players()
		a.Keys, b.Keys, b.Table = pair[0], pair[1], "other"
		b.Key = []flush.Column{{Name: "id", Field: strings.Trim(pair[1], "p:{}"), Type: flush.Int64}}
		a.Key = []flush.Column{{Name: "id", Type: flush.Int64}}
		sink, err := flush.NewSQL(w.DB, w.Place.Kind, []flush.Mapping{a, b})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := flush.New(w.Conn, sink, flush.Config{Job: flushtest.JobName, Mappings: []flush.Mapping{a, b}}); err == nil || !strings.Contains(err.Error(), "no key is left for it") {
			t.Errorf("%v: %v", pair, err)
		}
		if _, err := flush.New(w.Conn, sink, flush.Config{Job: flushtest.JobName, Mappings: []flush.Mapping{b, a}}); pair[0] != "p:{id}" && err != nil {
			t.Errorf("%v the other way round: %v", pair, err)
		}
	}
}

// TestScanFindsAnotherType: a scan finds a key that has another type now, and the key is
// parked.
func TestScanFindsAnotherType(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	e := w.NewEngine(w.Conn, nil)
	w.Do("HSET", "player:1", "name", "Ann")
	if r, err := e.Scan(t.Context(), "player"); err != nil || r.Changed != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	w.Pass()
	w.Do("DEL", "player:1")
	w.Do("SET", "player:1", "text")
	for range 2 {
		if _, err := e.Scan(t.Context(), "player"); err != nil {
			t.Fatal(err)
		}
		w.Pass()
		w.WantParked("player:1", "the key is a string, not a hash")
	}
}

// TestStepDownEndsATerm: StepDown also works for callers with their own loop.
func TestStepDownEndsATerm(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	s := w.NewSession()
	if err := w.NewEngine(w.Conn, nil).StepDown(t.Context(), s.Epoch()); err != nil {
		t.Fatal(err)
	}
	w.SetMarked("player:1", "name", "Ann")
	if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrSteppedDown) {
		t.Errorf("%v; want ErrSteppedDown", err)
	}
	w.WantDirtyAndParked(1, 0)
	w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 1})
}

// TestResyncOfAStream writes all of its entries again.
func TestResyncOfAStream(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.PlayerKeysOfEachType()...)
	for range 3 {
		w.DoMarked("player:1:stream", "XADD", "*", "f", "v")
	}
	w.Pass()
	storetest.Exec(t, w.DB, "DELETE FROM player_stream")
	if r, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "player_stream", nil); err != nil || r.Marked != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 3})
	w.WantRows("SELECT count(*) FROM player_stream", "3")
}

// TestTimeInAnotherUnit: seconds in a column for milliseconds are stored unchanged, and the log says
// once that they look wrong.
func TestTimeInAnotherUnit(t *testing.T) {
	m := flushtest.Players()
	m.Columns = []flush.Column{{Name: "seen", Type: "timestamp(ms)"}, {Name: "made", Type: "timestamp(ms)"}}
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
	var log strings.Builder
	w.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
	for i := range 3 {
		w.SetMarked(fmt.Sprint("player:", i), "seen", "1704164645", "made", "1704164645000")
	}
	w.Pass()
	w.WantRows("SELECT DISTINCT seen, made FROM player", "1970-01-20T17:22:44.645000Z 2024-01-02T03:04:05.000000Z")
	if said := log.String(); strings.Count(said, "likely=timestamp(s)") != 1 || !strings.Contains(said, "column=seen") || strings.Contains(said, "column=made") {
		t.Error(said)
	}
}
