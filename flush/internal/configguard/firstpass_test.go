package configguard_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestEditDoesNotEraseAColumn(t *testing.T) {
	t.Parallel()
	const selectAll = "SELECT name, points FROM player ORDER BY id"
	for _, source := range []flush.Source{flush.Hashes, flush.Documents} {
		playersWith := func(columns ...string) flush.Mapping {
			return flush.Mapping{
				Keys: "player:{id}", Source: source, Follow: true, Table: "player", Absent: flush.AbsentNull,
				Key:     flushtest.Columns("id int64"),
				Columns: flushtest.Columns(columns...),
			}
		}
		flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
			env.Exec("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint, " +
				"level bigint DEFAULT 1, note text)")
			for id := range 3 {
				if key := fmt.Sprint("player:", id); source == flush.Hashes {
					env.Do("HSET", key, "name", "p", "score", id)
				} else {
					env.Do("SET", key, fmt.Sprintf(`{"name": "p", "score": %d}`, id))
				}
			}
			env.RunPass()

			env.EditMappings(playersWith("points int64"))
			env.RunPass() // the config file changes before the migration
			env.Exec("ALTER TABLE player RENAME COLUMN score TO points")
			for _, m := range []flush.Mapping{playersWith("points int64"), playersWith("name text", "points int64")} {
				env.EditMappings(m)
				pauses, err := env.NewEngine(env.Conn, nil).PreviewPauses(t.Context())
				require.NoError(t, err)
				require.Len(t, pauses, 1)
				assert.Contains(t, pauses[0].Reason, "field:")
				env.RunPass()
				env.RunPass()
				env.AssertPauses("player*")
				env.AssertRows(selectAll, "p 0;p 1;p 2")
			}

			env.EditMappings(playersWith("name text", "points int64 score", "level int64", "note text"))
			env.PassUntilIdle(env.NewSession())
			env.AssertPauses()
			env.AssertRows(selectAll, "p 0;p 1;p 2")

			env.EditMappings(playersWith("name text", "points int64"))
			env.RunPass()
			env.Resume("player")
			env.PassUntilFlushed(env.NewSession())
			env.AssertRows(selectAll, "p -;p -;p -")
		}, playersWith("name text", "score int64"))
	}
}

func TestRenamedColumnIsNoticedWithFewKeys(t *testing.T) {
	t.Parallel()
	playersWith := func(c flush.Column) flush.Mapping {
		return flush.Mapping{
			Keys: "player:{id}", Table: "player", Absent: flush.AbsentNull,
			Key:     flushtest.Columns("id int64"),
			Columns: []flush.Column{{Name: "name", Type: flush.Text}, c},
		}
	}
	points := flush.Column{Name: "points", Type: flush.Int64}
	for name, prepare := range map[string]func(env *flushtest.Env){
		"the keys have expired": func(env *flushtest.Env) { env.Do("DEL", "player:1", "player:2", "player:3") },
		"most have the new field": func(env *flushtest.Env) {
			env.Do("HSET", "player:1", "points", 7)
			env.Do("HSET", "player:2", "points", 7)
		},
		"absent: keep is removed too early": func(env *flushtest.Env) {
			env.EditMappings(playersWith(flush.Column{Name: "points", Type: flush.Int64, Absent: flush.AbsentKeep}))
			env.RunPass()
			env.AssertPauses()
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), playersWith(flush.Column{
				Name: "score", Type: flush.Int64,
			}))
			env.Exec("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint)")
			for _, key := range []string{"player:1", "player:2", "player:3"} {
				env.SetMarked(key, "name", "p", "score", "7")
			}
			env.RunPass()

			env.Exec("ALTER TABLE player RENAME COLUMN score TO points")
			prepare(env)
			env.EditMappings(playersWith(points))
			env.RunPass()
			env.AssertPauses("player*")

			withOtherKeys := playersWith(points)
			withOtherKeys.Keys = "p:{id}"
			env.Do("HSET", "p:1", "name", "p", "score", 7)
			env.EditMappings(withOtherKeys)
			env.RunPass()
			env.RunPass()
			env.AssertPauses("player*")
		})
	}
}

func TestFirstPassThatDeletesMostRowsPauses(t *testing.T) {
	t.Parallel()
	for remedy, want := range map[string]string{
		"resume":                 "a",
		"load":                   "a;b;c",
		"edit":                   "a;b;c",
		"resume without the key": "",
	} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
			env.Exec("INSERT INTO banned (member) VALUES ('a'), ('b'), ('c')")
			if want != "" {
				env.Do("SADD", "banned", "a")
			}

			observer, err := flush.New(env.Conn, struct{ flush.Sink }{}, env.Config)
			env.RequireNoError(err)
			plan, err := observer.Plan(t.Context(), env.Sink, flush.PlanOptions{})
			env.RequireNoError(err)
			env.AssertContains(plan.WouldPause, "of the 3 rows of the table banned")

			env.RunPass()
			env.AssertPauses("banned*")
			env.AssertRows(flushtest.SelectBanned, "a;b;c")

			switch remedy {
			case "load":
				env.Load(flush.LoadOptions{})
			case "edit":
				m := flushtest.BannedSet()
				m.Missing = flush.Keep
				env.EditMappings(m)
			default:
				env.Resume("banned")
			}
			session := env.NewSession()
			env.RunPassWith(session)
			env.PassUntilIdle(session)

			env.AssertPauses()
			env.AssertRows(flushtest.SelectBanned, want)
		})
	}
}

func TestDeletesAreAddedToRunningMapping(t *testing.T) {
	t.Parallel()
	m := flushtest.Carts()
	m.Missing = flush.Keep
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "cart:1", "hat", 1, "cap", 2)
	env.RunPass()
	env.Do("HDEL", "cart:1", "hat")
	env.RunPass()

	env.EditMappings(flushtest.Carts())
	env.RunPass()

	env.AssertPauses()
	env.AssertRows(flushtest.SelectCarts, "1 cap 2")
}

func TestFirstPassCountsKeysThatDoNotExist(t *testing.T) {
	t.Parallel()
	for name, announce := range map[string]func(env *flushtest.Env){
		"listed":         func(env *flushtest.Env) { env.Do("SADD", "dirty", 1, 2) },
		"in transaction": func(env *flushtest.Env) { env.Do("SADD", env.Keys().Changed, "cart:1", "cart:2") },
		"marked":         func(env *flushtest.Env) { env.Do("ZADD", env.Keys().Dirty, 1, "cart:1", 2, "cart:2") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := flushtest.Carts()
			m.Follow, m.Changed = false, "dirty"
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			env.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'a', 1), (2, 'a', 1)")
			announce(env)

			for range 2 { // the first pass puts the marks aside
				_, _ = env.NewSession().Pass(t.Context()) // it reports that the members stay in their set
				env.AssertPauses("cart*")
			}
			env.AssertRows(flushtest.SelectCarts, "1 a 1;2 a 1")
		})
	}
}

func TestFirstPassCountsOnlyRowsOfItsConstants(t *testing.T) {
	t.Parallel()
	m := flushtest.BannedSet()
	list := "ips"
	m.Key = []flush.Column{{Name: "list", Type: flush.Text, Constant: &list}}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Exec("INSERT INTO banned (list, member) VALUES ('ips', 'a'), ('users', 'b'), ('users', 'c')")

	env.RunPass()

	env.AssertPauses("banned*")
	env.AssertRows(flushtest.SelectBanned, "a;b;c")
}

func TestMappingThatReturnsHasFirstPassAgain(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	env.Do("SADD", "banned", "a", "b")
	env.RunPass()

	env.Do("RENAME", "banned", "banned:v2")
	renamed := flushtest.BannedSet()
	renamed.Keys = "banned:v2"
	env.EditMappings(renamed)
	env.RunPass()
	env.AssertPauses()

	env.EditMappings(flushtest.BannedSet())
	for range 2 {
		env.RunPass()
		env.AssertPauses("banned*")
	}
	env.AssertRows(flushtest.SelectBanned, "a;b")
}

func TestPauseBeforeAFirstPassBlamesNoOtherJob(t *testing.T) {
	t.Parallel()
	m := flushtest.Carts()
	m.Follow, m.Changed = false, "dirty"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'a', 1), (2, 'a', 1)")
	env.Do("SADD", "dirty", 1, 2)

	_, err := env.NewSession().Pass(t.Context())

	require.Error(t, err)
	assert.NotContains(t, err.Error(), "another job")
	assert.Contains(t, err.Error(), "are paused: missing: delete would delete 2 of the 2 rows")
}

func TestMassDeleteIsCheckedAgainAfterDataLoss(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*testing.T, *redistest.Server){
		"FLUSHALL":       func(t *testing.T, server *redistest.Server) { server.Do(t, "FLUSHALL") },
		"older snapshot": func(_ *testing.T, server *redistest.Server) { server.Restart() },
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.BannedSet())
			session := env.NewSession()
			env.RunPassWith(session)
			server.Do(t, "SAVE")
			env.Do("SADD", "banned", "a", "b", "c")
			env.RunPassWith(session)

			lose(t, server)
			env.DoMarked("banned", "SADD", "new")
			env.RequireHalted(session)
			env.AcceptEmpty()
			_, _ = session.Pass(t.Context()) // the session ends if Redis has lost its epoch
			session = env.NewSession()
			env.RunPassWith(session)

			env.AssertPauses("banned*")
			env.AssertRows(flushtest.SelectBanned, "a;b;c")

			env.Resume("banned")
			env.RunPassWith(session)
			env.PassUntilIdle(session)
			env.AssertRows(flushtest.SelectBanned, "new")

			env.Do("DEL", "banned") // without another loss, deletes need no confirmation
			env.RunPass()
			env.AssertPauses()
		})
	}
}

func TestDataLossDoesNotPauseNeedlessly(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		acceptsEmpty bool
		recovery     func(env *flushtest.Env)
		want         string
	}{
		"accept_empty":            {acceptsEmpty: true, recovery: func(*flushtest.Env) {}, want: "new"},
		"the entries were loaded": {recovery: func(env *flushtest.Env) { env.Load(flush.LoadOptions{}) }, want: "a;b;c;new"},
		"most entries are back": {want: "a;b;new", recovery: func(env *flushtest.Env) {
			env.Do("SADD", "banned", "a", "b")
			env.AcceptEmpty()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
			env.Config.AcceptEmpty = tt.acceptsEmpty
			env.Do("SADD", "banned", "a", "b", "c")
			session := env.NewSession()
			env.RunPassWith(session)

			env.Do("FLUSHALL")
			_, _ = session.Pass(t.Context()) // detects the loss
			tt.recovery(env)
			env.Do("SADD", "banned", "new")
			env.RunPass()

			env.AssertPauses()
			env.AssertRows(flushtest.SelectBanned, tt.want)
		})
	}
}
