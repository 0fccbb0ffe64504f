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
func dumpRedisAndDatabase(env *flushtest.Env) string {
	env.T.Helper()
	var all []string
	keys, err := env.Redis.Keys(env.T.Context(), "*").Result()
	require.NoError(env.T, err)
	slices.Sort(keys)
	for _, key := range keys {
		text, err := env.Redis.Dump(env.T.Context(), key).Result()
		require.NoError(env.T, err)
		all = append(all, fmt.Sprintf("%q: %x", key, text))
	}

	tables := []string{"lockkeeper_fence"}
	for _, m := range env.Config.Mappings {
		tables = append(tables, m.Table)
	}
	for _, table := range tables {
		rows := strings.Split(flushtest.QueryText(env.T, env.DB, "SELECT * FROM "+table), ";")
		slices.Sort(rows)
		all = append(all, table+": "+strings.Join(rows, ";"))
	}
	return strings.Join(all, "\n")
}

// A plan predicts what a pass would do, and changes nothing.
func TestPlan(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const n = 12
		session := flushtest.FlushAllSources(env, n)
		engine := env.NewEngine(env.Conn, nil)
		env.SetMarked("player:1", "points", "100")
		env.SetMarked("player:2", "points", "2") // the same value
		env.SetMarked("player:100", "name", "new")
		env.DeleteMarked("player:3")
		env.DeleteMarked("player:300") // it has no row
		env.SetMarked("player:4", "points", "x")
		env.SetMarked("player:5", "points", "5")
		env.Do("DEL", "player:5")
		env.SetMarked("nobody:1", "a", "b")
		env.DoMarked("tags:1", "SADD", "z")
		env.DoMarked("tags:100", "SADD", "z")
		env.DeleteMarked("queue:1")
		env.DoMarked("events:1", "XADD", "2-1", "n", "1")
		require.NoError(t, engine.Pause(t.Context(), flush.Pause{Table: "board", Reason: "x"}))
		env.DoMarked("board:1", "ZADD", "9", "9")
		env.Do("SADD", env.Keys().Changed, "player:6") // not in the plan

		before := dumpRedisAndDatabase(env)
		plan, err := engine.Plan(t.Context(), env.Sink, flush.PlanOptions{})
		require.NoError(t, err)
		assert.Equal(t, dumpRedisAndDatabase(env), before, "a plan must change nothing")
		assert.Equal(t, plan.Keys, 13)
		assert.Equal(t, plan.Unmapped, 1)
		require.Len(t, plan.Pauses, 1)
		assert.Len(t, plan.Parked, 2)

		type counts struct{ insert, update, same, delete, missing, park, held int }
		want := map[string]counts{ // all zero for the other tables
			"player": {insert: 1, update: 1, same: 2, delete: 1, missing: 1, park: 1},
			"tag":    {insert: 1, update: 1},
			"queue":  {delete: 1},
			"event":  {insert: 1},
			"board":  {update: 1, held: 1},
		}
		for _, p := range plan.Tables {
			got := counts{p.Insert, p.Update, p.Same, p.Delete, p.Missing, p.Park, p.Held}
			assert.Equal(t, got, want[p.Table], p.Table)
			assert.Equal(t, p.Problem, "", p.Table)
			assert.NotEqual(t, p.SQL, "", p.Table)
			assert.Len(t, p.Changes, p.Insert+p.Update+p.Delete, p.Table)
		}

		changes := plan.Tables[0].Changes
		i := slices.IndexFunc(changes, func(c flush.Change) bool { return c.Key == "player:1" })
		require.GreaterOrEqual(t, i, 0, changes)
		assert.Equal(t, changes[i].Do, "update")
		assert.SliceEqual(t, changes[i].Columns, []flush.ColumnChange{{Column: "score", Old: "1", New: "100"}})

		limited, err := engine.Plan(t.Context(), env.Sink, flush.PlanOptions{Keys: 3, Changes: 1})
		require.NoError(t, err)
		assert.Equal(t, limited.Keys, 3)
		assert.LessOrEqual(t, len(limited.Tables[0].Changes), 1)

		// The pass does what the plan says.
		env.AssertStats(env.RunPassWith(session), flush.Stats{
			Keys: 14, Upserts: 1 + 1 + 1 + 4 + 1 + 1 + 1, Deletes: 3, Parked: 2, Missing: 1, Held: 1,
		})

		env.Exec("DROP TABLE tag")
		env.Exec("ALTER TABLE queue DROP COLUMN item")
		env.DoMarked("tags:1", "SADD", "y")
		plan, err = engine.Plan(t.Context(), env.Sink, flush.PlanOptions{})
		require.NoError(t, err)
		for _, p := range plan.Tables {
			switch p.Table {
			case "tag":
				assert.Contains(t, p.Problem, "no table")
				assert.Contains(t, p.DDL, "CREATE TABLE")
				assert.Equal(t, p.Insert, 1)
			case "queue":
				assert.Contains(t, p.Problem, "item")
			default:
				assert.Equal(t, p.Problem, "", p.Table)
				assert.Equal(t, p.DDL, "", p.Table)
			}
		}
	}, flushtest.AllSources()...)
}

// customSQL is ViewCounts with the user's own statement.
func customSQL(name, statement string) flush.Mapping {
	m := flushtest.ViewCounts()
	return flush.Mapping{
		Name: name, Keys: name, Each: m.Each, Take: true,
		Key:    m.Key,
		Values: []flush.Column{{Name: "n", Type: flush.Int64}},
		NoRow:  flush.NoRowDrop,
		SQL:    []string{statement},
	}
}

// assertPlan checks the counts of each mapping, and returns the plan.
func assertPlan(env *flushtest.Env, o flush.PlanOptions, want ...flush.TablePlan) *flush.Plan {
	env.T.Helper()
	p, err := env.NewEngine(env.Conn, nil).Plan(env.T.Context(), env.Sink, o)
	env.RequireNoError(err)
	for i, got := range p.Tables {
		got.Table, got.SQL = "", ""
		got.Changes, got.Staying, got.Warnings = nil, nil, nil
		if want[i].Problem != "" && strings.Contains(got.Problem, want[i].Problem) {
			got.Problem = want[i].Problem
		}
		if !reflect.DeepEqual(got, want[i]) {
			env.T.Errorf("plan of %s: got %+v\nwant %+v", p.Tables[i].Table, got, want[i])
		}
	}
	return p
}

func TestPlanPredictsWhatIsConsumed(t *testing.T) {
	t.Parallel()
	daily := flushtest.ViewKeys()
	daily.NoRow = flush.NoRowDrop
	hashes := flushtest.ViewCounts()
	hashes.Keys, hashes.Each = "post:{id}", nil
	working := customSQL("own", "UPDATE post SET likes = :n WHERE id = :id")
	broken := customSQL("broken", "UPDATE nowhere SET n = :n WHERE id = :id")
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Do("HSET", "views", "post_1", 3, "post_2", "many", "post_3", 0, "post_4", 7, "total", 1)
		env.Do("MSET", "views:mon:2", 1, "views:tue:2", 2, "views:mon:9", 1, "views:mon:x", 1)
		env.Do("HSET", "post:1", "title", "a")
		env.SetMarked("post:3", "views", "4") // its mark must not make it count twice
		env.Do("RPUSH", "log", "a", "a")
		env.Do("HSET", "own", "post_1", 5)
		env.Do("HSET", "broken", "post_1", 5)
		size := env.Do("DBSIZE")

		p := assertPlan(env, flush.PlanOptions{},
			flush.TablePlan{Update: 1, Same: 1, Park: 2, NoRow: 1, Take: 4, Stay: 1},
			flush.TablePlan{Update: 2, NoRow: 1, Drop: 1, Take: 3, Stay: 1},
			flush.TablePlan{Update: 1, Take: 1, Stay: 1},
			flush.TablePlan{Insert: 2, Take: 2},
			flush.TablePlan{Run: 1, Take: 1},
			flush.TablePlan{Held: 1, Problem: "nowhere"})
		env.AssertContains(p.Tables[0].Changes, "{views update [{views 100 103}] post_1 id = 1}")
		env.AssertContains(p.Tables[0].Staying, "views total")
		env.AssertContains(p.Tables[1].Changes, " 203}")
		env.AssertContains(p.Tables[4].Changes, "{own run [{id  1} {n  5}]")
		env.AssertContains(p.Parked, "no row with id = 4")
		env.AssertReply(fmt.Sprint(size), "DBSIZE")
		env.AssertRows("SELECT views, likes FROM post ORDER BY id", "100 0;200 0;300 0")

		env.RunPass()
		env.AssertRows("SELECT views, likes FROM post ORDER BY id", "103 5;203 0;304 0")
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "2")
		env.AssertReply("map[total:1]", "HGETALL", "views")
	}, flushtest.ViewCounts(), daily, hashes, flushtest.LogQueue(), working, broken)
}

func TestPlanReadsLongQueueFromOldestEnd(t *testing.T) {
	t.Parallel()
	for push, oldest := range map[string]flush.End{"RPUSH": flush.Left, "LPUSH": flush.Right} {
		t.Run(push, func(t *testing.T) {
			m := flushtest.LogQueue()
			m.Each = &flush.Each{Oldest: oldest}
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			args := []any{push, "log", "first"}
			for i := range 2499 {
				args = append(args, strings.Repeat("x", i))
			}
			env.Do(args...)
			before := dumpRedisAndDatabase(env)

			assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Insert: 2500, Take: 2500})
			p := assertPlan(env, flush.PlanOptions{Keys: 7, Changes: 1}, flush.TablePlan{
				Insert: 7, Take: 7, HasMore: true,
			})
			changes := p.Tables[0].Changes
			require.Len(t, changes, 1)
			assert.Equal(t, changes[0].Columns[0].New, `"first"`)
			assert.True(t, dumpRedisAndDatabase(env) == before, "a plan must change nothing") // too large to print

			env.Do("CONFIG", "SET", "maxmemory", "1gb")
			env.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
			assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Held: 2500, Problem: "allkeys-lru"})
		})
	}
}

func TestPlanReportsHaltAfterRestore(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", "a")
	env.RunPass()
	env.Do("RPUSH", "log", "b")
	env.RunPass()

	env.Exec("DELETE FROM lockkeeper_taken")
	env.Do("RPUSH", "log", "c")
	_, err := env.NewSession().Pass(t.Context())
	env.AssertContains(err, flush.ErrRestored.Error())
	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "--accept-restored"})

	env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptRestored(t.Context()))
	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Insert: 1, Take: 1})
}

func TestPlanInsertsEachRowOnce(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewKeys()
	m.Write, m.Create = "", true
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), m)
	env.Do("MSET", "views:mon:5000001", 1, "views:tue:5000001", 1, "views:mon:5000002", 1)

	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Insert: 2, Update: 1, Take: 3})
}

func TestPlanSaysThatUpdatesWaitForPendingInserts(t *testing.T) {
	t.Parallel()
	id := flushtest.Columns("id int64")
	inserts := flush.Mapping{
		Name: "new", Keys: "new", Source: flush.Lists, Each: &flush.Each{Value: "{id}"}, Take: true, Table: "post", Columns: id,
	}
	edits := flush.Mapping{
		Name: "edits", Keys: "likes:{id}", Source: flush.Strings, Take: true, Table: "post", Write: flush.Update,
		Key: id, Columns: []flush.Column{{Name: "likes", Type: flush.Int64, Merge: flush.Add}},
	}
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), inserts, edits)
	env.Exec("CREATE TABLE post (id BIGINT PRIMARY KEY, likes BIGINT)")
	env.Do("SET", "likes:5000001", 1)
	counts := flush.TablePlan{Park: 1, NoRow: 1, Take: 1}

	plan := assertPlan(env, flush.PlanOptions{}, flush.TablePlan{}, counts)
	require.Len(t, plan.Parked, 1)
	assert.Contains(t, plan.Parked[0].Reason, "write: upsert")

	env.Do("RPUSH", "new", 5000001)

	plan = assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Insert: 1, Take: 1}, counts)
	require.Len(t, plan.Parked, 1)
	assert.Contains(t, plan.Parked[0].Reason, "it waits for the mapping new")
	assert.Contains(t, fmt.Sprint(plan.Findings), "they wait for the mapping new")
	assert.NotContains(t, fmt.Sprint(plan.Parked, plan.Findings), "upsert")
	assert.NotContains(t, fmt.Sprint(plan.Parked, plan.Findings), "no_row: drop")

	env.Exec("INSERT INTO post VALUES (1, 0), (2, 0)")
	env.Do("MSET", "likes:1", 1, "likes:2", 1)

	plan = assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Insert: 1, Take: 1}, flush.TablePlan{Update: 2, Park: 1, NoRow: 1, Take: 3})
	require.Len(t, plan.Parked, 1)
	assert.Contains(t, plan.Parked[0].Reason, "it waits for the mapping new")
	assert.NotContains(t, fmt.Sprint(plan.Findings), "has no row", "most updates find their rows")
}

func TestPlanReportsMissingPrivileges(t *testing.T) {
	t.Parallel()
	database := storetest.NewDatabase(t, "PostgreSQL")
	env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), flushtest.ViewCounts()).CreatePosts()
	env.Exec("DROP ROLE IF EXISTS planner", "CREATE ROLE planner LOGIN", "GRANT SELECT ON post TO planner")
	u, err := url.Parse(database.URL)
	env.RequireNoError(err)
	u.User = url.User("planner")
	database.URL = u.String()
	env.Sink, err = flush.NewSQL(database.Open(t), database.Kind, env.Config.Mappings)
	env.RequireNoError(err)

	env.Do("HSET", "views", "post_1", 1)
	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "permission denied for table post"})

	both, err := flush.NewSQL(database.Open(t), database.Kind, []flush.Mapping{
		customSQL("own", "UPDATE post SET likes = :n WHERE id = :id"), flushtest.ViewCounts(),
	})
	env.RequireNoError(err)
	for _, want := range []string{"mapping own: ", "requires the privileges SELECT, UPDATE"} {
		env.AssertContains(both.CheckMappings(t.Context()), want)
	}

	env.Exec("GRANT UPDATE ON post TO planner")
	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "permission denied for table lockkeeper_"})
	env.Exec("DROP TABLE post") // also drops the privileges
}

func TestPlanChecksAMirrorsPrivilegesAndStillComparesRows(t *testing.T) {
	t.Parallel()
	database := storetest.NewDatabase(t, "PostgreSQL")
	env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t))
	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()
	env.SetMarked("player:1", "name", "Amy")

	env.Exec("DROP ROLE IF EXISTS previewer", "CREATE ROLE previewer LOGIN", "GRANT SELECT ON player TO previewer")
	u, err := url.Parse(database.URL)
	env.RequireNoError(err)
	u.User = url.User("previewer")
	database.URL = u.String()
	env.Sink = env.NewSink(database.Open(t))
	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Update: 1, Problem: "permission denied for table player"})

	env.Exec("ALTER TABLE player DROP lockkeeper_version")
	plan, err := env.NewEngine(env.Conn, nil).Plan(t.Context(), env.Sink, flush.PlanOptions{})
	env.RequireNoError(err)
	assert.NotContains(t, plan.Tables[0].SQL, "lockkeeper_version", "the SQL must use only existing columns")

	env.Exec("GRANT INSERT, UPDATE ON player TO previewer")
	assertPlan(env, flush.PlanOptions{}, flush.TablePlan{Update: 1})
	env.Exec("DROP TABLE player") // also drops the privileges
}

func TestPlanFindsFollowedKeys(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.FollowedPlayers(nil))
	env.Do("HSET", "player:1", "name", "unmarked")
	env.SetMarked("player:2", "name", "marked")

	plan, err := env.NewEngine(env.Conn, nil).Plan(t.Context(), env.Sink, flush.PlanOptions{})

	require.NoError(t, err)
	assert.Equal(t, plan.Tables[0].Insert, 2)
}
