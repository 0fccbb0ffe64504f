package meaning_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestEditDoesNotEraseAColumn(t *testing.T) {
	t.Parallel()
	const all = "SELECT name, points FROM player ORDER BY id"
	for _, source := range []flush.Source{flush.Hashes, flush.Documents} {
		playersWith := func(columns ...string) flush.Mapping {
			return flush.Mapping{Keys: "player:{id}", Source: source, Follow: true, Table: "player", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns(columns...)}
		}
		flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
			w.Exec("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint, level bigint DEFAULT 1, note text)")
			for id := range 3 {
				if key := fmt.Sprint("player:", id); source == flush.Hashes {
					w.Do("HSET", key, "name", "p", "score", id)
				} else {
					w.Do("SET", key, fmt.Sprintf(`{"name": "p", "score": %d}`, id))
				}
			}
			w.RunPass()
			w.EditMappings(playersWith("points int64"))
			w.RunPass() // the file comes before the migration
			w.Exec("ALTER TABLE player RENAME COLUMN score TO points")
			for _, m := range []flush.Mapping{playersWith("points int64"), playersWith("name text", "points int64")} {
				w.EditMappings(m)
				pauses, err := w.NewEngine(w.Conn, nil).PreviewPauses(t.Context())
				require.NoError(t, err)
				require.Len(t, pauses, 1)
				assert.Contains(t, pauses[0].Reason, "field:")
				w.RunPass()
				w.RunPass()
				w.AssertPauses("player*")
				w.AssertRows(all, "p 0;p 1;p 2")
			}

			w.EditMappings(playersWith("name text", "points int64 score", "level int64", "note text"))
			w.PassUntilIdle(w.NewSession())
			w.AssertPauses()
			w.AssertRows(all, "p 0;p 1;p 2")

			w.EditMappings(playersWith("name text", "points int64"))
			w.RunPass()
			w.Resume("player")
			w.PassUntilFlushed(w.NewSession())
			w.AssertRows(all, "p -;p -;p -")
		}, playersWith("name text", "score int64"))
	}
}

func TestRenamedColumnIsNoticedWithFewKeys(t *testing.T) {
	t.Parallel()
	playersWith := func(c flush.Column) flush.Mapping {
		return flush.Mapping{Keys: "player:{id}", Table: "player", Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: "name", Type: flush.Text}, c}}
	}
	points := flush.Column{Name: "points", Type: flush.Int64}
	for name, prepare := range map[string]func(w *flushtest.Env){
		"the keys have expired": func(w *flushtest.Env) { w.Do("DEL", "player:1", "player:2", "player:3") },
		"most have the new field": func(w *flushtest.Env) {
			w.Do("HSET", "player:1", "points", 7)
			w.Do("HSET", "player:2", "points", 7)
		},
		"absent: keep is removed too early": func(w *flushtest.Env) {
			w.EditMappings(playersWith(flush.Column{Name: "points", Type: flush.Int64, Absent: flush.AbsentKeep}))
			w.RunPass()
			w.AssertPauses()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), playersWith(flush.Column{Name: "score", Type: flush.Int64}))
			w.Exec("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint)")
			for _, key := range []string{"player:1", "player:2", "player:3"} {
				w.SetMarked(key, "name", "p", "score", "7")
			}
			w.RunPass()
			w.Exec("ALTER TABLE player RENAME COLUMN score TO points")
			prepare(w)
			w.EditMappings(playersWith(points))
			w.RunPass()
			w.AssertPauses("player*")

			withOtherKeys := playersWith(points)
			withOtherKeys.Keys = "p:{id}"
			w.Do("HSET", "p:1", "name", "p", "score", 7)
			w.EditMappings(withOtherKeys)
			w.RunPass()
			w.RunPass()
			w.AssertPauses("player*")
		})
	}
}

func TestFirstPassThatDeletesMostRowsPauses(t *testing.T) {
	t.Parallel()
	for remedy, want := range map[string]string{"resume": "a", "load": "a;b;c", "edit": "a;b;c", "resume without the key": ""} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
			w.Exec("INSERT INTO banned (member) VALUES ('a'), ('b'), ('c')")
			if want != "" {
				w.Do("SADD", "banned", "a")
			}
			observer, err := flush.New(w.Conn, struct{ flush.Sink }{}, w.Config)
			w.RequireNoError(err)
			plan, err := observer.Plan(t.Context(), w.Sink, flush.PlanOptions{})
			w.RequireNoError(err)
			w.AssertContains(plan.WouldPause, "of the 3 rows of the table banned")
			w.RunPass()
			w.AssertPauses("banned*")
			w.AssertRows(flushtest.SelectBanned, "a;b;c")
			switch remedy {
			case "load":
				w.Load(flush.LoadOptions{})
			case "edit":
				m := flushtest.BannedSet()
				m.Missing = ""
				w.EditMappings(m)
			default:
				w.Resume("banned")
			}
			s := w.NewSession()
			w.RunPassWith(s)
			w.PassUntilIdle(s)
			w.AssertPauses()
			w.AssertRows(flushtest.SelectBanned, want)
		})
	}
}

func TestDeletesAreAddedToRunningMapping(t *testing.T) {
	t.Parallel()
	m := flushtest.Carts()
	m.Missing = ""
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	w.Do("HSET", "cart:1", "hat", 1, "cap", 2)
	w.RunPass()
	w.Do("HDEL", "cart:1", "hat")
	w.RunPass()
	w.EditMappings(flushtest.Carts())
	w.RunPass()
	w.AssertPauses()
	w.AssertRows(flushtest.SelectCarts, "1 cap 2")
}

func TestFirstPassCountsKeysThatDoNotExist(t *testing.T) {
	t.Parallel()
	for name, announce := range map[string]func(w *flushtest.Env){
		"listed":         func(w *flushtest.Env) { w.Do("SADD", "dirty", 1, 2) },
		"in transaction": func(w *flushtest.Env) { w.Do("SADD", w.Keys().Changed, "cart:1", "cart:2") },
		"marked":         func(w *flushtest.Env) { w.Do("ZADD", w.Keys().Dirty, 1, "cart:1", 2, "cart:2") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := flushtest.Carts()
			m.Follow, m.Changed = false, "dirty"
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			w.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'a', 1), (2, 'a', 1)")
			announce(w)
			for range 2 { // the first pass puts the marks aside
				_, _ = w.NewSession().Pass(t.Context()) // it reports that the members stay in their set
				w.AssertPauses("cart*")
			}
			w.AssertRows(flushtest.SelectCarts, "1 a 1;2 a 1")
		})
	}
}

func TestFirstPassCountsOnlyRowsOfItsConstants(t *testing.T) {
	t.Parallel()
	m, list := flushtest.BannedSet(), "ips"
	m.Key = []flush.Column{{Name: "list", Type: flush.Text, Constant: &list}}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	w.Exec("INSERT INTO banned (list, member) VALUES ('ips', 'a'), ('users', 'b'), ('users', 'c')")
	w.RunPass()
	w.AssertPauses("banned*")
	w.AssertRows(flushtest.SelectBanned, "a;b;c")
}

func TestMappingThatReturnsHasFirstPassAgain(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.BannedSet())
	w.Do("SADD", "banned", "a", "b")
	w.RunPass()
	w.Do("RENAME", "banned", "banned:v2")
	renamed := flushtest.BannedSet()
	renamed.Keys = "banned:v2"
	w.EditMappings(renamed)
	w.RunPass()
	w.AssertPauses()
	w.EditMappings(flushtest.BannedSet())
	for range 2 {
		w.RunPass()
		w.AssertPauses("banned*")
	}
	w.AssertRows(flushtest.SelectBanned, "a;b")
}

func TestPauseBeforeAFirstPassBlamesNoOtherJob(t *testing.T) {
	t.Parallel()
	m := flushtest.Carts()
	m.Follow, m.Changed = false, "dirty"
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	w.Exec("INSERT INTO cart (owner, sku, n) VALUES (1, 'a', 1), (2, 'a', 1)")
	w.Do("SADD", "dirty", 1, 2)
	_, err := w.NewSession().Pass(t.Context())
	require.Error(t, err)
	assert.NotContains(t, err.Error(), "another job")
	assert.Contains(t, err.Error(), "are paused: missing: delete would delete 2 of the 2 rows")
}
