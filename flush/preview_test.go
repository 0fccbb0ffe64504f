package flush_test

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// absoluteCounts sets a column of existing rows to the fields of one hash.
func absoluteCounts(column string, merge flush.Merge) flush.Mapping {
	m := flushtest.ViewCounts()
	m.Name, m.Keys, m.Take, m.Each.Name = column, "counts", false, column+"_{id}"
	m.Columns = []flush.Column{{Name: column, Type: flush.Int64, Merge: merge}}
	return m
}

// ownStatement is ViewCounts with the user's own statement.
func ownStatement(name, statement string) flush.Mapping {
	m := flushtest.ViewCounts()
	return flush.Mapping{Name: name, Keys: name, Each: m.Each, Take: true, Key: m.Key, Values: []flush.Column{{Name: "n", Type: flush.Int64}}, SQL: []string{statement}}
}

// wantPlan compares the numbers of each mapping, and returns the plan.
func wantPlan(w *flushtest.World, o flush.PlanOptions, want ...flush.TablePlan) *flush.Plan {
	w.T.Helper()
	p, err := w.NewEngine(w.Conn, nil).Plan(w.T.Context(), w.Sink, o)
	w.Must(err)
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
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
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
		w.WantText(p.Tables[0].Changes, "{views update [{views 100 103}] post_1 id = 1}")
		w.WantText(p.Tables[0].Staying, "views total")
		w.WantText(p.Tables[1].Changes, " 203}")
		w.WantText(p.Tables[4].Changes, "{own run [{id  1} {n  5}]")
		w.WantText(p.Parked, "no row with id = 4")
		w.WantReply(fmt.Sprint(size), "DBSIZE")
		w.WantRows("SELECT views, likes FROM post ORDER BY id", "100 0;200 0;300 0")

		w.Pass()
		w.WantRows("SELECT views, likes FROM post ORDER BY id", "103 5;203 0;304 0")
		w.WantRows("SELECT count(*) FROM lockkeeper_parked", "2")
		w.WantReply("map[total:1]", "HGETALL", "views")
	}, flushtest.ViewCounts(), daily, hashes, flushtest.LogQueue(), ownStatement("own", "UPDATE post SET likes = :n WHERE id = :id"), ownStatement("broken", "UPDATE nowhere SET n = :n WHERE id = :id"))
}

func TestPlanOfALongQueue(t *testing.T) {
	t.Parallel()
	for push, oldest := range map[string]flush.End{"RPUSH": flush.Left, "LPUSH": flush.Right} {
		m := flushtest.LogQueue()
		m.Each = &flush.Each{Oldest: oldest}
		w, args := flushtest.NewWorld(t, flushtest.StartRedis(t), m), []any{push, "log", "first"}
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
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.Pass()
	w.Do("RPUSH", "log", "b")
	w.Pass()
	w.Exec("DELETE FROM lockkeeper_taken")
	w.Do("RPUSH", "log", "c")
	_, err := w.NewSession().Pass(t.Context())
	w.WantText(err, flush.ErrRestored.Error())
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "--accept-restored"})
	w.Must(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Insert: 1, Take: 1})
}

func TestVerifyOfEntries(t *testing.T) {
	t.Parallel()
	titles := flush.Mapping{Name: "titles", Keys: "post:{id}", Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop, Absent: flush.AbsentKeep,
		Key: flushtest.ViewCounts().Key, Columns: []flush.Column{{Name: "title", Type: flush.Text}}}
	first := flush.Mapping{Keys: "first", Each: &flush.Each{Name: "{at}"}, Table: "first_seen", Create: true, Write: flush.Insert,
		Key: []flush.Column{{Name: "at", Type: "timestamp(s)"}}, Columns: []flush.Column{{Name: "who", Type: flush.Text}}}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Do("HSET", "counts", "views_1", 5, "views_2", "many", "views_9", 1, "likes_1", 4, "likes_2", 4, "total", 1)
		w.Do("HSET", "first", 60, "Ann")
		w.SetMarked("post:1", "title", "A")
		w.SetMarked("post:2", "other", "x")
		w.SetMarked("post:9", "title", "I")
		wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Update: 1, Park: 2, NoRow: 1, Stay: 1}, flush.TablePlan{Update: 2},
			flush.TablePlan{Update: 1, Same: 1, NoRow: 1, Drop: 1}, flush.TablePlan{Insert: 1})
		s := w.NewSession()
		w.PassUntilIdle(s)
		w.Do("HSET", "first", 60, "Bob", 120, "Cy")
		storetest.Exec(t, w.DB, "UPDATE post SET views = 6, likes = 2 * id + 1, title = 'z'")
		want := map[string]flush.Verified{
			"views":      {KeepsRows: true, Keys: 3, Differ: 1, Parked: 2},
			"likes":      {KeepsRows: true, Keys: 2, Differ: 1, Same: 1},
			"titles":     {KeepsRows: true, Keys: 3, Differ: 1, Same: 1, Dropped: 1},
			"first_seen": {KeepsRows: true, Keys: 2, Differ: 1, Same: 1},
		}
		wantVerified(w, w.Verify(flush.VerifyOptions{}), want)
		w.WantText(w.Verify(flush.VerifyOptions{Table: "likes"})["likes"].Differences, "[{counts likes likes 4 3 likes_1}]")
		w.Verify(flush.VerifyOptions{Repair: true, Deletes: 1})
		w.PassUntilIdle(s)
		w.WantRows("SELECT title, views, likes FROM post ORDER BY id", "A 5 4;z 6 5;z 6 7")
		w.WantRows("SELECT who FROM first_seen ORDER BY who", "Ann;Cy")
	}, absoluteCounts("views", ""), absoluteCounts("likes", flush.Max), titles, first)
}

func TestMappingsThatCannotBeJudgedOrLoaded(t *testing.T) {
	t.Parallel()
	daily, repeatable := absoluteCounts("views", ""), ownStatement("own", "UPDATE post SET likes = :n WHERE id = :id")
	daily.Keys, repeatable.Take, repeatable.Repeatable = "counts:{day}", false, true
	for reason, mappings := range map[string][]flush.Mapping{
		"lacks the part {day}":           {daily},
		"its own statements":             {repeatable},
		`also writes the column "views"`: {absoluteCounts("views", ""), flushtest.ViewCounts()},
	} {
		w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), append(mappings, flushtest.LogQueue())...).CreatePosts()
		w.Pass()
		found := w.Verify(flush.VerifyOptions{Repair: true, Deletes: 1})
		w.WantText(found[mappings[0].Name].NotCompared, reason)
		w.WantText(found["log"].NotCompared, "take")
		w.Do("FLUSHALL")
		result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
		w.WantText(result.Tables[0].Refusal, reason)
		if result.HoldEnded || !slices.Equal(result.Unloaded, []string{mappings[0].Name}) {
			t.Errorf("%s: the load did %+v", reason, result)
		}
	}
}

func TestLoadLeavesOutWhatIsTaken(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_1", 5)
	w.Pass()
	w.Do("FLUSHALL")
	_, err := w.NewEngine(w.Conn, nil).Load(t.Context(), w.Sink, flush.LoadOptions{Table: "post"})
	w.WantText(err, "need no load")
	for _, count := range []any{5, "many"} { // a snapshot from before the first pass is back
		w.Do("HSET", "views", "post_1", count, "total", 5)
		for _, isDry := range []bool{true, false} {
			if result := w.Load(flush.LoadOptions{DryRun: isDry}); result.HoldEnded || result.Untaken != "views" {
				t.Fatalf("with the count %v, the load did %+v", count, result)
			}
		}
	}
	w.WantHalt(w.NewSession())
	w.Do("HDEL", "views", "post_1") // total is never taken
	if result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded || result.LeftOut["post"] == "" {
		t.Errorf("the load did %+v", result)
	}
	w.Do("HSET", "views", "post_1", 2)
	w.Pass()
	w.WantRows(flushtest.SelectViews, "107;200;300")
}

func TestLoadOfAbsoluteCounts(t *testing.T) {
	t.Parallel()
	likes := absoluteCounts("likes", flush.Max)
	likes.Keys, likes.Each, likes.Scan = "post:{id}", nil, time.Hour
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Pass()
		storetest.Exec(t, w.DB, "UPDATE post SET likes = NULLIF(10 * id, 30)")
		w.Do("FLUSHALL")
		w.Do("HSET", "counts", "views_01", 1)
		w.WantText(w.Load(flush.LoadOptions{Table: "views"}).Tables[0].Refusal, "views_01")
		w.Do("FLUSHALL")
		w.Do("HSET", "counts", "views_1", 1, "total", 1)
		w.Do("HSET", "post:1", "likes", 1)
		w.Do("HSET", "post:2", "other", 1)
		w.WantLoad(flush.LoadOptions{DryRun: true, Prefer: flush.PreferDatabase}, true, flush.Loaded{Rows: 3, Created: 2, Replaced: 1})
		w.WantReply("map[total:1 views_1:1]", "HGETALL", "counts")
		w.WantLoad(flush.LoadOptions{Table: "views"}, false, flush.Loaded{Rows: 3, Created: 2, Differ: 1})
		w.WantLoad(flush.LoadOptions{Table: "likes"}, false, flush.Loaded{Rows: 3, Differ: 2, Skipped: 1})
		w.WantLoad(flush.LoadOptions{Prefer: flush.PreferDatabase}, true, flush.Loaded{Rows: 3, Same: 2, Replaced: 1})
		w.WantReply("map[total:1 views_1:100 views_2:200 views_3:300]", "HGETALL", "counts")
		w.WantReply("map[likes:20 other:1]", "HGETALL", "post:2")
		w.WantReply("11", "HINCRBY", "post:1", "likes", 1)
		w.Do("HINCRBY", "counts", "views_1", 1)
		w.PassUntilIdle(w.NewSession())
		w.WantRows(flushtest.SelectViews, "101;200;300")
	}, absoluteCounts("views", ""), likes)
}

func TestLoadOfEveryKindOfEntry(t *testing.T) {
	t.Parallel()
	loadEveryKindOfEntry(t, flushtest.StartRedis(t))
	loadEveryKindOfEntry(t, flushtest.StartMiniredis(t))
}

func loadEveryKindOfEntry(t *testing.T, rdb redis.UniversalClient) {
	mapping := func(key string, source flush.Source, each *flush.Each) flush.Mapping {
		m := flush.Mapping{Keys: key, Source: source, Each: each, Table: "total", Create: true, Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
			Key: []flush.Column{{Name: "kind", Type: flush.Text, Default: &key}, {Name: "id", Type: flush.Int64}}}
		if each == nil {
			zero := "0"
			m.Key[1].Default = &zero
		}
		return m
	}
	w := flushtest.NewWorld(t, rdb, mapping("board", flush.SortedSets, &flush.Each{Name: "p{id}"}), mapping("visits", flush.Strings, nil), mapping("state", flush.Hashes, &flush.Each{Name: "{id}", Value: "n={n}"}))
	members := []any{"ZADD", "board"}
	for i := range 1200 {
		members = append(members, -i, fmt.Sprint("p", i))
	}
	w.Do(members...)
	w.Do("SET", "visits", 7)
	w.Do("HSET", "state", 1, "n=8")
	w.PassUntilIdle(w.NewSession())
	for _, m := range w.Config.Mappings {
		w.Do("DEL", m.Keys)
	}
	if result := w.Load(flush.LoadOptions{Expire: time.Hour}); result.Tables[0].Created != 1200 || result.Tables[0].Skipped != 2 {
		t.Fatalf("the load did %+v", result)
	}
	w.WantReply("1200", "ZCARD", "board")
	w.WantReply("-1199", "ZSCORE", "board", "p1199")
	w.WantReply("7", "GET", "visits")
	w.WantReply("map[1:n=8]", "HGETALL", "state")
	w.WantReply("1", "PERSIST", "board")
	if all, some := w.Verify(flush.VerifyOptions{})["total:1"], w.Verify(flush.VerifyOptions{Sample: 5})["total:1"]; all.Same < 1200 || some.Same != 5 {
		t.Errorf("verify has found %+v, and in a sample %+v", all, some)
	}
}

func TestPlanMakesEachRowOnce(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewKeys()
	m.Write, m.Create = "", true
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), m)
	w.Do("MSET", "views:mon:5000001", 1, "views:tue:5000001", 1, "views:mon:5000002", 1)
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Insert: 2, Update: 1, Take: 3})
}

func TestPlanFindsAMissingRight(t *testing.T) {
	t.Parallel()
	p := storetest.NewPlace(t, "PostgreSQL")
	w := flushtest.NewWorldOn(t, p, flushtest.StartMiniredis(t), flushtest.ViewCounts()).CreatePosts()
	w.Exec("DROP ROLE IF EXISTS planner", "CREATE ROLE planner LOGIN", "GRANT SELECT ON post TO planner")
	u, err := url.Parse(p.URL)
	w.Must(err)
	u.User = url.User("planner")
	p.URL = u.String()
	w.Sink, err = flush.NewSQL(p.Open(t), p.Kind, w.Config.Mappings)
	w.Must(err)
	w.Do("HSET", "views", "post_1", 1)
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "permission denied for table post"})
	both, err := flush.NewSQL(p.Open(t), p.Kind, []flush.Mapping{ownStatement("own", "UPDATE post SET likes = :n WHERE id = :id"), flushtest.ViewCounts()})
	w.Must(err)
	for _, want := range []string{"mapping own: ", "needs the rights SELECT, UPDATE"} {
		w.WantText(both.CheckMappings(t.Context()), want)
	}
	w.Exec("GRANT UPDATE ON post TO planner")
	wantPlan(w, flush.PlanOptions{}, flush.TablePlan{Held: 1, Problem: "permission denied for table lockkeeper_"})
	w.Exec("DROP TABLE post") // also drops the rights
}

func TestKeysOnClusterAreLoaded(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.OnCluster(t, map[string]func(*testing.T, *flushtest.Cluster){
		"loaded entries": func(t *testing.T, c *flushtest.Cluster) { loadEveryKindOfEntry(t, c.Client) },
	})
}
