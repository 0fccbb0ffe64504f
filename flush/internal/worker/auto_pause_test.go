package worker_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestParkedAgain: keys that were parked before do not pause the mapping when they are tried again or
// change, and other changes are flushed.
func TestParkedAgain(t *testing.T) {
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	s := w.NewSession()
	const keys, bad = 600, 25
	set := func(points string, every int) {
		for i := 0; i < keys; i += every {
			w.SetMarked(fmt.Sprint("player:", i), "points", points)
		}
	}
	set("1", 1)
	set("x", keys/bad)
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: keys, Upserts: keys - bad, Parked: bad})
	w.RetryParked(w.AllParked()...)
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: bad, Parked: bad})
	set("y", keys/bad)
	w.SetMarked("player:1", "points", "2")
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: bad + 1, Upserts: 1, Parked: bad})
	w.AssertDirtyAndParked(0, bad)
}

func TestNewRequiredColumnPausesItsMapping(t *testing.T) {
	t.Parallel()
	table := flushtest.LogQueue()
	table.Create = false
	custom := flush.Mapping{
		Name: "log", Keys: "log", Source: flush.Lists, Take: true,
		Values: flushtest.Columns("line text"), SQL: []string{"INSERT INTO log (line) VALUES (:line)"},
	}
	positional := custom
	positional.SQL = []string{"INSERT INTO log VALUES (:line)"}
	mirror := flush.Mapping{Keys: "log:{line}", Table: "log", Key: flushtest.Columns("line int64"), Columns: flushtest.Columns("note text")}

	for name, m := range map[string]flush.Mapping{"table": table, "sql": custom, "no column list": positional, "mirror": mirror} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
				create := "CREATE TABLE log (line bigint PRIMARY KEY, note text"
				add := func(line string) { w.SetMarked("log:"+line, "note", "a") }
				if m.Take {
					create = "CREATE TABLE log (line text"
					add = func(line string) { w.Do("RPUSH", "log", line) }
				}
				w.Exec(create + ")")
				s := w.NewSession()
				add("1")
				w.PassUntilIdle(s)

				w.Exec("DELETE FROM log", "ALTER TABLE log ADD kind int NOT NULL")
				add("2")
				w.SetMarked("player:1", "name", "Ann")
				w.PassUntilIdle(s)
				w.AssertRows(flushtest.SelectPlayers, "1 Ann -")
				if pauses := w.ReadStatus().Pauses; len(pauses) != 1 || pauses[0].Table != "log" || !pauses[0].Retries {
					t.Fatalf("got the pauses %+v, want a temporary one for log", pauses)
				}

				add("3")
				w.Exec("ALTER TABLE log DROP COLUMN kind")
				w.Resume("log")
				w.PassUntilIdle(s)
				w.PassUntilFlushed(s)
				w.AssertRows("SELECT line FROM log ORDER BY line", "2;3")
			}, m, flushtest.Players())
		})
	}
}

func TestTriggerThatBlocksAllWritesParksNothing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, body string }{
		{"maintenance", "RAISE 'closed' USING ERRCODE = '55000'"},
		{"unavailable", "RAISE 'closed for %', NEW USING ERRCODE = '57P03'"},
		{"rethrown error", "INSERT INTO gone VALUES (NEW.line); EXCEPTION WHEN OTHERS THEN RAISE USING ERRCODE = SQLSTATE"},
	} {
		t.Run(c.name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.Env) {
				w.Exec("CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+c.body+"; END $$",
					"CREATE TRIGGER guard BEFORE INSERT ON log FOR EACH ROW EXECUTE FUNCTION guard()")
				s := w.NewSession()
				w.Do("RPUSH", "log", "a", "b")
				_, err := s.Pass(t.Context())
				pauses := w.ReadStatus().Pauses
				isPaused := len(pauses) == 1 && pauses[0].Retries
				if err == nil && !isPaused {
					t.Fatalf("got no error and the pauses %+v, want a failed pass or a temporary pause", pauses)
				}

				w.Exec("DROP TRIGGER guard ON log")
				if isPaused {
					w.Resume("log")
				}
				w.PassUntilIdle(s)
				w.PassUntilFlushed(s)
				w.AssertRows("SELECT line FROM log ORDER BY line", "a;b")
			}, flushtest.LogQueue())
		})
	}
}

// TestSchemaPause: an error about the whole table pauses its mapping, and no other.
func TestSchemaPause(t *testing.T) {
	t.Parallel()
	for what, breaks := range map[string][2]string{
		"no table":  {"ALTER TABLE queue RENAME TO away", "ALTER TABLE away RENAME TO queue"},
		"no column": {"ALTER TABLE queue RENAME COLUMN item TO away", "ALTER TABLE queue RENAME COLUMN away TO item"},
	} {
		t.Run(what, func(t *testing.T) {
			flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
				s := w.NewSession()
				w.SetMarked("player:1", "name", "Ann")
				w.DoMarked("queue:1", "RPUSH", "a")
				w.RunPassWith(s)
				storetest.Exec(t, w.DB, breaks[0])
				w.DoMarked("queue:1", "RPUSH", "b")
				w.DoMarked("queue:2", "RPUSH", "c")
				w.SetMarked("player:1", "name", "Amy")
				marked := w.Do("ZSCORE", w.Keys().Dirty, "queue:1")
				w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				w.AssertRows(flushtest.SelectPlayers, "1 Amy -")
				w.AssertDirtyAndParked(2, 0)
				st, err := w.NewEngine(w.Conn, nil).Status(t.Context())
				require.NoError(t, err)
				require.Len(t, st.Pauses, 1)
				assert.Equal(t, st.Pauses[0].Table, "queue")
				assert.True(t, st.Pauses[0].Auto)
				assert.True(t, st.Pauses[0].Retries)
				assert.NotEqual(t, st.Pauses[0].Reason, "")
				require.Len(t, st.Held, 1)
				assert.Equal(t, st.Held[0].Table, "queue")
				assert.Equal(t, st.Held[0].Keys, 2)
				assert.Equal(t, st.Oldest, st.Held[0].Oldest)
				assert.NotEqual(t, st.Oldest, 0)
				o, err := flush.NewObserver(w.Conn, "", flushtest.JobName, "queue")
				require.NoError(t, err)
				seen, err := o.Status(t.Context())
				require.NoError(t, err)
				assert.Equal(t, seen.Dirty, st.Dirty)
				require.Len(t, seen.Held, 1)
				assert.Equal(t, seen.Held[0].Keys, 2)
				assert.Len(t, seen.Pauses, 1)
				assert.Equal(t, seen.Epoch, st.Epoch)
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
				w.AssertStats(w.RunPassWith(next), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				w.AssertDirtyAndParked(3, 0)

				storetest.Exec(t, w.DB, breaks[1])
				w.Resume("queue")
				w.PassUntilFlushed(next)
				w.AssertRows("SELECT id, position, item FROM queue ORDER BY id", "2 0 c;3 0 d")
				w.AssertRows(flushtest.SelectPlayers, "1 Amy -;2 Bob -")
			}, flushtest.Players(), flushtest.AllSources()[6])
		})
	}
}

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

// TestTooManyParked: many bad rows show that the mapping is wrong.
func TestTooManyParked(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), strictPlayers())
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
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 300, Upserts: 280, Parked: 20})
		w.Do("HDEL", w.Keys().Control, "proved:player") // as after an edit
		s := w.NewSession()
		fill(60, f.field, f.value)
		w.RunPassWith(s)
		st, err := w.NewEngine(w.Conn, nil).Status(t.Context())
		require.NoError(t, err, what)
		require.Len(t, st.Pauses, 1, what)
		assert.True(t, st.Pauses[0].Auto, what)
		assert.False(t, st.Pauses[0].Retries, what)
		assert.Contains(t, st.Pauses[0].Reason, "keys can't be written, such as \"player:", what)
		assert.Contains(t, st.Pauses[0].Reason, "is the mapping right?", what)
		assert.NotEqual(t, st.Dirty, 0, what)
		assert.LessOrEqual(t, st.Parked, 20, what)
		w.AssertStats(w.RunPassWith(s), flush.Stats{})

		fill(300, f.field, "7") // repaired
		w.Resume("player")
		w.PassUntilFlushed(s)
		w.AssertDirtyAndParked(0, 0)
		w.AssertRows("SELECT count(*), min(score), max(score) FROM player", "300 7 7")
		storetest.Exec(t, w.DB, "DELETE FROM player")
		w.Do("FLUSHALL")
		w.AcceptEmpty()
	}
	// With MaxParked 1, all keys may be parked.
	fill(300, "points", "x")
	s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.MaxParked = 1 }))
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 300, Parked: 300})
	w.AssertDirtyAndParked(0, 300)
	w.RetryParked(w.AllParked()...)
	w.AssertDirtyAndParked(300, 300)
}

func TestProvedMappingIsNotPaused(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	s := w.NewSession()
	for range 21 {
		w.Do("HSET", "views", "post_1", 1)
		w.RunPassWith(s)
	}
	w.Do("EVAL", "for i = 4, 103 do redis.call('HSET', 'views', 'post_' .. i, 'many') end", 0)
	w.RunPass() // of another worker
	if s := w.ReadStatus(); s.Parked != 100 || len(s.Pauses) > 0 {
		t.Errorf("got %+v", s)
	}
}

func TestMissingRowsPauseOnlyAWrongMapping(t *testing.T) {
	t.Parallel()
	for firstID, pauses := range map[int]int{3: 0, 4: 1} {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
		w.Do("EVAL", "for i = tonumber(ARGV[1]), 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0, firstID)
		w.RunPass()
		s := w.ReadStatus()
		assert.Equal(t, s.Parked, 30, firstID)
		assert.Len(t, s.Pauses, pauses, firstID)
	}
}

func TestFoundRowOutlastsTheWorkerUntilAnEdit(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_1", 1)
	w.RunPass()
	for pauses := range 2 {
		w.Do("EVAL", "for i = 4, 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0)
		w.RunPass() // of a new engine
		if s := w.ReadStatus(); len(s.Pauses) != pauses {
			t.Errorf("after %d edits: got the pauses %+v", pauses, s.Pauses)
		}
		w.Config.Mappings[0].NoRow = flush.NoRowPark
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_parked") // an increment of a parked entry says nothing new
	}
}

func TestDropNeedsOneFoundRow(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewTotals("views:{id}", true, true)
	m.NoRow = flush.NoRowDrop
	count := func(w *flushtest.Env, from, to int) {
		for id := from; id < to; id++ {
			w.Do("INCR", fmt.Sprint("views:", id))
		}
	}
	t.Run("many at once", func(t *testing.T) {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		count(w, 100, 200)
		w.RunPass()
		w.AssertPauses("post")
		w.AssertRows("SELECT count(*) FROM lockkeeper_parked", "100")
	})
	t.Run("one after the other", func(t *testing.T) {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		s := w.NewSession()
		for id := 100; id < 125; id++ {
			count(w, id, id+1)
			w.RunPassWith(s)
		}
		w.AssertRows("SELECT count(*) FROM lockkeeper_parked", "5")
	})
	t.Run("a row comes late", func(t *testing.T) {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		count(w, 1000, 1030)
		count(w, 3, 4)
		s := w.NewSession()
		w.WaitFor("all others are dropped", func() bool { return w.RunPassWith(s).Keys >= 0 && w.ReadStatus().Parked == 0 })
		w.AssertPauses()
		w.AssertRows(flushtest.SelectViews, "100;200;301")
	})
}
