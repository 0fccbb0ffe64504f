package flush_test

import (
	"errors"
	"fmt"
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

// strictPlayers is players with a table that refuses some values that the types accept.
func strictPlayers() flush.Mapping {
	m := flushtest.Players()
	m.Create = false
	m.Columns = append(m.Columns, flush.Column{Name: "level", Type: flush.Int64})
	return m
}

// strictTable is the same table for all databases, as far as their checks agree.
const strictTable = `CREATE TABLE player (id BIGINT PRIMARY KEY, name VARCHAR(10) NOT NULL DEFAULT '' CHECK (length(name) <= 10),
	score BIGINT, level SMALLINT CHECK (level BETWEEN -32768 AND 32767), lockkeeper_version BIGINT NOT NULL,
	CONSTRAINT good_score CHECK (score < 1000))`

func TestRefusedRows(t *testing.T) {
	t.Parallel()
	codes := map[sqlfence.Dialect]map[string]string{
		sqlfence.SQLite:   {"player:17": "19", "player:18": "19", "player:99": "19", "player:150": "19"},
		sqlfence.Postgres: {"player:17": "23502", "player:18": "23514", "player:99": "22001", "player:150": "22003"},
		sqlfence.MariaDB:  {"player:17": "1048", "player:18": "4025", "player:99": "1406", "player:150": "1264"},
		sqlfence.MySQL:    {"player:17": "1048", "player:18": "3819", "player:99": "1406", "player:150": "1264"},
	}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, strictTable)
		for i := range 200 {
			w.SetMarked(fmt.Sprintf("player:%d", i), "name", "n", "points", fmt.Sprint(i))
		}
		w.Do("HDEL", "player:17", "name")
		w.SetMarked("player:18", "points", "1000")
		w.SetMarked("player:99", "name", strings.Repeat("x", 11))
		w.SetMarked("player:150", "level", "40000")
		w.SetMarked("player:151", "points", "x") // refused before the database sees it
		s, began := w.NewSession(), time.Now().Truncate(time.Second)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 200, Upserts: 195, Parked: 5})
		w.WantRows("SELECT count(*), count(DISTINCT id), sum(score) FROM player", fmt.Sprintf("195 195 %d", 200*199/2-17-18-99-150-151))
		w.WantDirtyAndParked(0, 5)
		for key, code := range codes[w.Place.Kind] {
			p := w.GetParked(key)
			if p.Key != key || p.Table != "player" || p.Code != code || p.Attempts != 1 || !strings.HasPrefix(p.Reason, "the database refuses it: ") ||
				p.First != p.Last || p.First.Before(began) {
				t.Errorf("%+v; want the code %s", p, code)
			}
		}
		if p := w.GetParked("player:17"); p.Column != "name" || !strings.Contains(p.Reason, "the column is NOT NULL: write a value, or set a default in the mapping") {
			t.Errorf("%+v", p)
		}
		if p := w.GetParked("player:151"); p.Column != "score" || p.Reason != `field "points": "x" is not a 64-bit integer: correct it, or use the type text` || p.Code != "" {
			t.Errorf("%+v", p)
		}

		// Tried again: all are still bad, except one.
		before := w.AllParked()
		storetest.Exec(t, w.DB, "UPDATE player SET score = 0 WHERE id = 18") // no row
		w.Do("HSET", "player:18", "points", "18")                            // repaired without a mark
		w.RetryParked(before...)
		w.WantDirtyAndParked(5, 5)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 5, Upserts: 1, Parked: 4})
		w.WantDirtyAndParked(0, 4)
		p := w.GetParked("player:99")
		if p.Attempts != 2 || !p.Last.After(p.First) || p.First != before[slices.IndexFunc(before, func(b flush.Parked) bool { return b.Key == p.Key })].First {
			t.Errorf("after two attempts: %+v", p)
		}
		// Changed or deleted: flushed without an operator.
		w.SetMarked("player:17", "name", "back")
		w.DeleteMarked("player:99")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.WantDirtyAndParked(0, 2)

		// Dropped, unless it was parked again since.
		old := w.GetParked("player:150")
		w.RetryParked(old)
		w.PassOf(s)
		drop := func(want int, list ...flush.Parked) {
			t.Helper()
			if n, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), list...); err != nil || n != want {
				t.Errorf("dropped %d, %v; want %d", n, err, want)
			}
		}
		drop(0, old)
		drop(2, w.AllParked()...)
		w.WantDirtyAndParked(0, 0)
		w.WantRows("SELECT id, name, score FROM player WHERE id IN (17, 18, 99, 150, 151) ORDER BY id", "17 back 17;18 n 18")
		if n, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), flush.Parked{Key: "player:1"}); err == nil || n != 0 {
			t.Errorf("dropped a key that EachParked did not return: %d, %v", n, err)
		}
	}, strictPlayers())
}

// TestParkedAgain: keys that were parked before do not pause the mapping when they are tried again or
// change, and other changes are flushed.
func TestParkedAgain(t *testing.T) {
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	s := w.NewSession()
	const keys, bad = 600, 25
	set := func(points string, every int) {
		for i := 0; i < keys; i += every {
			w.SetMarked(fmt.Sprint("player:", i), "points", points)
		}
	}
	set("1", 1)
	set("x", keys/bad)
	w.WantStats(w.PassOf(s), flush.Stats{Keys: keys, Upserts: keys - bad, Parked: bad})
	w.RetryParked(w.AllParked()...)
	w.WantStats(w.PassOf(s), flush.Stats{Keys: bad, Parked: bad})
	set("y", keys/bad)
	w.SetMarked("player:1", "points", "2")
	w.WantStats(w.PassOf(s), flush.Stats{Keys: bad + 1, Upserts: 1, Parked: bad})
	w.WantDirtyAndParked(0, bad)
}

// TestDuplicate: a unique index besides the key has a value of another key already. Only the key that comes
// later is parked.
func TestDuplicate(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		length := ""
		if w.Place.IsMySQL() {
			length = "(100)"
		}
		storetest.Exec(t, w.DB, "CREATE UNIQUE INDEX one_name ON player (name"+length+")")
		if err := w.Sink.CheckTables(t.Context()); err != nil {
			t.Error(err)
		}
		s := w.NewSession()
		w.SetMarked("player:1", "name", "Ann")
		w.PassOf(s)
		w.SetMarked("player:2", "name", "Ann", "points", "2")
		w.SetMarked("player:3", "name", "Cid")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})
		w.WantRows(flushtest.SelectPlayers, "1 Ann -;3 Cid -")
		if p := w.GetParked("player:2"); w.Place.IsMySQL() && !strings.Contains(p.Reason, `the row of another key has the same values in the unique index "one_name" on (name`) {
			t.Errorf("%+v", p)
		}
		w.SetMarked("player:1", "name", "Amy", "points", "1") // the row itself can be changed
		w.PassOf(s)
		w.RetryParked(w.AllParked()...)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 1})
		w.WantRows(flushtest.SelectPlayers, "1 Amy 1;2 Ann 2;3 Cid -")
	}, flushtest.Players())
}

// TestSchemaPause: an error about the whole table pauses its mapping, and no other.
func TestSchemaPause(t *testing.T) {
	t.Parallel()
	for what, breaks := range map[string][2]string{
		"no table":  {"ALTER TABLE queue RENAME TO away", "ALTER TABLE away RENAME TO queue"},
		"no column": {"ALTER TABLE queue RENAME COLUMN item TO away", "ALTER TABLE queue RENAME COLUMN away TO item"},
	} {
		t.Run(what, func(t *testing.T) {
			flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
				s := w.NewSession()
				w.SetMarked("player:1", "name", "Ann")
				w.DoMarked("queue:1", "RPUSH", "a")
				w.PassOf(s)
				storetest.Exec(t, w.DB, breaks[0])
				w.DoMarked("queue:1", "RPUSH", "b")
				w.DoMarked("queue:2", "RPUSH", "c")
				w.SetMarked("player:1", "name", "Amy")
				marked := w.Do("ZSCORE", w.Keys().Dirty, "queue:1")
				w.WantStats(w.PassOf(s), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				w.WantRows(flushtest.SelectPlayers, "1 Amy -")
				w.WantDirtyAndParked(2, 0)
				st, err := w.NewEngine(w.Conn, nil).Status(t.Context())
				if err != nil || len(st.Pauses) != 1 || st.Pauses[0].Table != "queue" || !st.Pauses[0].Auto || !st.Pauses[0].Retries || st.Pauses[0].Reason == "" {
					t.Errorf("%+v, %v", st.Pauses, err)
				}
				if len(st.Held) != 1 || st.Held[0].Table != "queue" || st.Held[0].Keys != 2 || st.Oldest != st.Held[0].Oldest || st.Oldest == 0 {
					t.Errorf("%+v", st.Held)
				}
				o, err := flush.NewObserver(w.Conn, "", flushtest.JobName, "queue")
				if err != nil {
					t.Fatal(err)
				}
				seen, err := o.Status(t.Context())
				if err != nil || seen.Dirty != st.Dirty || len(seen.Held) != 1 || seen.Held[0].Keys != 2 || len(seen.Pauses) != 1 || seen.Epoch != st.Epoch {
					t.Errorf("an observer sees %+v, %v", seen, err)
				}
				if _, err := o.Begin(t.Context(), nil); err == nil || o.Run(t.Context(), nil) == nil {
					t.Error("an observer works without a database")
				}
				if now := w.Do("ZSCORE", w.Keys().Held("queue"), "queue:1"); now != marked {
					t.Errorf("put aside with the time %v, but marked at %v", now, marked)
				}
				// The next worker knows of the pause, and also puts new changes aside.
				next := w.NewSession()
				w.DoMarked("queue:3", "RPUSH", "d")
				w.DeleteMarked("queue:1")
				w.SetMarked("player:2", "name", "Bob")
				w.WantStats(w.PassOf(next), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				w.WantDirtyAndParked(3, 0)

				storetest.Exec(t, w.DB, breaks[1])
				w.Resume("queue")
				w.PassUntilFlushed(next)
				w.WantRows("SELECT id, position, item FROM queue ORDER BY id", "2 0 c;3 0 d")
				w.WantRows(flushtest.SelectPlayers, "1 Amy -;2 Bob -")
			}, flushtest.Players(), flushtest.AllSources()[6])
		})
	}
}

// TestPauseByHand: an operator pauses a mapping, and then the job.
func TestPauseByHand(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		e, s := w.NewEngine(w.Conn, nil), w.NewSession()
		pause := func(table string) {
			t.Helper()
			if err := e.Pause(t.Context(), flush.Pause{Table: table, Reason: "a test", By: "me"}); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now().Truncate(time.Second)
		pause("player")
		w.SetMarked("player:1", "name", "Ann")
		w.DoMarked("queue:1", "RPUSH", "a")
		marked := w.Do("ZSCORE", w.Keys().Dirty, "player:1")
		version := w.Do("HGET", w.Keys().Versions, "player:1")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Held: 1})
		w.WantRows(flushtest.SelectPlayers, "")
		w.WantDirtyAndParked(1, 0)
		w.WantStats(w.PassOf(s), flush.Stats{})
		st, err := e.Status(t.Context())
		if err != nil || len(st.Pauses) != 1 || st.Pauses[0].Auto || st.Pauses[0].Reason != "a test" || st.Pauses[0].By != "me" || st.Pauses[0].Since.Before(began) {
			t.Errorf("%+v, %v", st.Pauses, err)
		}
		w.SetMarked("player:2", "name", "Bob") // a change during the pause
		w.PassOf(s)
		w.SetMarked("player:2", "name", "Bea")
		w.DeleteMarked("player:3")
		w.PassOf(s)
		w.WantDirtyAndParked(3, 0)
		if now := w.Do("ZSCORE", w.Keys().Held("player"), "player:1"); now != marked {
			t.Errorf("put aside with the time %v, but marked at %v", now, marked)
		}
		if now := w.Do("HGET", w.Keys().Versions, "player:1"); now != version {
			t.Errorf("the version was %v and is %v", version, now)
		}
		w.Resume("player")
		w.PassUntilFlushed(s)
		w.WantRows(flushtest.SelectPlayers, "1 Ann -;2 Bea -")

		pause("")
		w.SetMarked("player:1", "name", "Amy")
		if _, err := s.Pass(t.Context()); err != flush.ErrPaused {
			t.Errorf("a pass of a paused job: %v", err)
		}
		w.WantDirtyAndParked(1, 0)
		w.Resume("")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 1})
		if err := e.Pause(t.Context(), flush.Pause{Table: "nothing"}); err == nil {
			t.Error("paused a table without a mapping")
		}
	}, flushtest.Players(), flushtest.AllSources()[6])
}

// TestTooManyParked: many bad rows show that the mapping is wrong.
func TestTooManyParked(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), strictPlayers())
	storetest.Exec(t, w.DB, strictTable)
	fill := func(bad int, field, value string) {
		for i := range 300 {
			w.SetMarked(fmt.Sprintf("player:%d", i), "name", "n", "points", "1", "level", "1")
			if i%(300/bad) == 0 {
				w.SetMarked(fmt.Sprintf("player:%d", i), field, value)
			}
		}
	}
	for what, f := range map[string]struct{ field, value string }{
		"the types refuse it": {"points", "x"}, "the database refuses it": {"points", "1000"},
	} {
		fill(20, f.field, f.value) // a fifteenth of the keys, and a pass may always park 20
		w.WantStats(w.Pass(), flush.Stats{Keys: 300, Upserts: 280, Parked: 20})
		w.Do("HDEL", w.Keys().Control, "proved:player") // as after an edit
		s := w.NewSession()
		fill(60, f.field, f.value)
		w.PassOf(s)
		st, err := w.NewEngine(w.Conn, nil).Status(t.Context())
		if err != nil || len(st.Pauses) != 1 || !st.Pauses[0].Auto || st.Pauses[0].Retries || !strings.Contains(st.Pauses[0].Reason, "keys can't be written, such as \"player:") || !strings.Contains(st.Pauses[0].Reason, "is the mapping right?") {
			t.Errorf("%s: %+v, %v", what, st.Pauses, err)
		}
		if st.Dirty == 0 || st.Parked > 20 {
			t.Errorf("%s: %d dirty, %d parked", what, st.Dirty, st.Parked)
		}
		w.WantStats(w.PassOf(s), flush.Stats{})

		fill(300, f.field, "7") // repaired
		w.Resume("player")
		w.PassUntilFlushed(s)
		w.WantDirtyAndParked(0, 0)
		w.WantRows("SELECT count(*), min(score), max(score) FROM player", "300 7 7")
		storetest.Exec(t, w.DB, "DELETE FROM player")
		w.Do("FLUSHALL")
		w.AcceptEmpty()
	}
	// With MaxParked 1, all keys may be parked.
	fill(300, "points", "x")
	s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.MaxParked = 1 }))
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 300, Parked: 300})
	w.WantDirtyAndParked(0, 300)
	w.RetryParked(w.AllParked()...)
	w.WantDirtyAndParked(300, 300)
}

// family has a mapping of children before the mapping of their parents.
func family() []flush.Mapping {
	m := flush.Mapping{Keys: "child:{id}", Table: "child", Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "parent", Type: flush.Int64}}}
	log := flush.Mapping{Keys: "log:{id}", Table: "log", Source: flush.Streams, Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "parent", Type: flush.Int64}}}
	return []flush.Mapping{m, log, flushtest.Players()}
}

// exactCollation has the collations that compare all bytes.
var exactCollation = map[sqlfence.Dialect]string{sqlfence.MariaDB: "utf8mb4_nopad_bin", sqlfence.MySQL: "utf8mb4_0900_bin"}

// familyWorld makes a world with the tables of family.
func familyWorld(t *testing.T, p storetest.Place, deferred string) *flushtest.World {
	t.Helper()
	w := flushtest.NewWorldOn(t, p, flushtest.StartRedis(t), family()...)
	entry := "VARCHAR(100)"
	if p.IsMySQL() {
		entry = "VARCHAR(100) CHARACTER SET utf8mb4 COLLATE " + exactCollation[p.Kind]
	}
	for name, columns := range map[string]string{"child": "id BIGINT PRIMARY KEY", "log": "id BIGINT, entry " + entry} {
		text := "CREATE TABLE " + name + " (" + columns + ", parent BIGINT, lockkeeper_version BIGINT"
		if name == "log" {
			text += ", PRIMARY KEY (id, entry)"
		}
		storetest.Exec(t, w.DB, text+", FOREIGN KEY (parent) REFERENCES player (id) "+deferred+")")
	}
	return w
}

// onFamilies runs a test on all databases, and on some that check references only at the commit.
func onFamilies(t *testing.T, test func(t *testing.T, w *flushtest.World)) {
	t.Helper()
	storetest.On(t, storetest.Kinds, func(t *testing.T, p storetest.Place) { test(t, familyWorld(t, p, "")) })
	t.Run("deferred", func(t *testing.T) {
		storetest.On(t, storetest.Kinds[:2], func(t *testing.T, p storetest.Place) { test(t, familyWorld(t, p, "DEFERRABLE INITIALLY DEFERRED")) })
	})
}

// TestForeignKeys: a row that refers to a later row waits for it, and does not hold up other
// rows.
func TestForeignKeys(t *testing.T) {
	t.Parallel()
	onFamilies(t, foreignKeys)
}

func foreignKeys(t *testing.T, w *flushtest.World) {
	s := w.NewSession()
	// Both are in one batch, and either can come first.
	w.SetMarked("child:1", "parent", "1")
	w.DoMarked("log:1", "XADD", "1-1", "parent", "1")
	w.SetMarked("player:1", "name", "Ann")
	w.PassUntilFlushed(s)
	w.WantTables(map[string]string{"id, parent FROM child": "1 1", "entry, parent FROM log": "1-1 1"})

	w.SetMarked("child:2", "parent", "2")
	w.SetMarked("child:3", "parent", "1")
	for i, parent := range []int{1, 2, 1} {
		w.DoMarked("log:1", "XADD", fmt.Sprintf("2-%d", i), "parent", fmt.Sprint(parent))
	}
	w.DoMarked("log:2", "XADD", "2-9", "parent", "1")
	w.PassOf(s)
	w.WantTables(map[string]string{"id, parent FROM child ORDER BY id": "1 1;3 1", "entry, parent FROM log WHERE id = 2": "2-9 1"})
	if st, err := w.NewEngine(w.Conn, nil).Status(t.Context()); err != nil || st.Waiting != 2 || st.Dirty != 2 || st.Parked != 0 {
		t.Errorf("%+v, %v", st, err)
	}
	w.SetMarked("player:2", "name", "Bob")
	w.PassUntilFlushed(s)
	w.WantTables(map[string]string{"id, parent FROM child ORDER BY id": "1 1;2 2;3 1", "entry, parent FROM log WHERE id = 1 ORDER BY entry": "1-1 1;2-0 1;2-1 2;2-2 1"})
	w.WantDirtyAndParked(0, 0)

	// A parent with children is not deleted until they are gone.
	w.DeleteMarked("player:2")
	w.PassOf(s)
	w.WantRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
	w.SetMarked("child:2", "parent", "1")
	storetest.Exec(t, w.DB, "DELETE FROM log WHERE parent = 2")
	w.PassUntilFlushed(s)
	w.WantRows(flushtest.SelectPlayers, "1 Ann -")
}

// TestAttemptsAreASecondApart: the passes themselves bring back a row that waits, but not at once.
func TestAttemptsAreASecondApart(t *testing.T) {
	t.Parallel()
	w := familyWorld(t, storetest.NewPlace(t, "SQLite"), "")
	w.SetMarked("child:9", "parent", "9")
	began := time.Now()
	s := w.NewSession()
	for range 3 {
		w.Await("the row is tried", func() bool { return w.PassOf(s).Held > 0 })
	}
	if took := time.Since(began); took < 2*time.Second {
		t.Errorf("three attempts took only %s", took)
	}
}

// TestParentNeverComes: a row is parked at its tenth attempt.
func TestParentNeverComes(t *testing.T) {
	t.Parallel()
	onFamilies(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		w.SetMarked("player:1", "name", "Ann")
		w.PassOf(s)
		w.SetMarked("child:9", "parent", "9")
		w.DoMarked("log:1", "XADD", "3-0", "parent", "9")
		w.DoMarked("log:1", "XADD", "3-1", "parent", "1")
		for range 10 {
			w.WantDirtyAndParked(2, 0)
			w.EndWaiting()
			w.PassOf(s)
		}
		w.WantDirtyAndParked(0, 2)
		list := w.AllParked()
		code := map[sqlfence.Dialect]string{sqlfence.SQLite: "19", sqlfence.Postgres: "23503", sqlfence.MariaDB: "1452", sqlfence.MySQL: "1452"}[w.Place.Kind]
		if len(list) != 2 || list[0].Name() != "child:9" || list[1].Name() != "log:1 entry 3-0" || list[0].Code != code || list[1].Code != code {
			t.Fatalf("parked: %+v", list)
		}
		w.WantRows("SELECT entry FROM log", "3-1")
		w.SetMarked("player:9", "name", "Ida")
		w.RetryParked(list...)
		w.PassUntilFlushed(s)
		w.WantDirtyAndParked(0, 0)
		w.WantTables(map[string]string{"id, parent FROM child": "9 9", "entry FROM log ORDER BY entry": "3-0;3-1"})
	})
}

// TestUnclearRefusal: the database refuses a row with a code that does not blame the row. The row does not hold
// up others. It is parked after ten attempts, but not while the database refuses every write.
func TestUnclearRefusal(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		code, words := "XX000", "not this one"
		switch w.Place.Kind {
		case sqlfence.Postgres:
			storetest.Exec(t, w.DB, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS
		$$ BEGIN IF NEW.score = 13 THEN RAISE 'not this one' USING ERRCODE = 'XX000'; END IF; RETURN NEW; END $$`)
			storetest.Exec(t, w.DB, "CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW EXECUTE PROCEDURE refuse()")
		case sqlfence.MariaDB, sqlfence.MySQL:
			code = "30001"
			storetest.Exec(t, w.DB, `CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW
		IF NEW.score = 13 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not this one', MYSQL_ERRNO = 30001; END IF`)
		case sqlfence.SQLite:
			code, words = "1", "malformed JSON"
			storetest.Exec(t, w.DB, "CREATE TRIGGER refuse BEFORE INSERT ON player WHEN NEW.score = 13 BEGIN SELECT json('{'); END")
		}
		s := w.NewSession()
		w.SetMarked("player:13", "points", "13")
		storetest.Exec(t, w.DB, "ALTER TABLE lockkeeper_fence RENAME TO away")
		for range 12 {
			if _, err := s.Pass(t.Context()); err == nil || !(strings.Contains(err.Error(), words) || errors.Is(err, sqlfence.ErrNoTable)) {
				t.Fatalf("a pass without the fence: %v", err)
			}
		}
		w.WantDirtyAndParked(1, 0)
		storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO lockkeeper_fence")
		for i := range 13 {
			w.SetMarked(fmt.Sprint("player:", i), "points", fmt.Sprint(i))
		}
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 14, Upserts: 13, Held: 1})
		w.WantDirtyAndParked(1, 0)
		w.PassUntilFlushed(s)
		if p := w.GetParked("player:13"); p.Code != code || !strings.Contains(p.Reason, words) {
			t.Errorf("%+v", p)
		}
	})
}

// TestBadEntries: entries after one that can't be a row are flushed.
func TestBadEntries(t *testing.T) {
	t.Parallel()
	m := flushtest.AllSources()[8]
	m.Create = false
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, `CREATE TABLE event (id BIGINT, entry VARCHAR(100), what VARCHAR(100), n BIGINT, lockkeeper_version BIGINT NOT NULL,
			PRIMARY KEY (id, entry), CONSTRAINT good CHECK (n <> 13))`)
		add := func(from, to int) {
			for i := from; i < to; i++ {
				n := fmt.Sprint(i)
				if i%50 == 7 {
					n = "seven"
				}
				w.DoMarked("events:1", "XADD", fmt.Sprintf("2-%d", i), "n", n)
			}
		}
		s := w.NewSession()
		add(0, 120)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 116, Parked: 4})
		w.WantRows("SELECT count(*) FROM event", "116")
		list := w.AllParked()
		var names []string
		for _, p := range list {
			names = append(names, p.Name())
		}
		if got := strings.Join(names, ", "); got != "events:1 entry 2-107, events:1 entry 2-13, events:1 entry 2-57, events:1 entry 2-7" {
			t.Fatalf("parked: %s", got)
		}
		if list[0].Entry != "2-107" || list[0].Key != "events:1" || list[0].Column != "n" || list[1].Code == "" {
			t.Errorf("%+v", list)
		}
		// The table is repaired, but the entries without a number are not.
		if w.Place.Kind == sqlfence.SQLite {
			storetest.Exec(t, w.DB, "ALTER TABLE event RENAME TO old")
			storetest.Exec(t, w.DB, "CREATE TABLE event (id BIGINT, entry VARCHAR(100), what VARCHAR(100), n BIGINT, lockkeeper_version BIGINT NOT NULL, PRIMARY KEY (id, entry))")
			storetest.Exec(t, w.DB, "INSERT INTO event SELECT * FROM old")
		} else {
			storetest.Exec(t, w.DB, "ALTER TABLE event DROP CONSTRAINT good")
		}
		if n, err := w.NewEngine(w.Conn, nil).RetryParked(t.Context(), list...); err != nil || n < 1 {
			t.Errorf("retried %d, %v", n, err)
		}
		w.PassOf(s)
		w.WantDirtyAndParked(0, 3)
		w.WantRows("SELECT count(*), sum(CASE WHEN n = 13 THEN 1 ELSE 0 END) FROM event", "117 1")
		if p := w.GetParked("events:1 entry 2-7"); p.Attempts != 2 {
			t.Errorf("%+v", p)
		}
		add(120, 130)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 10})
		w.WantDirtyAndParked(0, 3)
	}, m)
}

// TestNoMapping: keys that match no mapping.
func TestNoMapping(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		for i := range 50 {
			w.SetMarked(fmt.Sprintf("other:%d", i), "a", "b")
		}
		w.SetMarked("player:1", "name", "Ann")
		w.WantStats(w.Pass(), flush.Stats{Keys: 51, Upserts: 1, Parked: 50})
		w.WantParked("other:7", "no mapping fits")
		w.WantDirtyAndParked(0, 50)
	})
}

// A collation that ignores case gives two members one row. No trigger has decided that, so the key is parked.
func TestMembersWithOneRow(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "member", Type: flush.Text}}}
	flushtest.OnDatabases(t, []string{"MariaDB"}, func(t *testing.T, w *flushtest.World) {
		w.Exec("ALTER TABLE tag MODIFY member VARCHAR(20) COLLATE utf8mb4_general_ci NOT NULL")
		w.Sink = w.NewSink(w.DB)
		w.DoMarked("tags:1", "SADD", "Ann", "ann")
		w.DoMarked("tags:2", "SADD", "Bob")
		w.Pass()
		w.WantRows("SELECT id, member FROM tag ORDER BY id", "1 Ann;2 Bob")
		w.WantText(w.GetParked("tags:1").Reason, "is missing")
	}, m)
}
