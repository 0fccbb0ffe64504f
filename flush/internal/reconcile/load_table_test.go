package reconcile_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestLoadRestoresEverySourceAndType(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	seven := "7"
	typed := flush.Mapping{
		Keys: "typed:{id}", Table: "typed", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Bytes}},
		Columns: []flush.Column{{Name: "unset", Type: flush.Int64, Default: &seven, Nulls: []string{"nil"}}},
	}
	fields := []string{"unset", "nil"}
	for typ, text := range map[flush.Type]string{
		flush.Text:          "",
		flush.Bytes:         "\xff\x00",
		flush.Int64:         "-5",
		flush.Float64:       "12000000",
		flush.Bool:          "1",
		flush.Decimal(8, 2): "19.90",
		flush.Timestamp:     "2026-01-02T03:04:05.678Z",
		"timestamp(s)":      "-1.25",
		"timestamp(ms)":     "1700000000000",
		"timestamp(ns)":     "1700000000123456000",
		flush.Date:          "2000-02-29",
		flush.UUID:          "f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
		flush.JSON:          `{"ü": [1]}`,
	} {
		name := fmt.Sprint("c", len(fields))
		typed.Columns = append(typed.Columns, flush.Column{Name: name, Type: typ})
		fields = append(fields, name, text)
	}
	mappings := append(flushtest.AllSources(), typed)
	for i := range mappings {
		mappings[i].Scan = time.Hour
	}

	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("typed:\xfe", fields...)
		for i := range 100 { // several pages
			env.SetMarked(fmt.Sprintf("player:%d:stats:2026-01-0%d", i/3, 1+i%3), "kills", fmt.Sprint(i))
		}
		env.SetMarked("player:1", "name", "Ann")
		env.DoMarked("greeting:de", "SET", "grüß dich")
		env.DoMarked("visits:1", "SET", "18446744073709551615")
		env.DoMarked("document:1", "SET", `{"address": {"city": "Ulm"}, "more": 1.50}`)
		env.DoMarked("tags:1", "SADD", "b", "a", "B")
		env.DoMarked("queue:1", "RPUSH", strings.Fields("z y x z a b c d e f g h")...)
		env.DoMarked("board:1", "ZADD", "0.1", "9", "0.1", "10", "1e300", "7", "-3", "8")
		env.DoMarked("events:1", "XADD", "5-1", "what", "came")
		env.RunPass()

		reads := [][]any{
			{"HGETALL", "typed:\xfe"},
			{"HGETALL", "player:1"},
			{"HGETALL", "player:33:stats:2026-01-01"},
			{"MGET", "greeting:de", "visits:1", "document:1"},
			{"SORT", "tags:1", "ALPHA"},
			{"LRANGE", "queue:1", 0, -1},
			{"ZRANGE", "board:1", 0, -1, "WITHSCORES"},
			{"TTL", "player:1"},
		}
		replies := make([]string, len(reads))
		for i := range reads {
			replies[i] = fmt.Sprint(env.Do(reads[i]...))
		}

		env.Do("FLUSHALL")
		dry := env.Load(flush.LoadOptions{DryRun: true})
		env.AssertReply("0", "DBSIZE")
		done := env.Load(flush.LoadOptions{})

		require.True(t, done.HoldEnded, "the load must clear the halt", done)
		if !reflect.DeepEqual(done, dry) {
			t.Fatalf("got %+v, want the dry run's result %+v", done, dry)
		}
		for i := range reads {
			env.AssertReply(replies[i], reads[i]...)
		}
		env.AssertStats(env.ScanAndPass(env.NewSession()), flush.Stats{})
		env.AssertLoadRoundTrip()
	}, mappings...)
}

func TestLoadResolvesConflictsOnlyWithPreference(t *testing.T) {
	t.Parallel()
	const before = "1 Ann 1000;2 Bob 2;3 Cid 3;4 Dan 4;5 - -;6 - -"
	for prefer, want := range map[flush.Prefer]string{
		flush.PreferDatabase: before + ";9 New -",
		flush.PreferRedis:    "1 - 1;3 Cid 3;4 Dan 4;5 Eve -;6 - -;9 New -",
	} {
		t.Run(string(prefer), func(t *testing.T) {
			m := flushtest.Players()
			m.Missing = flush.Delete
			env, _ := flushtest.NewEnvWithOnePlayer(t, m)
			env.Exec("INSERT INTO player VALUES (2, 'Bob', 2, 0), (3, 'Cid', 3, 0), " +
				"(4, 'Dan', 4, 0), (5, NULL, NULL, 0), (6, NULL, NULL, 0)")
			flushtest.EmptyRedisAndWrite(env)
			env.SetMarked("player:1", "session", "abc")
			env.DeleteMarked("player:2")
			env.SetMarked("player:3", "name", "Cid", "points", "3.0")
			env.SetMarked("player:5", "name", "Eve")
			env.SetMarked("player:9", "name", "New")

			counts := flush.Loaded{Rows: 6, Created: 1, Same: 1, Differ: 3, Skipped: 1}
			found := env.RequireLoad(flush.LoadOptions{Expire: time.Hour}, clearsNoHalt, counts)
			require.GreaterOrEqual(t, len(found), 2)
			assert.Equal(t, found[0].Key, "player:1")
			assert.Equal(t, found[0].Database, `"Ann"`)
			assert.Equal(t, found[1].Redis, "deleted")
			ttl := time.Duration(env.Do("TTL", "player:4").(int64)) * time.Second
			assert.Greater(t, ttl, 0)
			assert.LessOrEqual(t, ttl, time.Hour)
			env.AssertReply("1", "HGET", "player:1", "points")
			env.RequireHalted(env.NewSession())

			result := env.Load(flush.LoadOptions{Prefer: prefer})
			require.True(t, result.HoldEnded, "the load must clear the halt", result)
			env.AssertRows(flushtest.SelectPlayers, before)
			env.RunPass()
			env.AssertRows(flushtest.SelectPlayers, want)
			env.AssertReply("abc", "HGET", "player:1", "session")
			score := flushtest.QueryText(t, env.DB, "SELECT score FROM player WHERE id = 1")
			env.AssertReply(score, "HGET", "player:1", "points")
		})
	}
}

func TestLoadRestoresAbsoluteCounts(t *testing.T) {
	t.Parallel()
	likes := absoluteCounts("likes", flush.Max)
	likes.Keys, likes.Each = "post:{id}", nil
	likes.Scan = time.Hour
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.RunPass()
		env.Exec("UPDATE post SET likes = NULLIF(10 * id, 30)")

		env.Do("FLUSHALL")
		env.Do("HSET", "counts", "views_01", 1)
		env.AssertContains(env.Load(flush.LoadOptions{Table: "views"}).Tables[0].Refusal, "views_01")

		env.Do("FLUSHALL")
		env.Do("HSET", "counts", "views_1", 1, "total", 1)
		env.Do("HSET", "post:1", "likes", 1)
		env.Do("HSET", "post:2", "other", 1)
		env.RequireLoad(flush.LoadOptions{
			DryRun: true, Prefer: flush.PreferDatabase,
		}, clearsHalt, flush.Loaded{Rows: 3, Created: 2, Replaced: 1})
		env.AssertReply("map[total:1 views_1:1]", "HGETALL", "counts")

		env.RequireLoad(flush.LoadOptions{Table: "views"}, clearsNoHalt, flush.Loaded{Rows: 3, Created: 2, Differ: 1})
		env.RequireLoad(flush.LoadOptions{Table: "likes"}, clearsNoHalt, flush.Loaded{Rows: 3, Differ: 2, Skipped: 1})
		want := flush.Loaded{Rows: 3, Same: 2, Replaced: 1}
		env.RequireLoad(flush.LoadOptions{Prefer: flush.PreferDatabase}, clearsHalt, want)
		env.AssertReply("map[total:1 views_1:100 views_2:200 views_3:300]", "HGETALL", "counts")
		env.AssertReply("map[likes:20 other:1]", "HGETALL", "post:2")

		env.AssertReply("11", "HINCRBY", "post:1", "likes", 1)
		env.Do("HINCRBY", "counts", "views_1", 1)
		env.PassUntilIdle(env.NewSession())
		env.AssertRows(flushtest.SelectViews, "101;200;300")
	}, absoluteCounts("views", ""), likes)
}

func TestLoadRestoresEveryKindOfEntry(t *testing.T) {
	t.Parallel()
	loadEveryKindOfEntry(t, flushtest.StartRedis(t))
	loadEveryKindOfEntry(t, flushtest.StartMiniredis(t))
}

func loadEveryKindOfEntry(t *testing.T, rdb redis.UniversalClient) {
	mapping := func(key string, source flush.Source, each *flush.Each) flush.Mapping {
		m := flush.Mapping{
			Keys: key, Source: source, Each: each, Missing: flush.Keep, Table: "total", Create: true,
			Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
			Key:     []flush.Column{{Name: "kind", Type: flush.Text, Default: &key}, {Name: "id", Type: flush.Int64}},
		}
		if each == nil {
			zero := "0"
			m.Key[1].Default = &zero
		}
		return m
	}
	env := flushtest.NewEnv(t, rdb,
		mapping("board", flush.SortedSets, &flush.Each{Name: "p{id}"}),
		mapping("visits", flush.Strings, nil),
		mapping("state", flush.Hashes, &flush.Each{Name: "{id}", Value: "n={n}"}),
	)
	members := []any{"ZADD", "board"}
	for i := range 1200 {
		members = append(members, -i, fmt.Sprint("p", i))
	}
	env.Do(members...)
	env.Do("SET", "visits", 7)
	env.Do("HSET", "state", 1, "n=8")
	env.PassUntilIdle(env.NewSession())
	for _, m := range env.Config.Mappings {
		env.Do("DEL", m.Keys)
	}

	result := env.Load(flush.LoadOptions{Expire: time.Hour})

	require.Equal(t, result.Tables[0].Created, 1200)
	require.Equal(t, result.Tables[0].Skipped, 2)
	env.AssertReply("1200", "ZCARD", "board")
	env.AssertReply("-1199", "ZSCORE", "board", "p1199")
	env.AssertReply("7", "GET", "visits")
	env.AssertReply("map[1:n=8]", "HGETALL", "state")
	env.AssertReply("1", "PERSIST", "board")
	assert.GreaterOrEqual(t, env.Verify(flush.VerifyOptions{})["total:1"].Same, 1200)
	assert.Equal(t, env.Verify(flush.VerifyOptions{Sample: 5})["total:1"].Same, 5)
}

func TestKeysOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.RunOnCluster(t, map[string]func(*testing.T, *flushtest.Cluster){
		"loaded entries": func(t *testing.T, cluster *flushtest.Cluster) { loadEveryKindOfEntry(t, cluster.Client) },
	})
}

// The mapping identifies rows by a unique index with nullable columns. Some pages of the load end at a row with NULL.
func TestLoadSkipsRowsWithNullKeyColumns(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "pair:{a}:{b}", Table: "pair", Source: flush.Strings,
		Key:     []flush.Column{{Name: "a", Type: flush.Int64}, {Name: "b", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE pair (a BIGINT, b BIGINT, n BIGINT, " +
			"lockkeeper_version BIGINT NOT NULL DEFAULT 0, UNIQUE (a, b))")
		for i := range 30 {
			env.Exec(fmt.Sprintf("INSERT INTO pair (a, b, n) VALUES (NULL, %d, 0), (%[1]d, NULL, 0), (%[1]d, 1, 7)", i))
		}

		env.Load(flush.LoadOptions{})

		assert.Len(t, env.Do("KEYS", "pair:*").([]any), 30)
	}, m)
}

func TestLoadRejectsScoreWithTooManyDigits(t *testing.T) {
	t.Parallel()
	board := mappingFor("board")
	board.Columns[0].Type = flush.Decimal(22, 2)
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), board)
	env.Exec("INSERT INTO board VALUES (1, 1, '12345678901234567.89', 0), (2, 1, '0.10', 0)")

	env.RequireLoad(flush.LoadOptions{}, clearsNoHalt, flush.Loaded{Rows: 2, Created: 1, Unloadable: 1})
}

func TestLoadRestoresJSONFieldWithoutItsParts(t *testing.T) {
	t.Parallel()
	m := flushtest.Products()
	m.Columns = flushtest.Columns("sku text data.sku", "data json")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "product:1", "data", `{"sku": "a"}`)
	env.RunPass()
	env.Do("FLUSHALL")

	env.Load(flush.LoadOptions{})

	env.AssertReply(`[data]`, "HKEYS", "product:1")
}

func TestLoadRestoresUnixTimeStoredInLocalZone(t *testing.T) {
	t.Parallel()
	players := flushtest.Players()
	players.Columns = []flush.Column{
		{Name: "seen", Type: "timestamp(ms)", StoredIn: "Asia/Shanghai"},
		{Name: "joined", Type: "timestamp(s)", StoredIn: "Europe/Berlin"},
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), players)
	env.SetMarked("player:1", "seen", "1767225600123", "joined", "1767225600")
	env.RunPass()
	env.Do("FLUSHALL")

	env.RequireLoad(flush.LoadOptions{}, clearsHalt, flush.Loaded{Rows: 1, Created: 1})

	env.AssertReply("[1767225600123 1767225600]", "HMGET", "player:1", "seen", "joined")
}
