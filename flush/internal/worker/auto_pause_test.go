package worker_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// parkAllowance is how many entries a mapping may park or drop before it is suspected of being wrong.
const parkAllowance = 20

func TestReparkedKeysDoNotPauseMapping(t *testing.T) {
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
	mirror := flush.Mapping{
		Keys: "log:{line}", Table: "log", Key: flushtest.Columns("line int64"), Columns: flushtest.Columns("note text"),
	}

	tests := map[string]flush.Mapping{"table": table, "sql": custom, "no column list": positional, "mirror": mirror}
	for name, m := range tests {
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
				pauses := env.ReadStatus().Pauses
				require.Len(t, pauses, 1)
				require.Equal(t, pauses[0].Table, "log")
				require.True(t, pauses[0].Retries, "the pause must be temporary")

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
	for name, body := range map[string]string{
		"maintenance":    "RAISE 'closed' USING ERRCODE = '55000'",
		"unavailable":    "RAISE 'closed for %', NEW USING ERRCODE = '57P03'",
		"rethrown error": "INSERT INTO gone VALUES (NEW.line); EXCEPTION WHEN OTHERS THEN RAISE USING ERRCODE = SQLSTATE",
	} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+body+"; END $$",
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

func TestSchemaErrorPausesOnlyItsMapping(t *testing.T) {
	t.Parallel()
	queues := flushtest.AllSources()[6]
	for name, tt := range map[string]struct{ damage, repair string }{
		"no table": {damage: "ALTER TABLE queue RENAME TO away", repair: "ALTER TABLE away RENAME TO queue"},
		"no column": {
			damage: "ALTER TABLE queue RENAME COLUMN item TO away",
			repair: "ALTER TABLE queue RENAME COLUMN away TO item",
		},
	} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				s := env.NewSession()
				env.SetMarked("player:1", "name", "Ann")
				env.DoMarked("queue:1", "RPUSH", "a")
				env.RunPassWith(s)

				env.Exec(tt.damage)
				env.DoMarked("queue:1", "RPUSH", "b")
				env.DoMarked("queue:2", "RPUSH", "c")
				env.SetMarked("player:1", "name", "Amy")
				marked := env.Do("ZSCORE", env.Keys().Dirty, "queue:1")
				env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				env.AssertRows(flushtest.SelectPlayers, "1 Amy -")
				env.AssertDirtyAndParked(2, 0)

				status := env.ReadStatus()
				require.Len(t, status.Pauses, 1)
				assert.Equal(t, status.Pauses[0].Table, "queue")
				assert.True(t, status.Pauses[0].Auto, "the pause must be automatic")
				assert.True(t, status.Pauses[0].Retries, "the pause must be temporary")
				assert.NotEqual(t, status.Pauses[0].Reason, "")
				require.Len(t, status.Held, 1)
				assert.Equal(t, status.Held[0].Table, "queue")
				assert.Equal(t, status.Held[0].Keys, 2)
				assert.Equal(t, status.Oldest, status.Held[0].Oldest)
				assert.NotEqual(t, status.Oldest, 0)

				observer, err := flush.NewObserver(env.Conn, "", flushtest.JobName, "queue")
				require.NoError(t, err)
				observed, err := observer.Status(t.Context())
				require.NoError(t, err)
				assert.Equal(t, observed.Dirty, status.Dirty)
				require.Len(t, observed.Held, 1)
				assert.Equal(t, observed.Held[0].Keys, 2)
				assert.Len(t, observed.Pauses, 1)
				assert.Equal(t, observed.Epoch, status.Epoch)
				_, err = observer.Begin(t.Context(), nil)
				require.Error(t, err, "an observer has no database")
				assert.Error(t, observer.Run(t.Context(), nil), "an observer has no database")

				assert.Equal(t, env.Do("ZSCORE", env.Keys().Held("queue"), "queue:1"), marked, "the mark keeps its time")

				// The next worker inherits the pause, and defers new changes too.
				next := env.NewSession()
				env.DoMarked("queue:3", "RPUSH", "d")
				env.DeleteMarked("queue:1")
				env.SetMarked("player:2", "name", "Bob")
				env.AssertStats(env.RunPassWith(next), flush.Stats{Keys: 3, Upserts: 1, Held: 2})
				env.AssertDirtyAndParked(3, 0)

				env.Exec(tt.repair)
				env.Resume("queue")
				env.PassUntilFlushed(next)
				env.AssertRows("SELECT id, position, item FROM queue ORDER BY id", "2 0 c;3 0 d")
				env.AssertRows(flushtest.SelectPlayers, "1 Amy -;2 Bob -")
			}, flushtest.Players(), queues)
		})
	}
}

// strictPlayers writes to strictTable, whose constraints reject some values that the column types accept.
func strictPlayers() flush.Mapping {
	m := flushtest.Players()
	m.Create = false
	m.Absent = flush.AbsentNull
	m.Columns = append(m.Columns, flush.Column{Name: "level", Type: flush.Int64})
	return m
}

// strictTable is the same table for all databases, as far as their checks agree.
const strictTable = `CREATE TABLE player (id BIGINT PRIMARY KEY,
	name VARCHAR(10) NOT NULL DEFAULT '' CHECK (length(name) <= 10),
	score BIGINT, level SMALLINT CHECK (level BETWEEN -32768 AND 32767), lockkeeper_version BIGINT NOT NULL,
	CONSTRAINT good_score CHECK (score < 1000))`

func TestTooManyBadRowsPauseMapping(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), strictPlayers())
	env.Exec(strictTable)
	const keys = 300
	// fill writes all keys, and sets the points of count of them, evenly spread.
	fill := func(count int, points string) {
		for i := range keys {
			key := fmt.Sprint("player:", i)
			env.SetMarked(key, "name", "n", "points", "1", "level", "1")
			if i%(keys/count) == 0 {
				env.SetMarked(key, "points", points)
			}
		}
	}

	for name, badPoints := range map[string]string{"wrong type": "x", "constraint violation": "1000"} {
		fill(parkAllowance, badPoints)
		env.AssertStats(env.RunPass(), flush.Stats{Keys: keys, Upserts: keys - parkAllowance, Parked: parkAllowance})

		env.Do("HDEL", env.Keys().Control, "proved:player") // as after an edit
		s := env.NewSession()
		fill(3*parkAllowance, badPoints)
		env.RunPassWith(s)

		status := env.ReadStatus()
		require.Len(t, status.Pauses, 1, name)
		pause := status.Pauses[0]
		assert.True(t, pause.Auto, "the pause must be automatic", name)
		assert.False(t, pause.Retries, "only an operator may end the pause", name)
		assert.Contains(t, pause.Reason, `keys can't be written, such as "player:`, name)
		assert.Contains(t, pause.Reason, "is the mapping right?", name)
		assert.NotEqual(t, status.Dirty, 0, name)
		assert.LessOrEqual(t, status.Parked, parkAllowance, name)
		env.AssertStats(env.RunPassWith(s), flush.Stats{})

		fill(keys, "7") // repaired
		env.Resume("player")
		env.PassUntilFlushed(s)
		env.AssertDirtyAndParked(0, 0)
		env.AssertRows("SELECT count(*), min(score), max(score) FROM player", "300 7 7")

		env.Exec("DELETE FROM player")
		env.Do("FLUSHALL")
		env.AcceptEmpty()
	}

	// With MaxParked 1, all keys may be parked.
	fill(keys, "x")
	s := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.MaxParked = 1 }))
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: keys, Parked: keys})
	env.AssertDirtyAndParked(0, keys)
	env.RetryParked(env.AllParked()...)
	env.AssertDirtyAndParked(keys, keys)
}

func TestProvedMappingIsNotPaused(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	s := env.NewSession()
	for range parkAllowance + 1 {
		env.Do("HSET", "views", "post_1", 1)
		env.RunPassWith(s)
	}

	env.Do("EVAL", "for i = 4, 103 do redis.call('HSET', 'views', 'post_' .. i, 'many') end", 0)
	env.RunPass() // of another worker

	status := env.ReadStatus()
	assert.Equal(t, status.Parked, 100)
	assert.Len(t, status.Pauses, 0)
}

func TestMissingRowsPauseOnlyAWrongMapping(t *testing.T) {
	t.Parallel()
	const viewPosts = "for i = tonumber(ARGV[1]), 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end"
	for name, tt := range map[string]struct{ firstID, wantPauses int }{
		"one row exists": {firstID: 3, wantPauses: 0},
		"no row exists":  {firstID: 4, wantPauses: 1},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
			env.Do("EVAL", viewPosts, 0, tt.firstID)

			env.RunPass()

			status := env.ReadStatus()
			assert.Equal(t, status.Parked, 30)
			assert.Len(t, status.Pauses, tt.wantPauses)
		})
	}
}

func TestFoundRowOutlastsTheWorkerUntilAnEdit(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_1", 1)
	env.RunPass()

	const viewMissingPosts = "for i = 4, 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end"
	env.Do("EVAL", viewMissingPosts, 0)
	env.RunPass() // uses a new engine
	assert.Len(t, env.ReadStatus().Pauses, 0)

	env.Config.Mappings[0].NoRow = flush.NoRowPark
	env.Exec("DELETE FROM lockkeeper_parked") // entries that are already parked wouldn't count
	env.Do("EVAL", viewMissingPosts, 0)
	env.RunPass()
	assert.Len(t, env.ReadStatus().Pauses, 1, "after the edit")
}

func TestDropNeedsOneFoundRow(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewIncrements("views:{id}")
	m.NoRow = flush.NoRowDrop
	viewPosts := func(env *flushtest.Env, from, to int) {
		for id := from; id < to; id++ {
			env.Do("INCR", fmt.Sprint("views:", id))
		}
	}

	t.Run("many at once", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		viewPosts(env, 100, 200)
		env.RunPass()
		env.AssertPauses("post")
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "100")
	})

	t.Run("one after the other", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		s := env.NewSession()
		for id := 100; id < 100+parkAllowance+5; id++ {
			viewPosts(env, id, id+1)
			env.RunPassWith(s)
		}
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "5")
	})

	t.Run("a row comes late", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
		viewPosts(env, 1000, 1030)
		viewPosts(env, 3, 4)
		s := env.NewSession()
		env.WaitFor("all others are dropped", func() bool {
			env.RunPassWith(s)
			return env.ReadStatus().Parked == 0
		})
		env.AssertPauses()
		env.AssertRows(flushtest.SelectViews, "100;200;301")
	})
}
