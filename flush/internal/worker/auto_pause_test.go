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
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	s := env.NewSession()
	const keys, bad = 600, 25
	set := func(points string, every int) {
		for i := 0; i < keys; i += every {
			env.SetMarked(fmt.Sprint("player:", i), "points", points)
		}
	}
	set("1", 1)
	set("x", keys/bad)
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: keys, Upserts: keys - bad, Parked: bad})
	env.RetryParked(env.AllParked()...)
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: bad, Parked: bad})
	set("y", keys/bad)
	env.SetMarked("player:1", "points", "2")
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: bad + 1, Upserts: 1, Parked: bad})
	env.AssertDirtyAndParked(0, bad)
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
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				create := "CREATE TABLE log (line bigint PRIMARY KEY, note text"
				add := func(line string) { env.SetMarked("log:"+line, "note", "a") }
				if m.Take {
					create = "CREATE TABLE log (line text"
					add = func(line string) { env.Do("RPUSH", "log", line) }
				}
				env.Exec(create + ")")
				s := env.NewSession()
				add("1")
				env.PassUntilIdle(s)

				env.Exec("DELETE FROM log", "ALTER TABLE log ADD kind int NOT NULL")
				add("2")
				env.SetMarked("player:1", "name", "Ann")
				env.PassUntilIdle(s)
				env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
				if pauses := env.ReadStatus().Pauses; len(pauses) != 1 || pauses[0].Table != "log" || !pauses[0].Retries {
					t.Fatalf("got the pauses %+v, want a temporary one for log", pauses)
				}

				add("3")
				env.Exec("ALTER TABLE log DROP COLUMN kind")
				env.Resume("log")
				env.PassUntilIdle(s)
				env.PassUntilFlushed(s)
				env.AssertRows("SELECT line FROM log ORDER BY line", "2;3")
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
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+c.body+"; END $$",
					"CREATE TRIGGER guard BEFORE INSERT ON log FOR EACH ROW EXECUTE FUNCTION guard()")
				s := env.NewSession()
				env.Do("RPUSH", "log", "a", "b")
				_, err := s.Pass(t.Context())
				pauses := env.ReadStatus().Pauses
				isPaused := len(pauses) == 1 && pauses[0].Retries
				if err == nil && !isPaused {
					t.Fatalf("got no error and the pauses %+v, want a failed pass or a temporary pause", pauses)
				}

				env.Exec("DROP TRIGGER guard ON log")
				if isPaused {
					env.Resume("log")
				}
				env.PassUntilIdle(s)
				env.PassUntilFlushed(s)
				env.AssertRows("SELECT line FROM log ORDER BY line", "a;b")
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
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				s := env.NewSession()
				env.SetMarked("player:1", "name", "Ann")
				env.DoMarked("queue:1", "RPUSH", "a")
				env.RunPassWith(s)
				storetest.Exec(t, env.DB, breaks[0])
				env.DoMarked("queue:1", "RPUSH", "b")
				env.DoMarked("queue:2", "RPUSH", "c")
				env.SetMarked("player:1", "name", "Amy")
				marked := env.Do("ZSCORE", env.Keys().Dirty, "queue:1")
				env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				env.AssertRows(flushtest.SelectPlayers, "1 Amy -")
				env.AssertDirtyAndParked(2, 0)
				st, err := env.NewEngine(env.Conn, nil).Status(t.Context())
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
				o, err := flush.NewObserver(env.Conn, "", flushtest.JobName, "queue")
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
				if now := env.Do("ZSCORE", env.Keys().Held("queue"), "queue:1"); now != marked {
					t.Errorf("put aside with the time %v, but marked at %v", now, marked)
				}
				// The next worker knows of the pause, and also puts new changes aside.
				next := env.NewSession()
				env.DoMarked("queue:3", "RPUSH", "d")
				env.DeleteMarked("queue:1")
				env.SetMarked("player:2", "name", "Bob")
				env.AssertStats(env.RunPassWith(next), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				env.AssertDirtyAndParked(3, 0)

				storetest.Exec(t, env.DB, breaks[1])
				env.Resume("queue")
				env.PassUntilFlushed(next)
				env.AssertRows("SELECT id, position, item FROM queue ORDER BY id", "2 0 c;3 0 d")
				env.AssertRows(flushtest.SelectPlayers, "1 Amy -;2 Bob -")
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
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), strictPlayers())
	storetest.Exec(t, env.DB, strictTable)
	fill := func(bad int, field, value string) {
		for i := range 300 {
			env.SetMarked(fmt.Sprintf("player:%d", i), "name", "n", "points", "1", "level", "1")
			if i%(300/bad) == 0 {
				env.SetMarked(fmt.Sprintf("player:%d", i), field, value)
			}
		}
	}
	for what, f := range map[string]struct{ field, value string }{
		"the types refuse it": {"points", "x"}, "the database refuses it": {"points", "1000"},
	} {
		fill(20, f.field, f.value) // a fifteenth of the keys, and a pass may always park 20
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 300, Upserts: 280, Parked: 20})
		env.Do("HDEL", env.Keys().Control, "proved:player") // as after an edit
		s := env.NewSession()
		fill(60, f.field, f.value)
		env.RunPassWith(s)
		st, err := env.NewEngine(env.Conn, nil).Status(t.Context())
		require.NoError(t, err, what)
		require.Len(t, st.Pauses, 1, what)
		assert.True(t, st.Pauses[0].Auto, what)
		assert.False(t, st.Pauses[0].Retries, what)
		assert.Contains(t, st.Pauses[0].Reason, "keys can't be written, such as \"player:", what)
		assert.Contains(t, st.Pauses[0].Reason, "is the mapping right?", what)
		assert.NotEqual(t, st.Dirty, 0, what)
		assert.LessOrEqual(t, st.Parked, 20, what)
		env.AssertStats(env.RunPassWith(s), flush.Stats{})

		fill(300, f.field, "7") // repaired
		env.Resume("player")
		env.PassUntilFlushed(s)
		env.AssertDirtyAndParked(0, 0)
		env.AssertRows("SELECT count(*), min(score), max(score) FROM player", "300 7 7")
		storetest.Exec(t, env.DB, "DELETE FROM player")
		env.Do("FLUSHALL")
		env.AcceptEmpty()
	}
	// With MaxParked 1, all keys may be parked.
	fill(300, "points", "x")
	s := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.MaxParked = 1 }))
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 300, Parked: 300})
	env.AssertDirtyAndParked(0, 300)
	env.RetryParked(env.AllParked()...)
	env.AssertDirtyAndParked(300, 300)
}

func TestProvedMappingIsNotPaused(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	s := env.NewSession()
	for range 21 {
		env.Do("HSET", "views", "post_1", 1)
		env.RunPassWith(s)
	}
	env.Do("EVAL", "for i = 4, 103 do redis.call('HSET', 'views', 'post_' .. i, 'many') end", 0)
	env.RunPass() // of another worker
	if s := env.ReadStatus(); s.Parked != 100 || len(s.Pauses) > 0 {
		t.Errorf("got %+v", s)
	}
}

func TestMissingRowsPauseOnlyAWrongMapping(t *testing.T) {
	t.Parallel()
	for firstID, pauses := range map[int]int{3: 0, 4: 1} {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
		env.Do("EVAL", "for i = tonumber(ARGV[1]), 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0, firstID)
		env.RunPass()
		s := env.ReadStatus()
		assert.Equal(t, s.Parked, 30, firstID)
		assert.Len(t, s.Pauses, pauses, firstID)
	}
}

func TestFoundRowOutlastsTheWorkerUntilAnEdit(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_1", 1)
	env.RunPass()
	for pauses := range 2 {
		env.Do("EVAL", "for i = 4, 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0)
		env.RunPass() // of a new engine
		if s := env.ReadStatus(); len(s.Pauses) != pauses {
			t.Errorf("after %d edits: got the pauses %+v", pauses, s.Pauses)
		}
		env.Config.Mappings[0].NoRow = flush.NoRowPark
		storetest.Exec(t, env.DB, "DELETE FROM lockkeeper_parked") // an increment of a parked entry says nothing new
	}
}

func TestDropNeedsOneFoundRow(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewTotals("views:{id}", true, true)
	m.NoRow = flush.NoRowDrop
	count := func(env *flushtest.Env, from, to int) {
		for id := from; id < to; id++ {
			env.Do("INCR", fmt.Sprint("views:", id))
		}
	}
	t.Run("many at once", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		count(env, 100, 200)
		env.RunPass()
		env.AssertPauses("post")
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "100")
	})
	t.Run("one after the other", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		s := env.NewSession()
		for id := 100; id < 125; id++ {
			count(env, id, id+1)
			env.RunPassWith(s)
		}
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "5")
	})
	t.Run("a row comes late", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		count(env, 1000, 1030)
		count(env, 3, 4)
		s := env.NewSession()
		env.WaitFor("all others are dropped", func() bool { return env.RunPassWith(s).Keys >= 0 && env.ReadStatus().Parked == 0 })
		env.AssertPauses()
		env.AssertRows(flushtest.SelectViews, "100;200;301")
	})
}
