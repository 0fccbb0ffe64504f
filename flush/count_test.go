package flush_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

const selectLikeCounts = "SELECT likes FROM post ORDER BY id"

// likeCounts writes the size of likes:{id} to the table of Env.CreatePosts.
func likeCounts(source flush.Source) flush.Mapping {
	return flush.Mapping{
		Keys: "likes:{id}", Source: source, Count: true, Missing: flush.Zero, Scan: time.Hour,
		Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("likes int64"),
	}
}

// visitorCounts inserts a row for each HyperLogLog.
func visitorCounts() flush.Mapping {
	return flush.Mapping{
		Keys: "uv:{id}", Source: flush.Strings, Count: true, Missing: flush.Keep, Scan: time.Hour,
		Table: "page", Create: true,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("visitors int64"),
	}
}

func TestCountFollowsSizeDownToZero(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		session := env.CreatePosts().NewSession()
		env.Do("SADD", "likes:1", "ann")
		env.Do("SADD", "likes:2", "ann", "bob")
		env.Do("SADD", "likes:3", "ann")
		env.ScanAndPass(session)
		env.AssertRows(selectLikeCounts, "1;2;1")
		env.AssertNoDifference()

		env.Do("SREM", "likes:1", "ann")
		env.Do("SREM", "likes:2", "ann")
		env.Do("DEL", "likes:3")
		env.Exec("DELETE FROM post WHERE id = 3")
		scan := env.ScanTable("post")
		env.PassUntilIdle(session)
		env.AssertRows(selectLikeCounts, "0;1")
		assert.Equal(t, scan.Changed, 3)
		assert.Equal(t, scan.Deleted, 0)
		assert.Equal(t, env.ScanTable("post").Changed, 0, "a zero must be written only once")

		env.Do("SADD", "likes:1", "ann")
		env.ScanAndPass(session)
		env.AssertRows(selectLikeCounts, "1;1")
		env.AssertDirtyAndParked(0, 0)
		env.AssertLosses()
	}, likeCounts(flush.Sets))
}

func TestCountThatLowersTotalsDoesNotSuggestTake(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), likeCounts(flush.Sets)).CreatePosts()
	env.Exec("UPDATE post SET likes = 500")
	env.Do("SADD", "likes:1", "ann")

	warnings := fmt.Sprint(env.FirstPlan().Warnings)

	assert.Contains(t, warnings, "500 -> 1")
	assert.NotContains(t, warnings, "take")
}

func TestCountReadsSizeOfEachType(t *testing.T) {
	t.Parallel()
	addTwo := map[flush.Source][]any{
		flush.Sets:       {"SADD", "likes:1", "ann", "bob"},
		flush.SortedSets: {"ZADD", "likes:1", 7, "ann", 8, "bob"},
		flush.Hashes:     {"HSET", "likes:1", "likes", 7, "value", 8},
		flush.Lists:      {"RPUSH", "likes:1", "ann", "ann"},
		flush.Strings:    {"PFADD", "likes:1", "ann", "bob", "ann"},
	}
	for source, command := range addTwo {
		t.Run(string(source), func(t *testing.T) {
			m := likeCounts(source)
			m.Limit = 1 // would park the key if its members were read
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
			env.Do(command...)

			env.ScanAndPass(env.NewSession())

			env.AssertRows(selectLikeCounts, "2;0;0")
		})
	}
}

func TestWorkerWritesZeroAfterLastMemberIsRemoved(t *testing.T) {
	t.Parallel()
	id := "1"
	tests := map[string]struct {
		edit          func(m *flush.Mapping)
		notifications string
	}{
		"client tracking":        {edit: func(m *flush.Mapping) { m.Follow = true }},
		"keyspace notifications": {edit: func(m *flush.Mapping) { m.Follow = true }, notifications: "Kgs"},
		"dirty set":              {edit: func(m *flush.Mapping) { m.Changed = "dirty" }},
		"fixed key": {edit: func(m *flush.Mapping) {
			m.Keys = "likes:1"
			m.Key[0].Constant = &id
		}},
		"custom SQL": {edit: func(m *flush.Mapping) {
			*m = flush.Mapping{
				Keys: "likes:{id}", Source: flush.Sets, Count: true, Missing: flush.Zero, Follow: true,
				Name: "likes", Values: flushtest.Columns("id int64", "n int64"), Repeatable: true,
				SQL: []string{"UPDATE post SET likes = :n WHERE id = :id"},
			}
		}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := likeCounts(flush.Sets)
			m.Scan = 0
			tt.edit(&m)
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
			env.Do("CONFIG", "SET", "notify-keyspace-events", tt.notifications)
			env.StartWorker("a", env.Sink, nil)

			env.Do("SADD", "likes:1", "ann", "bob")
			env.Do("SADD", "dirty", "likes:1")
			env.WaitForRows(selectLikeCounts, "2;0;0")

			env.Do("SREM", "likes:1", "ann", "bob")
			env.Do("SADD", "dirty", "likes:1")
			env.WaitForRows(selectLikeCounts, "0;0;0")
		})
	}
}

func TestKeptCountOutlivesItsKey(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(_ *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		env.Do("PFADD", "uv:1", "ann", "bob")
		env.Do("PFADD", "uv:2", "ann")
		env.ScanAndPass(session)

		env.Do("DEL", "uv:1")
		env.DeleteMarked("uv:2")
		env.ScanAndPass(session)

		env.AssertRows("SELECT visitors FROM page ORDER BY id", "2;1")
	}, visitorCounts())
}

// PFCOUNT with one key caches its result in the value: https://redis.io/docs/latest/commands/pfcount/
func TestCountDoesNotAbortWatchOfHyperLogLog(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), visitorCounts())
	env.Do("PFADD", "uv:1", "ann")

	err := env.Redis.Watch(t.Context(), func(tx *redis.Tx) error {
		env.ScanAndPass(env.NewSession())
		_, err := tx.TxPipelined(t.Context(), func(p redis.Pipeliner) error { return p.Ping(t.Context()).Err() })
		return err
	}, "uv:1")

	assert.NoError(t, err)
	env.AssertRows("SELECT visitors FROM page", "1")
}

// flushCountsOver scans the given tables, and flushes what it finds, using only conn.
func flushCountsOver(env *flushtest.Env, conn lockkeeper.Conn, tables ...string) {
	env.T.Helper()
	engine := env.NewEngine(conn, nil)
	session := env.Begin(engine)
	for _, table := range tables {
		_, err := engine.Scan(env.T.Context(), table)
		env.RequireNoError(err)
	}
	env.PassUntilIdle(session)
}

func TestCountWithEachClientAndTopology(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, rdb redis.UniversalClient, conn lockkeeper.Conn) {
		const pages = 120 // more than one script counts
		env := flushtest.NewEnv(t, rdb, likeCounts(flush.Sets), visitorCounts()).CreatePosts()
		env.DoMany(pages, func(i int) []any { return []any{"PFADD", fmt.Sprint("uv:", i), "ann", "bob"} })
		env.Do("SADD", "likes:1", "ann")
		env.Do("SADD", "likes:2", "ann", "bob")

		flushCountsOver(env, conn, "post", "page")
		env.AssertRows("SELECT count(*) FROM page WHERE visitors = 2", fmt.Sprint(pages))
		env.AssertRows(selectLikeCounts, "1;2;0")

		env.Do("SREM", "likes:1", "ann")
		flushCountsOver(env, conn, "post")
		env.AssertRows(selectLikeCounts, "0;2;0")
	}
	dialRueidis := func(t *testing.T, addr string) lockkeeper.Conn {
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}})
		require.NoError(t, err)
		t.Cleanup(client.Close)
		return rueidisconn.New(client)
	}

	t.Run("rueidis", func(t *testing.T) {
		rdb := flushtest.StartRedis(t)
		check(t, rdb, dialRueidis(t, rdb.Options().Addr))
	})
	t.Run("cluster", func(t *testing.T) {
		flushtest.RunOnCluster(t, map[string]func(*testing.T, *flushtest.Cluster){
			"go-redis": func(t *testing.T, c *flushtest.Cluster) { check(t, c.Client, goredisconn.New(c.Client)) },
			"rueidis":  func(t *testing.T, c *flushtest.Cluster) { check(t, c.Client, dialRueidis(t, c.Nodes[0].Addr())) },
		})
	})
}

func TestCountOnInMemoryRedis(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), visitorCounts())
	memory := lockkeepertest.NewMemory()
	producer, err := flush.NewProducer(memory, "", flushtest.JobName)
	require.NoError(t, err)
	_, err = producer.Do(t.Context(), "uv:1", "PFADD", "ann", "bob", "ann")
	require.NoError(t, err)

	flushCountsOver(env, memory)

	env.AssertRows("SELECT visitors FROM page", "2")
}

func TestCountParksKeysOfOtherTypes(t *testing.T) {
	t.Parallel()
	// A sparse HyperLogLog whose only opcode covers 1 of its 16,384 registers.
	const truncated = "HYLL\x01\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x80" + "\x00"
	withoutCount := likeCounts(flush.Strings)
	withoutCount.Count = false
	withoutCount.Missing = flush.Keep
	tests := map[string]struct {
		mapping flush.Mapping
		command []any
		want    string
	}{
		"number for a set":         {mapping: likeCounts(flush.Sets), command: []any{"SET", "likes:1", 7}, want: "a string, not a set"},
		"number for a HyperLogLog": {mapping: likeCounts(flush.Strings), command: []any{"SET", "likes:1", 7}, want: "remove count"},
		"corrupt HyperLogLog":      {mapping: likeCounts(flush.Strings), command: []any{"SET", "likes:1", truncated}, want: "not a valid HyperLogLog"},
		"set without source":       {mapping: likeCounts(""), command: []any{"SADD", "likes:1", "ann"}, want: "set source: set"},
		"HyperLogLog for a set":    {mapping: likeCounts(flush.Sets), command: []any{"PFADD", "likes:1", "ann"}, want: "set source: string"},
		"HyperLogLog for a number": {mapping: withoutCount, command: []any{"PFADD", "likes:1", "ann"}, want: "set count: true"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping).CreatePosts()
			env.Exec("UPDATE post SET likes = 5")
			env.Do(tt.command...)

			env.ScanAndPass(env.NewSession())

			env.AssertParked("likes:1", tt.want)
			env.AssertRows(selectLikeCounts, "5;5;5")
		})
	}
}

func TestCountHaltsAfterDataLossUntilKeysAreRebuilt(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), likeCounts(flush.Sets)).CreatePosts()
	session := env.NewSession()
	env.Do("SADD", "likes:1", "ann", "bob")
	env.Do("SADD", "likes:2", "ann")
	env.ScanAndPass(session)

	env.Do("FLUSHALL")
	env.DoMarked("likes:1", "SADD", "cy")
	env.RequireHalted(session)
	env.AssertContains(env.Load(flush.LoadOptions{}).Tables[0].Refusal, "only the size of each key")
	env.AssertRows(selectLikeCounts, "2;1;0")

	env.Do("SADD", "likes:1", "ann", "bob")
	env.AcceptEmpty()
	env.ScanAndPass(env.NewSession())
	env.AssertRows(selectLikeCounts, "3;1;0")
}

func TestOnlyHyperLogLogCountNeedsFurtherPermission(t *testing.T) {
	t.Parallel()
	assert.Equal(t, len(flush.FurtherCommands([]flush.Mapping{likeCounts(flush.Sets)})), 0)
	assert.Equal(t, fmt.Sprint(flush.FurtherCommands([]flush.Mapping{visitorCounts()})), "[pfcount]")

	server := redistest.Start(t)
	server.Do(t, slices.Concat([]string{"ACL", "SETUSER", "worker", "on", ">pw", "~likes:*", "~uv:*"},
		lockPermissions, workerPermissions(t))...)
	worker := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "worker", Password: "pw"})
	defer worker.Close()
	conn := goredisconn.New(worker)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), likeCounts(flush.Sets), visitorCounts()).CreatePosts()

	env.Do("SADD", "likes:1", "ann")
	flushCountsOver(env, conn, "post")
	env.AssertRows(selectLikeCounts, "1;0;0")

	env.Do("PFADD", "uv:1", "ann")
	_, err := env.NewEngine(conn, nil).Scan(t.Context(), "page")
	assert.ErrorContains(t, err, "PFCOUNT")

	env.Do("ACL", "SETUSER", "worker", "+pfcount")
	flushCountsOver(env, conn, "page")
	env.AssertRows("SELECT visitors FROM page", "1")
}
