package scan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The application never marks a key as dirty.
func TestScanFindsUnmarkedChanges(t *testing.T) {
	t.Parallel()
	mappings := flushtest.AllSources()
	for i := range mappings {
		mappings[i].Scan, mappings[i].ScanDeletes = time.Hour, 0.5
	}
	mappings[1].ScanDeletes = 0 // stats
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		engine := env.NewEngine(env.Conn, nil)
		scan := func(table string, want flush.ScanResult) {
			t.Helper()
			got, err := engine.Scan(t.Context(), table)
			got.At, got.Took = time.Time{}, 0
			want.Table = table
			assert.NoError(t, err, table)
			assert.Equal(t, got, want, table)
		}

		for i := range 10 {
			env.Do("HSET", fmt.Sprintf("player:%d", i), "name", "n", "points", i)
			env.Do("HSET", fmt.Sprintf("player:%d:stats:2026-01-02", i), "kills", i)
			env.Do("RPUSH", "queue:1", i)
		}
		env.Do("SET", "greeting:en", "hello")
		env.Do("SADD", "tags:1", "a")
		env.Do("ZADD", "board:1", "1", "1")
		env.Do("XADD", "events:1", "1-1", "what", "x")
		env.Do("SET", "document:1", "{}")
		env.Do("SET", "player:x:y", "not of the mapping")

		scan("player", flush.ScanResult{Keys: 10, Changed: 10})
		scan("stats", flush.ScanResult{Keys: 10, Changed: 10})
		for _, table := range []string{"queue", "greeting", "tag", "board", "event", "document"} {
			scan(table, flush.ScanResult{Keys: 1, Changed: 1})
		}
		scan("visits", flush.ScanResult{})
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 26, Upserts: 35})
		env.AssertRows("SELECT count(*), sum(score) FROM player", "10 45")
		env.AssertDirtyAndParked(0, 0)

		// Only keys that differ are marked. Fields without a column do not count.
		env.Do("HSET", "player:3", "points", "33")
		env.Do("HSET", "player:4", "other", "x")
		env.Do("LSET", "queue:1", 0, "new")
		env.Do("ZADD", "board:1", "2", "1")
		env.Do("XADD", "events:1", "1-2", "what", "x")
		scan("player", flush.ScanResult{Keys: 10, Changed: 1})
		for _, table := range []string{"queue", "board", "event"} {
			scan(table, flush.ScanResult{Keys: 1, Changed: 1})
		}
		scan("tag", flush.ScanResult{Keys: 1})
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 4, Upserts: 13})
		env.AssertTables(map[string]string{
			"score FROM player WHERE id = 3":     "33",
			"item FROM queue WHERE position = 0": "new",
			"score FROM board":                   "2",
			"count(*) FROM event":                "2",
		})

		// The rows of missing keys are deleted if the mapping allows it, and up to its share.
		env.Do("DEL", "player:1", "player:2", "player:1:stats:2026-01-02")
		scan("player", flush.ScanResult{Keys: 8, Gone: 2, Deleted: 2})
		scan("stats", flush.ScanResult{Keys: 9, Gone: 1})
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 2, Deletes: 2})
		env.AssertTables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10"})

		// An emptied Redis deletes no row.
		for i := range 10 {
			env.Do("DEL", fmt.Sprintf("player:%d", i))
		}
		scan("player", flush.ScanResult{Gone: 8, Refused: true})
		env.AssertStats(env.RunPassWith(session), flush.Stats{})
		env.AssertRows("SELECT count(*) FROM player", "8")

		env.Do("FLUSHALL")
		env.AcceptEmpty()
		for _, m := range env.Config.Mappings {
			scan(m.Table, flush.ScanResult{})
		}
		env.AssertStats(env.RunPass(), flush.Stats{})
		env.AssertTables(map[string]string{
			"count(*) FROM player": "8",
			"count(*) FROM stats":  "10",
			"count(*) FROM queue":  "10",
		})
	}, mappings...)
}

// A value can change, and change back, between a scan and the pass that writes it.
func TestRowConvergesHoweverScansAndPassesInterleave(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	type step int
	const (
		set1 step = iota
		set2
		del
		mark
		scan
		pass
	)
	for name, tt := range map[string]struct {
		before []step // every case then ends with a pass
		during []step // between the read and the write of an extra pass
		want   string
	}{
		"scanned value returns":   {before: []step{set1, scan, set2, pass, set1, scan}, want: "1"},
		"changed during a pass":   {before: []step{set1, scan}, during: []step{set2, scan}, want: "2"},
		"returns during a pass":   {before: []step{set1, scan, set2}, during: []step{set1, scan}, want: "1"},
		"returns after a mark":    {before: []step{set1, scan, pass, set2, mark, pass, set1, scan}, want: "1"},
		"returns after a delete":  {before: []step{set1, scan, pass, set2, scan, del, pass, set2, scan}, want: "2"},
		"deleted while dirty":     {before: []step{set1, scan, pass, set2, scan, del, scan}},
		"deleted during a pass":   {before: []step{set1, scan}, during: []step{del, scan}},
		"recreated after a scan":  {before: []step{set1, scan, pass, del, scan, set1}, want: "1"},
		"recreated during a pass": {before: []step{set1, scan, pass, del, scan}, during: []step{set1, scan}, want: "1"},
		"deleted a second time":   {before: []step{set1, scan, pass, del, scan, set2}, during: []step{del, scan}},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, rdb, flushtest.ScannedPlayers())
			env.Do("FLUSHALL")
			var session *flush.Session
			actions := map[step]func(){
				set1: func() { env.Do("HSET", "player:1", "points", "1") },
				set2: func() { env.Do("HSET", "player:1", "points", "2") },
				del:  func() { env.Do("DEL", "player:1") },
				mark: func() { env.Do("SADD", env.Keys().Changed, "player:1") },
				scan: func() { env.ScanTable("player") },
				pass: func() { env.RunPassWith(session) },
			}
			run := func(steps ...step) {
				for _, next := range steps {
					actions[next]()
				}
			}
			var afterRead []step
			session = env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
				cfg.Trace.Read = func(int) {
					run(afterRead...)
					afterRead = nil
				}
			}))

			run(tt.before...)
			if tt.during != nil {
				afterRead = tt.during
				run(pass)
			}
			run(pass)

			env.AssertRows("SELECT score FROM player", tt.want)
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

// A scan marks a missing key as deleted. Before the delete is flushed, the application recreates it without a mark.
func TestScanFindsAKeyAgain(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Hour, 1
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		engine := env.NewEngine(env.Conn, nil)
		scan := func() {
			t.Helper()
			_, err := engine.Scan(t.Context(), "player")
			require.NoError(t, err)
		}
		env.Do("HSET", "player:1", "name", "Ann")
		scan()
		env.RunPass()

		env.Do("DEL", "player:1")
		scan()
		env.Do("HSET", "player:1", "name", "Amy")
		scan()
		env.RunPass()

		env.AssertRows(flushtest.SelectPlayers, "1 Amy -")
	}, m)
}

// The key stays parked through further scans.
func TestScannedKeyWithWrongTypeIsParked(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	engine := env.NewEngine(env.Conn, nil)
	env.Do("HSET", "player:1", "name", "Ann")
	r, err := engine.Scan(t.Context(), "player")
	require.NoError(t, err)
	require.Equal(t, r.Changed, 1)
	env.RunPass()

	env.Do("DEL", "player:1")
	env.Do("SET", "player:1", "text")
	for range 2 {
		_, err := engine.Scan(t.Context(), "player")
		require.NoError(t, err)
		env.RunPass()
		env.AssertParked("player:1", "the key is a string, not a hash")
	}
}

// Since Redis 7.4, hash fields can expire. The application can't mark that change, so only a scan finds it.
func TestScanFindsExpiredHashField(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	if err := rdb.HPExpire(t.Context(), "none", time.Second, "x").Err(); err != nil {
		t.Skip("fields do not expire on this server: ", err)
	}
	m := flushtest.Players()
	m.Scan = time.Hour
	env := flushtest.NewEnv(t, rdb, m)
	session := env.NewSession()
	engine := env.NewEngine(env.Conn, nil)
	env.Do("HSET", "player:1", "name", "n", "points", "5")
	scan := func(changed int) {
		t.Helper()
		got, err := engine.Scan(t.Context(), "player")
		assert.NoError(t, err)
		assert.Equal(t, got.Keys, 1)
		assert.Equal(t, got.Changed, changed)
		env.RunPassWith(session)
	}
	scan(1)

	env.Do("HPEXPIRE", "player:1", "1", "FIELDS", "1", "points")
	time.Sleep(20 * time.Millisecond)
	env.RunPassWith(session)
	env.AssertRows("SELECT score FROM player", "5")

	scan(1)
	env.AssertRows("SELECT coalesce(score, -1) FROM player", "-1")
	scan(0)
}

// The digests are removed even if the mapping deletes no rows.
func TestScanRemovesDigestsOfMissingKeys(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	engine := env.NewEngine(env.Conn, nil)
	for generation := range 5 {
		for i := range 10 {
			env.Do("HSET", fmt.Sprintf("player:%d%d", generation, i), "name", "n")
			env.Do("DEL", fmt.Sprintf("player:%d%d", generation-1, i))
		}

		want := flush.ScanResult{Keys: 10, Changed: 10, Gone: min(generation, 1) * 10}
		got, err := engine.Scan(t.Context(), "player")
		assert.NoError(t, err, generation)
		assert.Equal(t, got.Keys, want.Keys, generation)
		assert.Equal(t, got.Changed, want.Changed, generation)
		assert.Equal(t, got.Gone, want.Gone, generation)
	}

	env.AssertReply("10", "HLEN", env.Keys().Digests("player"))
}

// After an edit, a table's digests can still include keys that matched its former pattern.
func TestScanKeepsRowsOfFormerPattern(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.ScannedPlayers())
	env.Do("RENAME", "player:1", "gamer:1")
	m := flushtest.ScannedPlayers()
	m.Keys = "gamer:{id}"
	env = env.WithMappings(m)

	env.AssertStats(env.ScanAndPass(env.NewSession()), flush.Stats{Keys: 1, Upserts: 1})
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")
}

// The value of the key is the same as before, so its digest alone would not bring the row up to date.
func TestScanRewritesRowsAfterColumnEdit(t *testing.T) {
	t.Parallel()
	wrong := flushtest.ScannedPlayers()
	wrong.Columns[0].Nulls = []string{"Ann"}
	env, _ := flushtest.NewEnvWithOnePlayer(t, wrong)
	env.AssertRows(flushtest.SelectPlayers, "1 - 1000")

	env = env.WithMappings(flushtest.ScannedPlayers())
	env.ScanAndPass(env.NewSession())

	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")
}
