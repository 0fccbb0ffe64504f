package scan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestScan: an application that marks no change.
func TestScan(t *testing.T) {
	t.Parallel()
	ms := flushtest.AllSources()
	for i := range ms {
		ms[i].Scan, ms[i].ScanDeletes = time.Hour, 0.5
	}
	ms[1].ScanDeletes = 0
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		s := env.NewSession()
		e := env.NewEngine(env.Conn, nil)
		scan := func(table string, want flush.ScanResult) {
			t.Helper()
			got, err := e.Scan(t.Context(), table)
			got.At, got.Took, want.Table = time.Time{}, 0, table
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
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 26, Upserts: 35})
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
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 4, Upserts: 13})
		env.AssertTables(map[string]string{"score FROM player WHERE id = 3": "33", "item FROM queue WHERE position = 0": "new",
			"score FROM board": "2", "count(*) FROM event": "2"})

		// The rows of missing keys are deleted if the mapping allows it, and up to its share.
		env.Do("DEL", "player:1", "player:2", "player:1:stats:2026-01-02")
		scan("player", flush.ScanResult{Keys: 8, Gone: 2, Deleted: 2})
		scan("stats", flush.ScanResult{Keys: 9, Gone: 1})
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Deletes: 2})
		env.AssertTables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10"})

		// An emptied Redis deletes no row.
		for i := range 10 {
			env.Do("DEL", fmt.Sprintf("player:%d", i))
		}
		scan("player", flush.ScanResult{Gone: 8, Refused: true})
		env.AssertStats(env.RunPassWith(s), flush.Stats{})
		env.AssertRows("SELECT count(*) FROM player", "8")
		env.Do("FLUSHALL")
		env.AcceptEmpty()
		for _, m := range env.Config.Mappings {
			scan(m.Table, flush.ScanResult{})
		}
		env.AssertStats(env.RunPass(), flush.Stats{})
		env.AssertTables(map[string]string{"count(*) FROM player": "8", "count(*) FROM stats": "10", "count(*) FROM queue": "10"})
	}, ms...)
}

// TestScanOfValuesThatReturn: a digit sets the value, m marks it, x deletes it, s scans, and p makes a pass. The
// steps in brackets happen between the read and the write of a pass.
func TestScanOfValuesThatReturn(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	for steps, want := range map[string]string{
		"1s2p1sp": "1", "1s[2s]p": "2", "1s2[1s]p": "1", "1sp2mp1sp": "1", "1sp2sxp2sp": "2",
		"1sp2sxsp": "", "1s[xs]p": "", "1spxs1p": "1", "1spxs[1s]p": "1", "1spxs2[xs]p": "",
	} {
		t.Run(steps, func(t *testing.T) {
			env := flushtest.NewEnv(t, rdb, flushtest.ScannedPlayers())
			env.Do("FLUSHALL")
			var s *flush.Session
			run := func(steps string) {
				for _, step := range steps {
					switch step {
					case 'm':
						env.Do("SADD", env.Keys().Changed, "player:1")
					case 'x':
						env.Do("DEL", "player:1")
					case 's':
						env.ScanTable("player")
					case 'p':
						env.RunPassWith(s)
					default:
						env.Do("HSET", "player:1", "points", string(step))
					}
				}
			}
			during := ""
			s = env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { run(during); during = "" } }))
			before, rest, isSlow := strings.Cut(steps, "[")
			if run(before); isSlow {
				during, rest, _ = strings.Cut(rest, "]")
				run("p" + rest)
			}
			env.AssertRows("SELECT score FROM player", want)
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

// TestScanFindsAKeyAgain: a scan has marked a missing key as deleted. Before the delete is flushed, the
// application sets the key again without a mark.
func TestScanFindsAKeyAgain(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Hour, 1
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		e := env.NewEngine(env.Conn, nil)
		scan := func() {
			t.Helper()
			_, err := e.Scan(t.Context(), "player")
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

// TestScanFindsAnotherType: a scan finds a key that has another type now, and the key is
// parked.
func TestScanFindsAnotherType(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	e := env.NewEngine(env.Conn, nil)
	env.Do("HSET", "player:1", "name", "Ann")
	r, err := e.Scan(t.Context(), "player")
	require.NoError(t, err)
	require.Equal(t, r.Changed, 1)
	env.RunPass()
	env.Do("DEL", "player:1")
	env.Do("SET", "player:1", "text")
	for range 2 {
		_, err := e.Scan(t.Context(), "player")
		require.NoError(t, err)
		env.RunPass()
		env.AssertParked("player:1", "the key is a string, not a hash")
	}
}

// Since Redis 7.4, single fields of a hash can expire. That is no command, so only a scan
// finds it.
func TestFieldExpires(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	if err := rdb.HPExpire(t.Context(), "none", time.Second, "x").Err(); err != nil {
		t.Skip("fields do not expire on this server: ", err)
	}
	m := flushtest.Players()
	m.Scan = time.Hour
	env := flushtest.NewEnv(t, rdb, m)
	s, e := env.NewSession(), env.NewEngine(env.Conn, nil)
	env.Do("HSET", "player:1", "name", "n", "points", "5")
	scan := func(changed int) {
		t.Helper()
		got, err := e.Scan(t.Context(), "player")
		assert.NoError(t, err)
		assert.Equal(t, got.Keys, 1)
		assert.Equal(t, got.Changed, changed)
		env.RunPassWith(s)
	}
	scan(1)
	env.Do("HPEXPIRE", "player:1", "1", "FIELDS", "1", "points")
	time.Sleep(20 * time.Millisecond)
	env.RunPassWith(s)
	env.AssertRows("SELECT score FROM player", "5")
	scan(1)
	env.AssertRows("SELECT coalesce(score, -1) FROM player", "-1")
	scan(0)
}

// TestDigestsOfGoneKeys: the digest of a missing key is removed, even if no row is deleted.
func TestDigestsOfGoneKeys(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	e := env.NewEngine(env.Conn, nil)
	for generation := range 5 {
		for i := range 10 {
			env.Do("HSET", fmt.Sprintf("player:%d%d", generation, i), "name", "n")
			env.Do("DEL", fmt.Sprintf("player:%d%d", generation-1, i))
		}
		want := flush.ScanResult{Keys: 10, Changed: 10, Gone: min(generation, 1) * 10}
		got, err := e.Scan(t.Context(), "player")
		assert.NoError(t, err, generation)
		assert.Equal(t, got.Keys, want.Keys, generation)
		assert.Equal(t, got.Changed, want.Changed, generation)
		assert.Equal(t, got.Gone, want.Gone, generation)
	}
	if n := env.Do("HLEN", env.Keys().Digests("player")); n != int64(10) {
		t.Errorf("%v digests of 10 keys", n)
	}
}

// The digests of a table can have keys of its former pattern. Their rows are not this scan's to delete.
func TestScanAfterAnEditedPattern(t *testing.T) {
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
func TestScanAfterAnEditedColumn(t *testing.T) {
	t.Parallel()
	wrong := flushtest.ScannedPlayers()
	wrong.Columns[0].Nulls = []string{"Ann"}
	env, _ := flushtest.NewEnvWithOnePlayer(t, wrong)
	env.AssertRows(flushtest.SelectPlayers, "1 - 1000")
	env = env.WithMappings(flushtest.ScannedPlayers())
	env.ScanAndPass(env.NewSession())
	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1000")
}
