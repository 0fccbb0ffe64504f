package reconcile_test

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// dumpRedisAndDatabase returns all data of Redis and of the database.
func dumpRedisAndDatabase(w *flushtest.Env) string {
	w.T.Helper()
	var all []string
	keys, err := w.Redis.Keys(w.T.Context(), "*").Result()
	require.NoError(w.T, err)
	slices.Sort(keys)
	for _, key := range keys {
		text, err := w.Redis.Dump(w.T.Context(), key).Result()
		require.NoError(w.T, err)
		all = append(all, fmt.Sprintf("%q: %x", key, text))
	}
	tables := []string{"lockkeeper_fence"}
	for _, m := range w.Config.Mappings {
		tables = append(tables, m.Table)
	}
	for _, table := range tables {
		rows := strings.Split(flushtest.QueryText(w.T, w.DB, "SELECT * FROM "+table), ";")
		slices.Sort(rows)
		all = append(all, table+": "+strings.Join(rows, ";"))
	}
	return strings.Join(all, "\n")
}

// TestPlan: a plan says what a pass would do, and changes nothing.
func TestPlan(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		const n = 12
		s := flushtest.FlushAllSources(w, n)
		e := w.NewEngine(w.Conn, nil)
		w.SetMarked("player:1", "points", "100")
		w.SetMarked("player:2", "points", "2") // the same value
		w.SetMarked("player:100", "name", "new")
		w.DeleteMarked("player:3")
		w.DeleteMarked("player:300") // it has no row
		w.SetMarked("player:4", "points", "x")
		w.SetMarked("player:5", "points", "5")
		w.Do("DEL", "player:5")
		w.SetMarked("nobody:1", "a", "b")
		w.DoMarked("tags:1", "SADD", "z")
		w.DoMarked("tags:100", "SADD", "z")
		w.DeleteMarked("queue:1")
		w.DoMarked("events:1", "XADD", "2-1", "n", "1")
		require.NoError(t, e.Pause(t.Context(), flush.Pause{Table: "board", Reason: "x"}))
		w.DoMarked("board:1", "ZADD", "9", "9")
		w.Do("SADD", w.Keys().Changed, "player:6") // not in the plan

		before := dumpRedisAndDatabase(w)
		plan, err := e.Plan(t.Context(), w.Sink, flush.PlanOptions{})
		require.NoError(t, err)
		assert.Equal(t, dumpRedisAndDatabase(w), before)
		assert.Equal(t, plan.Keys, 13)
		assert.Equal(t, plan.Unmapped, 1)
		require.Len(t, plan.Pauses, 1)
		assert.Len(t, plan.Parked, 2)
		for _, p := range plan.Tables {
			var want string
			switch p.Table {
			case "player":
				want = "insert 1 update 1 same 2 delete 1 missing 1 park 1 held 0"
			case "tag":
				want = "insert 1 update 1 same 0 delete 0 missing 0 park 0 held 0"
			case "queue":
				want = "insert 0 update 0 same 0 delete 1 missing 0 park 0 held 0"
			case "event":
				want = "insert 1 update 0 same 0 delete 0 missing 0 park 0 held 0"
			case "board":
				want = "insert 0 update 1 same 0 delete 0 missing 0 park 0 held 1"
			default:
				want = "insert 0 update 0 same 0 delete 0 missing 0 park 0 held 0"
			}
			got := fmt.Sprintf("insert %d update %d same %d delete %d missing %d park %d held %d", p.Insert, p.Update, p.Same, p.Delete, p.Missing, p.Park, p.Held)
			assert.Equal(t, got, want, p.Table)
			assert.Equal(t, p.Problem, "", p.Table)
			assert.NotEqual(t, p.SQL, "", p.Table)
			assert.Len(t, p.Changes, p.Insert+p.Update+p.Delete, p.Table)
		}
		i := slices.IndexFunc(plan.Tables[0].Changes, func(c flush.Change) bool { return c.Key == "player:1" })
		assert.GreaterOrEqual(t, i, 0)
		assert.Equal(t, plan.Tables[0].Changes[i].Do, "update")
		assert.SliceEqual(t, plan.Tables[0].Changes[i].Columns, []flush.ColumnChange{{Column: "score", Old: "1", New: "100"}})
		if few, err := e.Plan(t.Context(), w.Sink, flush.PlanOptions{Keys: 3, Changes: 1}); err != nil || few.Keys != 3 || len(few.Tables[0].Changes) > 1 {
			t.Errorf("%+v, %v", few, err)
		}
		// The pass does what the plan says.
		w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 14, Upserts: 1 + 1 + 1 + 4 + 1 + 1 + 1, Deletes: 3, Parked: 2, Missing: 1, Held: 1})

		storetest.Exec(t, w.DB, "DROP TABLE tag")
		storetest.Exec(t, w.DB, "ALTER TABLE queue DROP COLUMN item")
		w.DoMarked("tags:1", "SADD", "y")
		plan, err = e.Plan(t.Context(), w.Sink, flush.PlanOptions{})
		require.NoError(t, err)
		for _, p := range plan.Tables {
			switch p.Table {
			case "tag":
				assert.Contains(t, p.Problem, "no table")
				assert.Contains(t, p.DDL, "CREATE TABLE")
				assert.Equal(t, p.Insert, 1)
			case "queue":
				assert.Contains(t, p.Problem, "item", p)
			default:
				assert.Equal(t, p.Problem, "")
				assert.Equal(t, p.DDL, "")
			}
		}
	}, flushtest.AllSources()...)
}

// ownStatement is ViewCounts with the user's own statement.
func ownStatement(name, statement string) flush.Mapping {
	m := flushtest.ViewCounts()
	return flush.Mapping{Name: name, Keys: name, Each: m.Each, Take: true, Key: m.Key, Values: []flush.Column{{Name: "n", Type: flush.Int64}}, SQL: []string{statement}}
}

// wantPlan compares the numbers of each mapping, and returns the plan.
func wantPlan(w *flushtest.Env, o flush.PlanOptions, want ...flush.TablePlan) *flush.Plan {
	w.T.Helper()
	p, err := w.NewEngine(w.Conn, nil).Plan(w.T.Context(), w.Sink, o)
	w.RequireNoError(err)
	for i, got := range p.Tables {
		got.Table, got.SQL, got.Changes, got.Staying, got.Warnings = "", "", nil, nil, nil
		if want[i].Problem != "" && strings.Contains(got.Problem, want[i].Problem) {
			got.Problem = want[i].Problem
		}
		if !reflect.DeepEqual(got, want[i]) {
			w.T.Errorf("plan of %s: got %+v\nwant %+v", p.Tables[i].Table, got, want[i])
		}
	}
	return p
}

func TestPlanOfTake(t *testing.T) {
	t.Parallel()
	daily := flushtest.ViewKeys()
	daily.NoRow = flush.NoRowDrop
	hashes := flushtest.ViewCounts()
	hashes.Keys, hashes.Each = "post:{id}", nil
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.CreatePosts().Do("HSET", "views", "post_1", 3, "post_2", "many", "post_3", 0, "post_4", 7, "total", 1)
		w.Do("MSET", "views:mon:2", 1, "views:tue:2", 2, "views:mon:9", 1, "views:mon:x", 1)
		w.Do("HSET", "post:1", "title", "a")
		w.SetMarked("post:3", "views", "4") // its mark must not make it count twice
		w.Do("RPUSH", "log", "a", "a")
		w.Do("HSET", "own", "post_1", 5)
		w.Do("HSET", "broken", "post_1", 5)
		size := w.Do("DBSIZE")
		p := wantPlan(w, flush.PlanOptions{},
			flush.TablePlan{Update: 1, Same: 1, Park: 2, NoRow: 1, Take: 4, Stay: 1},
			flush.TablePlan{Update: 2, NoRow: 1, Drop: 1, Take: 3, Stay: 1},
			flush.TablePlan{Update: 1, Take: 1, Stay: 1},
			flush.TablePlan{Insert: 2, Take: 2},
			flush.TablePlan{Run: 1, Take: 1},
			flush.TablePlan{Held: 1, Problem: "nowhere"})
		w.AssertContains(p.Tables[0].Changes, "{views update [{views 100 103}] post_1 id = 1}")
		w.AssertContains(p.Tables[0].Staying, "views total")
		w.AssertContains(p.Tables[1].Changes, " 203}")
		w.AssertContains(p.Tables[4].Changes, "{own run [{id  1} {n  5}]")
		w.AssertContains(p.Parked, "no row with id = 4")
		w.AssertReply(fmt.Sprint(size), "DBSIZE")
		w.AssertRows("SELECT views, likes FROM post ORDER BY id", "100 0;200 0;300 0")

		w.RunPass()
		w.AssertRows("SELECT views, likes FROM post ORDER BY id", "103 5;203 0;304 0")
		w.AssertRows("SELECT count(*) FROM lockkeeper_parked", "2")
		w.AssertReply("map[total:1]", "HGETALL", "views")
	}, flushtest.ViewCounts(), daily, hashes, flushtest.LogQueue(), ownStatement("own", "UPDATE post SET likes = :n WHERE id = :id"), ownStatement("broken", "UPDATE nowhere SET n = :n WHERE id = :id"))
}

func TestPlanOfALongQueue(t *testing.T) {
	t.Parallel()
	for push, oldest := range map[string]flush.End{"RPUSH": flush.Left, "LPUSH": flush.Right} {
		m := flushtest.LogQueue()
		m.Each = &flush.Each{Oldest: oldest}
		w, args := flushtest.NewEnv(t, flushtest.StartRedis(t), m), []any{push, "log", "first"}
		for i := range 2499 {
			args = append(args, strings.Repeat("x", i))
		}
		w.Do(args...)
		before := dumpRedisAndDatabase(w)
		wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Insert: 2500, Take: 2500})
		p := wantPlan(w, flush.PlanOptions{Keys: 7, Changes: 1}, flush.TablePlan{Insert: 7, Take: 7, HasMore: true})
		if changes := p.Tables[0].Changes; len(changes) != 1 || changes[0].Columns[0].New != `"first"` || dumpRedisAndDatabase(w) != before {
			t.Errorf("the plan has written something, or has the wrong changes: %v", changes)
		}
		w.Do("CONFIG", "SET", "maxmemory", "1gb")
		w.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
		wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 2500, Problem: "allkeys-lru"})
	}
}

func TestPlanAfterARestore(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.RunPass()
	w.Do("RPUSH", "log", "b")
	w.RunPass()
	w.Exec("DELETE FROM lockkeeper_taken")
	w.Do("RPUSH", "log", "c")
	_, err := w.NewSession().Pass(t.Context())
	w.AssertContains(err, flush.ErrRestored.Error())
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "--accept-restored"})
	w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Insert: 1, Take: 1})
}

func TestPlanMakesEachRowOnce(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewKeys()
	m.Write, m.Create = "", true
	w := flushtest.NewEnv(t, flushtest.StartMiniredis(t), m)
	w.Do("MSET", "views:mon:5000001", 1, "views:tue:5000001", 1, "views:mon:5000002", 1)
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Insert: 2, Update: 1, Take: 3})
}

func TestPlanFindsAMissingRight(t *testing.T) {
	t.Parallel()
	p := storetest.NewDatabase(t, "PostgreSQL")
	w := flushtest.NewEnvOn(t, p, flushtest.StartMiniredis(t), flushtest.ViewCounts()).CreatePosts()
	w.Exec("DROP ROLE IF EXISTS planner", "CREATE ROLE planner LOGIN", "GRANT SELECT ON post TO planner")
	u, err := url.Parse(p.URL)
	w.RequireNoError(err)
	u.User = url.User("planner")
	p.URL = u.String()
	w.Sink, err = flush.NewSQL(p.Open(t), p.Kind, w.Config.Mappings)
	w.RequireNoError(err)
	w.Do("HSET", "views", "post_1", 1)
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "permission denied for table post"})
	both, err := flush.NewSQL(p.Open(t), p.Kind, []flush.Mapping{ownStatement("own", "UPDATE post SET likes = :n WHERE id = :id"), flushtest.ViewCounts()})
	w.RequireNoError(err)
	for _, want := range []string{"mapping own: ", "requires the privileges SELECT, UPDATE"} {
		w.AssertContains(both.CheckMappings(t.Context()), want)
	}
	w.Exec("GRANT UPDATE ON post TO planner")
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "permission denied for table lockkeeper_"})
	w.Exec("DROP TABLE post") // also drops the rights
}

func TestPlanChecksAMirrorsPrivilegesAndStillComparesRows(t *testing.T) {
	t.Parallel()
	p := storetest.NewDatabase(t, "PostgreSQL")
	w := flushtest.NewEnvOn(t, p, flushtest.StartMiniredis(t))
	w.SetMarked("player:1", "name", "Ann")
	w.RunPass()
	w.SetMarked("player:1", "name", "Amy")

	w.Exec("DROP ROLE IF EXISTS previewer", "CREATE ROLE previewer LOGIN", "GRANT SELECT ON player TO previewer")
	u, err := url.Parse(p.URL)
	w.RequireNoError(err)
	u.User = url.User("previewer")
	p.URL = u.String()
	w.Sink = w.NewSink(p.Open(t))
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Update: 1, Problem: "permission denied for table player"})

	w.Exec("ALTER TABLE player DROP lockkeeper_version")
	plan, err := w.NewEngine(w.Conn, nil).Plan(t.Context(), w.Sink, flush.PlanOptions{})
	w.RequireNoError(err)
	if got := plan.Tables[0].SQL; strings.Contains(got, "lockkeeper_version") {
		t.Errorf("got %s, want only the table's own columns", got)
	}

	w.Exec("GRANT INSERT, UPDATE ON player TO previewer")
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Update: 1})
	w.Exec("DROP TABLE player") // also drops the privileges
}

func TestPlanFindsFollowedKeys(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.FollowedPlayers(nil))
	w.Do("HSET", "player:1", "name", "unmarked")
	w.SetMarked("player:2", "name", "marked")
	plan, err := w.NewEngine(w.Conn, nil).Plan(t.Context(), w.Sink, flush.PlanOptions{})
	require.NoError(t, err)
	assert.Equal(t, plan.Tables[0].Insert, 2)
}
