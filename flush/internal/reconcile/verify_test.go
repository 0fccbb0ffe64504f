package reconcile_test

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// assertVerified compares the counts of some tables. All others must have no difference.
func assertVerified(env *flushtest.Env, found, want map[string]flush.Verified) {
	env.T.Helper()
	for table, got := range found {
		expected, isListed := want[table]
		if !isListed {
			expected = flush.Verified{Keys: got.Keys, Rows: got.Rows, Same: got.Keys}
		}
		expected.Table, expected.Differences = table, got.Differences
		if !reflect.DeepEqual(got, expected) {
			env.T.Errorf("verify: got  %+v\nwant %+v", got, expected)
		}
	}
}

// The differences are planted both in the database and in Redis.
func TestVerifyFindsAndRepairsEveryKindOfDifference(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const n = 12
		session := flushtest.FlushAllSources(env, n)
		assertVerified(env, env.Verify(flush.VerifyOptions{}), nil)
		initial := env.Verify(flush.VerifyOptions{})
		require.Equal(t, len(initial), 9)
		require.Equal(t, initial["tag"].Keys, n)
		require.Equal(t, initial["tag"].Rows, n)
		require.Equal(t, initial["event"].Rows, 0)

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
			env.Exec(plant)
		}
		env.Do("HSET", "player:6", "points", "66") // without a mark
		env.Do("HSET", "player:600", "points", "6")
		env.Do("DEL", "player:7", "queue:7", "events:7")
		env.Do("RPUSH", "queue:8", "more")
		env.SetMarked("player:8", "points", "88") // with a mark: no difference
		env.DeleteMarked("tags:9")
		env.Do("HSET", "player:9", "points", "bad")
		// A bad value that was marked is parked.
		env.Do("SET", "visits:10", "bad")
		env.Do("SADD", env.Keys().Changed, "visits:10")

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
		found := env.Verify(flush.VerifyOptions{Differences: 100})
		assertVerified(env, found, want)
		for _, expected := range []flush.Difference{
			{Key: "player:1", Table: "player", Column: "score", Redis: "1", Database: "1000"},
			{Key: "player:2", Table: "player", Column: "name", Redis: `"n2"`, Database: "NULL"},
			{Key: "player:3", Table: "player", Column: "name", Redis: `"n3"`, Database: `"N3"`},
			{Key: "player:500", Table: "player", Redis: "no key", Database: "a row"},
			{Key: "player:6", Table: "player", Column: "score", Redis: "66", Database: "6"},
			{Key: "player:1:stats:2026-01-03", Table: "stats", Redis: "no key", Database: "a row"},
		} {
			if !slices.Contains(found[expected.Table].Differences, expected) {
				t.Errorf("got %+v, want it to contain %+v", found[expected.Table].Differences, expected)
			}
		}

		// One table, a sample, and few differences.
		one := env.Verify(flush.VerifyOptions{Table: "board"})
		require.Equal(t, len(one), 1)
		assert.Equal(t, one["board"].Differ, 1)
		one = env.Verify(flush.VerifyOptions{Table: "player", Sample: 5, Differences: 1})
		assert.Equal(t, one["player"].Keys, 5)
		assert.Equal(t, one["player"].Rows, 0)
		assert.LessOrEqual(t, len(one["player"].Differences), 1)

		// Repair marks all keys that differ. Rows without a key stay.
		env.RunPassWith(session)
		fixed := env.Verify(flush.VerifyOptions{Repair: true})
		for table, v := range fixed {
			assert.Equal(t, v.Repaired, v.Differ+v.Unreadable, table)
			assert.Equal(t, v.Deleted, 0, table)
		}
		env.PassUntilFlushed(session)
		assertVerified(env, env.Verify(flush.VerifyOptions{}), map[string]flush.Verified{
			"player":   {Keys: n, Rows: n + 2, Same: n - 1, Orphans: 2, Parked: 1},
			"stats":    {Keys: n, Rows: n + 1, Same: n, Orphans: 1},
			"greeting": {Keys: n, Rows: n + 1, Same: n, Orphans: 1},
			"visits":   {Keys: n, Rows: n, Same: n - 1, Parked: 1},
			"tag":      {Keys: n - 1, Rows: n, Same: n - 1, Orphans: 1},
			"queue":    {Keys: n - 1, Rows: n, Same: n - 1, Orphans: 1},
			"event":    {Keys: n - 1, Same: n - 1},
		})

		// Rows without a key are deleted, unless there are too many.
		v := env.Verify(flush.VerifyOptions{Table: "player", Repair: true, Deletes: 0.1})["player"]
		assert.True(t, v.TooMany, "the orphans must exceed the limit", v)
		assert.Equal(t, v.Deleted, 0)
		env.PassUntilFlushed(session)
		env.AssertRows("SELECT count(*) FROM player", strconv.Itoa(n+2))

		env.Verify(flush.VerifyOptions{Repair: true, Deletes: 0.5})
		env.PassUntilFlushed(session)
		assertVerified(env, env.Verify(flush.VerifyOptions{}), map[string]flush.Verified{
			"player":   {Keys: n, Rows: n, Same: n - 1, Parked: 1},
			"visits":   {Keys: n, Rows: n, Same: n - 1, Parked: 1},
			"tag":      {Keys: n - 1, Rows: n - 1, Same: n - 1},
			"queue":    {Keys: n - 1, Rows: n - 1, Same: n - 1},
			"greeting": {Keys: n, Rows: n + 1, Same: n, Orphans: 1}, // no key can have this row
			"event":    {Keys: n - 1, Same: n - 1},
		})
		env.AssertRows("SELECT id FROM tag WHERE id IN (9, 500)", "")
	}, flushtest.AllSources()...)
}

// A write with a merge lets the database compare the keys, and so does verify.
func TestVerifyFindsTheRowOfAMerge(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "best:{name}", Table: "best", Create: true,
		Key:     []flush.Column{{Name: "name", Type: flush.Text}},
		Columns: []flush.Column{{Name: "score", Type: flush.Int64, Merge: flush.Max}},
	})
	env.Exec(
		"DROP TABLE best",
		"CREATE TABLE best (name TEXT COLLATE NOCASE PRIMARY KEY, score INTEGER)",
		"INSERT INTO best VALUES ('Ann', 1)",
	)
	env.Sink = env.NewSink(env.DB)
	env.SetMarked("best:ann", "score", "5")
	env.RunPass()
	env.AssertRows("SELECT name, score FROM best", "Ann 5")

	found := env.Verify(flush.VerifyOptions{Sample: 5})["best"]

	assert.Equal(t, found.Same, 1, found)
}

// absoluteCounts sets a column of existing rows to the fields of one hash.
func absoluteCounts(column string, merge flush.Merge) flush.Mapping {
	m := flushtest.ViewCounts()
	m.Name = column
	m.Keys = "counts"
	m.Each.Name = column + "_{id}"
	m.Take = false
	m.Columns = []flush.Column{{Name: column, Type: flush.Int64, Merge: merge}}
	return m
}

func TestVerifyComparesAndRepairsIndividualEntries(t *testing.T) {
	t.Parallel()
	titles := flush.Mapping{
		Name: "titles", Keys: "post:{id}", Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
		Absent:  flush.AbsentKeep,
		Key:     flushtest.ViewCounts().Key,
		Columns: []flush.Column{{Name: "title", Type: flush.Text}},
	}
	first := flush.Mapping{
		Keys: "first", Each: &flush.Each{Name: "{at}"}, Table: "first_seen", Create: true, Write: flush.Insert,
		Key:     []flush.Column{{Name: "at", Type: "timestamp(s)", StoredIn: "UTC"}},
		Columns: []flush.Column{{Name: "who", Type: flush.Text}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Do("HSET", "counts",
			"views_1", 5, "views_2", "many", "views_9", 1, "likes_1", 4, "likes_2", 4, "total", 1)
		env.Do("HSET", "first", 60, "Ann")
		env.SetMarked("post:1", "title", "A")
		env.SetMarked("post:2", "other", "x")
		env.SetMarked("post:9", "title", "I")
		assertPlan(env, flush.PlanOptions{},
			flush.TablePlan{Update: 1, Park: 2, NoRow: 1, Stay: 1},
			flush.TablePlan{Update: 2},
			flush.TablePlan{Update: 1, Same: 1, NoRow: 1, Drop: 1},
			flush.TablePlan{Insert: 1})
		session := env.NewSession()
		env.PassUntilIdle(session)

		env.Do("HSET", "first", 60, "Bob", 120, "Cy")
		env.Exec("UPDATE post SET views = 6, likes = 2 * id + 1, title = 'z'")
		want := map[string]flush.Verified{
			"views":      {KeepsRows: true, Keys: 3, Differ: 1, Parked: 2},
			"likes":      {KeepsRows: true, Keys: 2, Differ: 1, Same: 1},
			"titles":     {KeepsRows: true, Keys: 3, Differ: 1, Same: 1, Dropped: 1},
			"first_seen": {KeepsRows: true, Keys: 2, Differ: 1, Same: 1},
		}
		assertVerified(env, env.Verify(flush.VerifyOptions{}), want)
		likes := env.Verify(flush.VerifyOptions{Table: "likes"})["likes"]
		env.AssertContains(likes.Differences, "[{counts likes likes 4 3 likes_1}]")

		env.Verify(flush.VerifyOptions{Repair: true, Deletes: 1})
		env.PassUntilIdle(session)
		env.AssertRows("SELECT title, views, likes FROM post ORDER BY id", "A 5 4;z 6 5;z 6 7")
		env.AssertRows("SELECT who FROM first_seen ORDER BY who", "Ann;Cy")
	}, absoluteCounts("views", ""), absoluteCounts("likes", flush.Max), titles, first)
}

// The test measures the heap, so it must not run in parallel.
func TestVerifyKeepsOnlyOneBatchInMemory(t *testing.T) {
	testcost.Long(t, "the tests with many megabytes")
	const keys, size = 30, 1 << 20
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	for i := range keys {
		env.SetMarked(fmt.Sprint("player:", i), "name", strings.Repeat("x", size))
	}
	env.PassUntilFlushed(env.NewSession())

	tap := flushtest.NewHookConn(env)
	heapSize := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before, peak := heapSize(), 0
	tap.After = func(flushtest.Step) error { peak = max(peak, heapSize()); return nil }
	verify := func(want flush.Verified) {
		t.Helper()
		found, err := env.NewEngine(tap, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Differences: 1})
		require.NoError(t, err)
		assertVerified(env, map[string]flush.Verified{"player": found[0]}, map[string]flush.Verified{"player": want})
	}

	verify(flush.Verified{Keys: keys, Rows: keys, Same: keys})
	assert.LessOrEqual(t, peak-before, 20<<20, "heap growth in bytes")

	for i := range keys { // now only the rows are large
		env.Do("HSET", fmt.Sprint("player:", i), "name", "x")
	}
	verify(flush.Verified{Keys: keys, Rows: keys, Differ: keys})

	env.Do("FLUSHALL")
	verify(flush.Verified{Rows: keys, Orphans: keys})
}

// A scan that overlaps an acknowledgment leaves a "?" before the digest (see TestScanDuringAnAckKeepsTheDigest).
// That must not make the key look changed, or Verify would count its missing row as pending until the next scan.
func TestVerifyFindsMissingRowAfterScanDuringAck(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.FollowedPlayers(nil))
	env.Do("HSET", "player:1", "points", 1)
	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("change capture has caught up", func(s flush.Status) bool {
		return len(s.Members) > 0 && s.Members[0].Follow != nil && s.Members[0].Follow.Gap == ""
	})
	env.WaitForStatus("the key is flushed", flushtest.IsFlushed)

	digests := env.Keys().Digests("player")
	digest := env.Do("HGET", digests, "player:1").(string)
	env.Do("HSET", digests, "player:1", "?"+strings.TrimPrefix(digest, "?"))
	env.Exec("DELETE FROM player")

	got := env.Verify(flush.VerifyOptions{})["player"]
	assert.Equal(t, got.Differ, 1)
	assert.Equal(t, got.Pending, 0)
}
