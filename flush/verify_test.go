package flush_test

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// wantVerified compares the counts of some tables. All others must have no difference.
func wantVerified(w *flushtest.World, found, want map[string]flush.Verified) {
	w.T.Helper()
	for table, got := range found {
		expected, some := want[table]
		if !some {
			expected = flush.Verified{Keys: got.Keys, Rows: got.Rows, Same: got.Keys}
		}
		expected.Table, expected.Differences = table, got.Differences
		if !reflect.DeepEqual(got, expected) {
			w.T.Errorf("verify: got  %+v\nwant %+v", got, expected)
		}
	}
}

// TestVerify plants every kind of difference, in the database and on Redis.
func TestVerify(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		const n = 12
		s := flushtest.FlushAllSources(w, n)
		wantVerified(w, w.Verify(flush.VerifyOptions{}), nil)
		if found := w.Verify(flush.VerifyOptions{}); len(found) != 9 || found["tag"].Keys != n || found["tag"].Rows != n || found["event"].Rows != 0 {
			t.Fatalf("%+v", found)
		}

		for _, plant := range []string{
			"UPDATE player SET score = 1000 WHERE id = 1",
			"UPDATE player SET name = NULL WHERE id = 2",
			"UPDATE player SET name = 'N3' WHERE id = 3", // differs only in case
			"UPDATE player SET name = 'n4 ' WHERE id = 4",
			"DELETE FROM player WHERE id = 5",
			"INSERT INTO player (id, name, lockkeeper_version) VALUES (500, 'x', 1)",
			"DELETE FROM stats WHERE player_id = 1",
			"INSERT INTO stats (day, player_id, kills, lockkeeper_version) VALUES ('2026-01-03', 1, 1, 1)",
			"UPDATE greeting SET words = 'Hello 1' WHERE lang = '1'",
			"INSERT INTO greeting (lang, words, lockkeeper_version) VALUES ('a:b', 'no key has this', 1)",
			"UPDATE visits SET n = n + 1 WHERE id = 1",
			"UPDATE document SET balance = 1.51 WHERE id = 1",
			`UPDATE document SET address = '{"city":"c2"}' WHERE id = 2`, // the same JSON value, but another text
			"DELETE FROM tag WHERE id = 1 AND tag = 'a'",
			"INSERT INTO tag (id, tag, lockkeeper_version) VALUES (2, 'z', 1)",
			"UPDATE tag SET tag = 'A' WHERE id = 3 AND tag = 'a'",
			"DELETE FROM tag WHERE id = 4",
			"INSERT INTO tag (id, tag, lockkeeper_version) VALUES (500, 'a', 1)",
			"INSERT INTO tag (id, tag, lockkeeper_version) VALUES (500, 'b', 1)",
			"UPDATE queue SET item = 'z' WHERE id = 1 AND position = 1",
			"DELETE FROM queue WHERE id = 2 AND position = 2",
			"INSERT INTO queue (id, position, item, lockkeeper_version) VALUES (3, 3, 'w', 1)",
			"UPDATE board SET score = 1.5000000000000002 WHERE id = 1 AND who = 1",
			"DELETE FROM event WHERE id = 1 AND entry = '1-1'",
			"UPDATE event SET n = 7 WHERE id = 2 AND entry = '1-2'",
			"DELETE FROM event WHERE id = 3",
		} {
			storetest.Exec(t, w.DB, plant)
		}
		w.Do("HSET", "player:6", "points", "66") // without a mark
		w.Do("HSET", "player:600", "points", "6")
		w.Do("DEL", "player:7", "queue:7", "events:7")
		w.Do("RPUSH", "queue:8", "more")
		w.SetMarked("player:8", "points", "88") // with a mark: no difference
		w.DeleteMarked("tags:9")
		w.Do("HSET", "player:9", "points", "bad")
		// A bad value that was marked is parked.
		w.Do("SET", "visits:10", "bad")
		w.Do("SADD", w.Keys().Changed, "visits:10")
		want := map[string]flush.Verified{
			"player":   {Keys: n, Rows: n, Same: 3, Differ: 7, Orphans: 2, Pending: 1, Unreadable: 1},
			"stats":    {Keys: n, Rows: n, Same: n - 1, Differ: 1, Orphans: 1},
			"greeting": {Keys: n, Rows: n + 1, Same: n - 1, Differ: 1, Orphans: 1},
			"visits":   {Keys: n, Rows: n, Same: n - 2, Differ: 1, Pending: 1},
			"document": {Keys: n, Rows: n, Same: n - 2, Differ: 2},
			"tag":      {Keys: n - 1, Rows: n, Same: n - 5, Differ: 4, Orphans: 1},
			"queue":    {Keys: n - 1, Rows: n, Same: n - 5, Differ: 4, Orphans: 1},
			"board":    {Keys: n, Rows: n, Same: n - 1, Differ: 1},
			"event":    {Keys: n - 1, Same: n - 4, Differ: 3},
		}
		found := w.Verify(flush.VerifyOptions{Differences: 100})
		wantVerified(w, found, want)
		for _, expected := range []flush.Difference{
			{Key: "player:1", Table: "player", Column: "score", Redis: "1", Database: "1000"},
			{Key: "player:2", Table: "player", Column: "name", Redis: `"n2"`, Database: "NULL"},
			{Key: "player:3", Table: "player", Column: "name", Redis: `"n3"`, Database: `"N3"`},
			{Key: "player:500", Table: "player", Redis: "no key", Database: "a row"},
			{Key: "player:6", Table: "player", Column: "score", Redis: "66", Database: "6"},
			{Key: "player:1:stats:2026-01-03", Table: "stats", Redis: "no key", Database: "a row"},
		} {
			if !slices.Contains(found[expected.Table].Differences, expected) {
				t.Errorf("not found: %+v in %+v", expected, found[expected.Table].Differences)
			}
		}
		// One table, a sample, and few differences.
		if one := w.Verify(flush.VerifyOptions{Table: "board"}); len(one) != 1 || one["board"].Differ != 1 {
			t.Errorf("%+v", one)
		}
		if one := w.Verify(flush.VerifyOptions{Table: "player", Sample: 5, Differences: 1}); one["player"].Keys != 5 || one["player"].Rows != 0 || len(one["player"].Differences) > 1 {
			t.Errorf("%+v", one)
		}

		// Repair marks all keys that differ. Rows without a key stay.
		w.PassOf(s)
		fixed := w.Verify(flush.VerifyOptions{Repair: true})
		for table, v := range fixed {
			if v.Repaired != v.Differ+v.Unreadable || v.Deleted != 0 {
				t.Errorf("%s: %+v", table, v)
			}
		}
		w.PassUntilFlushed(s)
		wantVerified(w, w.Verify(flush.VerifyOptions{}), map[string]flush.Verified{
			"player":   {Keys: n, Rows: n + 2, Same: n - 1, Orphans: 2, Parked: 1},
			"stats":    {Keys: n, Rows: n + 1, Same: n, Orphans: 1},
			"greeting": {Keys: n, Rows: n + 1, Same: n, Orphans: 1},
			"visits":   {Keys: n, Rows: n, Same: n - 1, Parked: 1},
			"tag":      {Keys: n - 1, Rows: n, Same: n - 1, Orphans: 1},
			"queue":    {Keys: n - 1, Rows: n, Same: n - 1, Orphans: 1},
			"event":    {Keys: n - 1, Same: n - 1},
		})
		// Rows without a key are deleted, unless there are too many.
		if v := w.Verify(flush.VerifyOptions{Table: "player", Repair: true, Deletes: 0.1})["player"]; !v.TooMany || v.Deleted != 0 {
			t.Errorf("%+v", v)
		}
		w.PassUntilFlushed(s)
		w.WantRows("SELECT count(*) FROM player", strconv.Itoa(n+2))
		w.Verify(flush.VerifyOptions{Repair: true, Deletes: 0.5})
		w.PassUntilFlushed(s)
		wantVerified(w, w.Verify(flush.VerifyOptions{}), map[string]flush.Verified{
			"player":   {Keys: n, Rows: n, Same: n - 1, Parked: 1},
			"visits":   {Keys: n, Rows: n, Same: n - 1, Parked: 1},
			"tag":      {Keys: n - 1, Rows: n - 1, Same: n - 1},
			"queue":    {Keys: n - 1, Rows: n - 1, Same: n - 1},
			"greeting": {Keys: n, Rows: n + 1, Same: n, Orphans: 1}, // no key can have this row
			"event":    {Keys: n - 1, Same: n - 1},
		})
		w.WantRows("SELECT id FROM tag WHERE id IN (9, 500)", "")
	}, flushtest.AllSources()...)
}

// TestVerifyWhileWriting: with writers beside each of its requests and a worker that flushes, verify reports
// no difference.
func TestVerifyWhileWriting(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.StartWorker("a", w.NewSink(w.Place.Open(t)), func(cfg *flush.Config) { cfg.Batch, cfg.Interval = 50, 5*time.Millisecond })
		var turns atomic.Int64
		for range 20 {
			writeSources(w, turns.Add(1))
		}
		w.AwaitStatus("the first writes are flushed", flushtest.IsFlushed)
		var writers sync.WaitGroup
		defer writers.Wait()
		tap := flushtest.NewTap(w)
		tap.Before = func(flushtest.Step, []string) error {
			writers.Go(func() { writeSources(w, turns.Add(1)) })
			return nil
		}
		compared := 0
		for range 4 {
			found, err := w.NewEngine(tap, nil).Verify(t.Context(), w.Sink, flush.VerifyOptions{})
			if err != nil {
				t.Fatal(err)
			}
			writers.Wait() // so that no list outgrows its limit
			for _, v := range found {
				compared += v.Same + v.Pending
				if v.Differ+v.Orphans+v.Unreadable+v.Parked > 0 {
					t.Errorf("%+v", v)
				}
			}
		}
		w.AwaitStatus("everything is flushed", flushtest.IsFlushed)
		same := 0
		for table, v := range w.Verify(flush.VerifyOptions{}) {
			same += v.Same
			if v.Differ+v.Orphans+v.Pending+v.Unreadable+v.Parked > 0 {
				t.Errorf("at the end: %s: %+v", table, v)
			}
		}
		if compared == 0 || same == 0 {
			t.Error("nothing was compared")
		}
	}, flushtest.AllSources()...)
}

// TestVerifyBesideAQuickWorker: the application changes its keys just before each read of verify, and the worker writes
// the changes just before each look at the marks. So each comparison finds a difference, and no look finds a mark.
func TestVerifyBesideAQuickWorker(t *testing.T) {
	t.Parallel()
	fields := flush.Mapping{
		Keys: "fields", Each: &flush.Each{}, Table: "field", Create: true,
		Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "value", Type: flush.Text}},
	}
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), append(flushtest.AllSources(), fields)...)
	s := w.NewSession()
	turn := 0
	change := func() {
		turn++
		w.DoMarked("greeting:1", "SET", fmt.Sprint("hello ", turn))
		w.DoMarked("events:1", "XADD", "*", "n", fmt.Sprint(turn))
		w.DoMarked("fields", "HSET", fmt.Sprint("field ", turn), "1")
	}
	change()
	tap := flushtest.NewTap(w)
	tap.Before = func(next flushtest.Step, _ []string) error {
		if next == flushtest.StepRead {
			change()
		} else {
			w.PassUntilFlushed(s)
		}
		return nil
	}
	for _, table := range []string{"greeting", "event", "field"} {
		found, err := w.NewEngine(tap, nil).Verify(t.Context(), w.Sink, flush.VerifyOptions{Table: table})
		if err != nil {
			t.Fatal(err)
		}
		if v := found[0]; v.Differ > 0 || v.Same+v.Pending == 0 {
			t.Errorf("%+v", v)
		}
	}
}

// writeSources writes, deletes and empties keys of several sources. Any goroutine may call it.
func writeSources(w *flushtest.World, turn int64) {
	n, id, other := fmt.Sprint(turn), fmt.Sprint(turn%20), fmt.Sprint(turn*7%23)
	for _, c := range [][]string{
		{"player:" + id, "HSET", "name", n, "points", n}, {"player:" + other, "DEL"},
		{"tags:" + id, "SADD", fmt.Sprint(turn % 7)}, {"tags:" + other, "SPOP"},
		{"queue:" + id, "RPUSH", n}, {"queue:" + id, "LTRIM", "-5", "-1"},
		{"board:" + id, "ZADD", n, id}, {fmt.Sprint("events:", turn%3), "XADD", "*", "n", n},
	} {
		if _, err := w.Producer.Do(w.T.Context(), c[0], c[1], c[2:]...); err != nil {
			w.T.Error(err)
		}
	}
}

// dumpRedisAndDatabase returns all data of Redis and of the database.
func dumpRedisAndDatabase(w *flushtest.World) string {
	w.T.Helper()
	var all []string
	keys, err := w.Redis.Keys(w.T.Context(), "*").Result()
	if err != nil {
		w.T.Fatal(err)
	}
	slices.Sort(keys)
	for _, key := range keys {
		text, err := w.Redis.Dump(w.T.Context(), key).Result()
		if err != nil {
			w.T.Fatal(err)
		}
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
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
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
		if err := e.Pause(t.Context(), flush.Pause{Table: "board", Reason: "x"}); err != nil {
			t.Fatal(err)
		}
		w.DoMarked("board:1", "ZADD", "9", "9")
		w.Do("SADD", w.Keys().Changed, "player:6") // not in the plan

		before := dumpRedisAndDatabase(w)
		plan, err := e.Plan(t.Context(), w.Sink, flush.PlanOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if after := dumpRedisAndDatabase(w); after != before {
			t.Errorf("before:\n%s\nafter:\n%s", before, after)
		}
		if plan.Keys != 13 || plan.Unmapped != 1 || len(plan.Pauses) != 1 || len(plan.Parked) != 2 {
			t.Errorf("%+v", plan)
		}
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
			if got != want || p.Problem != "" || p.SQL == "" || len(p.Changes) != p.Insert+p.Update+p.Delete {
				t.Errorf("%s: %s, want %s; %+v", p.Table, got, want, p)
			}
		}
		i := slices.IndexFunc(plan.Tables[0].Changes, func(c flush.Change) bool { return c.Key == "player:1" })
		if i < 0 || plan.Tables[0].Changes[i].Do != "update" || !slices.Equal(plan.Tables[0].Changes[i].Columns, []flush.ColumnChange{{Column: "score", Old: "1", New: "100"}}) {
			t.Errorf("%+v", plan.Tables[0].Changes)
		}
		if few, err := e.Plan(t.Context(), w.Sink, flush.PlanOptions{Keys: 3, Changes: 1}); err != nil || few.Keys != 3 || len(few.Tables[0].Changes) > 1 {
			t.Errorf("%+v, %v", few, err)
		}
		// The pass does what the plan says.
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 14, Upserts: 1 + 1 + 1 + 4 + 1 + 1 + 1, Deletes: 3, Parked: 2, Missing: 1, Held: 1})

		storetest.Exec(t, w.DB, "DROP TABLE tag")
		storetest.Exec(t, w.DB, "ALTER TABLE queue DROP COLUMN item")
		w.DoMarked("tags:1", "SADD", "y")
		plan, err = e.Plan(t.Context(), w.Sink, flush.PlanOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range plan.Tables {
			switch p.Table {
			case "tag":
				if !strings.Contains(p.Problem, "no table") || !strings.Contains(p.DDL, "CREATE TABLE") || p.Insert != 1 {
					t.Errorf("%+v", p)
				}
			case "queue":
				if !strings.Contains(p.Problem, "item") {
					t.Errorf("%+v", p)
				}
			default:
				if p.Problem != "" || p.DDL != "" {
					t.Errorf("%+v", p)
				}
			}
		}
	}, flushtest.AllSources()...)
}

// TestResync marks all keys, whatever rows the database has.
func TestResync(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		const n = 12
		s := flushtest.FlushAllSources(w, n)
		for _, m := range w.Config.Mappings {
			storetest.Exec(t, w.DB, "DELETE FROM "+m.Table)
		}
		storetest.Exec(t, w.DB, "INSERT INTO player (id, name, lockkeeper_version) VALUES (500, 'of nobody', 1)")
		w.SetMarked("player:1", "points", "7") // marked already
		e := w.NewEngine(w.Conn, nil)
		var shares []float64
		got, err := e.Resync(t.Context(), "player", func(p flush.Progress) { shares = append(shares, p.Share) })
		if err != nil || got != (flush.Resync{Keys: n, Marked: n - 1}) {
			t.Errorf("%+v, %v", got, err)
		}
		if len(shares) == 0 || shares[len(shares)-1] != 1 || !slices.IsSorted(shares) {
			t.Errorf("progress %v", shares)
		}
		w.WantStats(w.PassUntilIdle(s), flush.Stats{Keys: n, Upserts: n})
		w.WantRows("SELECT count(*), sum(score) FROM player", fmt.Sprintf("%d %d", n+1, n*(n-1)/2-1+7))
		w.WantRows("SELECT count(*) FROM tag", "0")

		if got, err := e.Resync(t.Context(), "", nil); err != nil || got != (flush.Resync{Keys: 9 * n, Marked: 9 * n}) {
			t.Errorf("%+v, %v", got, err)
		}
		w.PassUntilFlushed(s)
		for table, v := range w.Verify(flush.VerifyOptions{}) {
			if v.Same != n || v.Differ > 0 {
				t.Errorf("%s: %+v", table, v)
			}
		}
		w.WantRows("SELECT count(*) FROM event", strconv.Itoa(2*n))
		if _, err := e.Resync(t.Context(), "nothing", nil); err == nil {
			t.Error("resync of no table")
		}
	}, flushtest.AllSources()...)
}

// TestVerifyDuringAWrite: a key that is written, and perhaps flushed, between any two steps of verify is no
// difference. The steps are the same on all databases.
func TestVerifyDuringAWrite(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"written after", "flushed before", "flushed after"} {
		t.Run(what, func(t *testing.T) {
			did, where, _ := strings.Cut(what, " ")
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.AllSources()...)
			s := flushtest.FlushAllSources(w, 3)
			w = w.WithMappings(flushtest.Players(), flushtest.AllSources()[5], flushtest.AllSources()[6], flushtest.AllSources()[8]) // those whose keys change
			tap := flushtest.NewTap(w)
			e := w.NewEngine(tap, nil)
			steps, at, worked := 1, 0, false
			for ; at < steps; at++ {
				steps = 0
				work := func() error {
					if steps++; steps-1 == at && !worked {
						worked = true // only once, even if a script has to be loaded
						n := strconv.Itoa(at + 10)
						w.SetMarked("player:1", "points", n)
						w.DeleteMarked("player:2")
						w.DoMarked("tags:1", "SADD", n)
						w.DoMarked("events:1", "XADD", "*", "n", n)
						w.DoMarked("queue:2", "LSET", "0", n)
						if did == "flushed" {
							w.PassOf(s)
						}
					}
					return nil
				}
				if where == "before" {
					tap.Before = func(flushtest.Step, []string) error { return work() }
				} else {
					tap.After = func(flushtest.Step) error { return work() }
				}
				list, err := e.Verify(t.Context(), w.Sink, flush.VerifyOptions{})
				tap.Before, tap.After, worked = nil, nil, false
				if err != nil {
					t.Fatal(err)
				}
				for _, v := range list {
					if v.Differ+v.Orphans+v.Unreadable > 0 {
						t.Errorf("step %d: %+v", at, v)
					}
				}
				w.SetMarked("player:2", "points", "1")
				w.DoMarked("tags:1", "SPOP")
				w.PassOf(s)
			}
			if at < 10 {
				t.Errorf("only %d steps", at)
			}
		})
	}
}

// A write with a merge lets the database compare the keys, and so does verify.
func TestVerifyFindsTheRowOfAMerge(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flush.Mapping{Keys: "best:{name}", Table: "best", Create: true,
		Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "score", Type: flush.Int64, Merge: flush.Max}}})
	w.Exec("DROP TABLE best", "CREATE TABLE best (name TEXT COLLATE NOCASE PRIMARY KEY, score INTEGER)", "INSERT INTO best VALUES ('Ann', 1)")
	w.Sink = w.NewSink(w.DB)
	w.SetMarked("best:ann", "score", "5")
	w.Pass()
	w.WantRows("SELECT name, score FROM best", "Ann 5")
	if found := w.Verify(flush.VerifyOptions{Sample: 5})["best"]; found.Same != 1 {
		t.Errorf("%+v", found)
	}
}

// The delete gets its mark between the comparison and the repair.
func TestRepairOfADeleteOnItsWay(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t)
	w.Do("DEL", "player:1")
	markAtTheEnd := func(p flush.Progress) {
		if p.Share == 1 {
			w.DeleteMarked("player:1")
		}
	}
	v := w.Verify(flush.VerifyOptions{Repair: true, Deletes: 1, Progress: markAtTheEnd})["player"]
	if v.Orphans != 0 || v.Pending != 1 {
		t.Errorf("%+v", v)
	}
}
