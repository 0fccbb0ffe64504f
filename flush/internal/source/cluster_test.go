package source_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The cases share a Redis Cluster with three primaries.
func TestKeysOnCluster(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.RunOnCluster(t, map[string]func(*testing.T, *flushtest.Cluster){
		"marked keys":                      markedOnCluster,
		"scanned keys":                     scannedOnCluster,
		"refused mappings and keys":        refusedOnCluster,
		"whole hashes and removed entries": shapesOnCluster,
		"many values":                      manyOnCluster,
		"pipelines":                        pipelinedOnCluster,
		"one walk":                         walkedOnCluster,
		"a client that checks the keys":    checkedByClient,
	})
}

func markedOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	env := flushtest.NewEnv(t, cluster.Client, flushtest.TaggedPlayers())
	for i := range 5 {
		env.SetMarked(flushtest.TaggedPrefix+strconv.Itoa(i), "name", "n", "points", strconv.Itoa(i))
	}
	session := env.NewSession()
	env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 5, Upserts: 5})

	// The application marks in its own transactions.
	k := env.Keys()
	env.DoInTransaction(func(tx redis.Pipeliner) {
		tx.HSet(t.Context(), flushtest.TaggedPrefix+"1", "points", 11)
		tx.SAdd(t.Context(), k.Changed, flushtest.TaggedPrefix+"1")
	})
	env.DoInTransaction(func(tx redis.Pipeliner) {
		tx.Del(t.Context(), flushtest.TaggedPrefix+"2")
		tx.SAdd(t.Context(), k.Deleted, flushtest.TaggedPrefix+"2")
	})
	env.DeleteMarked(flushtest.TaggedPrefix + "3")
	env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 3, Upserts: 1, Deletes: 2})
	env.AssertRows(flushtest.SelectPlayers, "0 n 0;1 n 11;4 n 4")

	// A transaction can't mark a key of another slot. The mark of such a key does not block others.
	env.Do("HSET", "player:7", "name", "elsewhere")
	env.Do("SADD", k.Deleted, "player:7", flushtest.TaggedPrefix+"4")
	env.Do("DEL", flushtest.TaggedPrefix+"4")
	env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 2, Deletes: 1, Parked: 1})
	env.AssertParked("player:7", "no mapping matches")

	engine := env.NewEngine(env.Conn, nil)
	found, err := engine.Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.Equal(t, found, flush.Resync{Keys: 2, Marked: 2})
	env.AssertDirtyAndParked(2, 1)
}

func scannedOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	mappings := flushtest.PlayerKeysOfEachType()
	for i := range mappings {
		mappings[i].Scan, mappings[i].ScanDeletes = time.Hour, 1
	}
	env := flushtest.NewEnv(t, cluster.Client, mappings...)
	engine := env.NewEngine(env.Conn, nil)
	session := env.Begin(engine)
	const keys = 40
	for i := range keys {
		key := "player:" + strconv.Itoa(i)
		env.Do("HSET", key+":hash", "name", "n")
		env.Do("SET", key+":string", "text")
		env.Do("SADD", key+":set", "a", "b")
		env.Do("ZADD", key+":zset", 1, "a")
		env.Do("RPUSH", key+":list", "a", "b", "c")
		env.Do("XADD", key+":stream", "1-1", "f", "v")
	}
	scan := func(want flush.ScanResult) {
		t.Helper()
		for _, m := range mappings {
			got, err := engine.Scan(t.Context(), m.Table)
			got.At, got.Took = time.Time{}, 0
			want.Table = m.Table
			assert.NoError(t, err, m.Table)
			assert.Equal(t, got, want)
		}
	}

	scan(flush.ScanResult{Keys: keys, Changed: keys})
	env.AssertStats(env.PassUntilIdle(session), flush.Stats{Keys: 6 * keys, Upserts: keys * (1 + 1 + 2 + 1 + 3 + 1)})

	cluster.MoveSlot(t, "player:1:hash", func() {
		env.Do("HSET", "player:1:hash", "name", "moved")
		env.Do("SET", "player:2:string", "new")
		env.Do("SREM", "player:3:set", "a")
		env.Do("ZADD", "player:4:zset", 2, "b")
		env.Do("LPOP", "player:5:list")
		env.Do("XADD", "player:6:stream", "2-1", "f", "v")
		scan(flush.ScanResult{Keys: keys, Changed: 1})
		env.AssertStats(env.PassUntilIdle(session), flush.Stats{Keys: 6, Upserts: 1 + 1 + 1 + 2 + 2 + 1})
	})
	env.AssertTables(map[string]string{
		"name FROM player_hash WHERE id = 1":   "moved",
		"text FROM player_string WHERE id = 2": "new",
		"count(*) FROM player_stream":          strconv.Itoa(keys + 1),
	})

	for _, m := range mappings {
		env.Do("DEL", strings.Replace(m.Keys, "{id}", "7", 1))
	}
	scan(flush.ScanResult{Keys: keys - 1, Gone: 1, Deleted: 1})
	env.AssertStats(env.PassUntilIdle(session), flush.Stats{Keys: 6, Deletes: 5}) // the rows of a stream stay

	env.Do("SET", "player:8:string", "unmarked")
	env.Do("DEL", "player:9:string")
	found, err := engine.Verify(t.Context(), env.Sink, flush.VerifyOptions{Repair: true, Deletes: 1})
	require.NoError(t, err)
	for _, v := range found {
		if v.Table != "player_string" {
			assert.Equal(t, v.Same, keys-1, v.Table)
			continue
		}
		assert.Equal(t, v.Differ, 1)
		assert.Equal(t, v.Repaired, 1)
		assert.Equal(t, v.Deleted, 1)
	}
	env.AssertStats(env.PassUntilIdle(session), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
}

// refusedOnCluster checks that a job that can't run on a cluster fails at startup, and suggests a fix.
func refusedOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	env := flushtest.NewEnv(t, cluster.Client)
	assertRejected := func(what string, err error, words ...string) {
		t.Helper()
		assert.ErrorIs(t, err, flush.ErrCluster, what)
		for _, word := range words {
			assert.ErrorContains(t, err, word, what)
		}
	}

	remedy := []string{`"player:{id}"`, `"{{players}}:player:{id}"`, "scan"}
	assertRejected("run", env.NewEngine(env.Conn, nil).Run(t.Context(), env.NewLocks(lockkeeper.Config{})), remedy...)
	for what, do := range map[string]func(engine *flush.Engine) error{
		"status": func(engine *flush.Engine) error { _, err := engine.Status(t.Context()); return err },
		"resync": func(engine *flush.Engine) error { _, err := engine.Resync(t.Context(), "", nil); return err },
		"plan": func(engine *flush.Engine) error {
			_, err := engine.Plan(t.Context(), env.Sink, flush.PlanOptions{})
			return err
		},
		"verify": func(engine *flush.Engine) error {
			_, err := engine.Verify(t.Context(), env.Sink, flush.VerifyOptions{})
			return err
		},
		"parked": func(engine *flush.Engine) error {
			return engine.EachParked(t.Context(), func(flush.Parked) bool { return true })
		},
	} {
		assertRejected(what, do(env.NewEngine(env.Conn, nil)), remedy...)
	}

	assertRejected("a producer", env.Producer.Set(t.Context(), "player:7", "name", "Ann"), "{players}", "player:7")
	env.AssertReply("0", "EXISTS", "player:7")

	m := flushtest.Players()
	m.Scan = time.Minute
	bare := struct{ lockkeeper.Conn }{env.Conn}
	_, err := env.NewEngine(bare, func(cfg *flush.Config) { cfg.Mappings = []flush.Mapping{m} }).Status(t.Context())
	assertRejected("a Conn with scripts only", err, "Scanner")
}

// manyOnCluster flushes several batches with some large values, without permission to access the canary keys.
func manyOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	m := flushtest.Players()
	m.Scan = time.Hour
	env := flushtest.NewEnv(t, cluster.Client, m)
	pipe := cluster.Client.Pipeline()
	for i := range 300 {
		size := 10
		if i%10 == 0 {
			size = 200_000
		}
		pipe.HSet(t.Context(), "player:"+strconv.Itoa(i), "name", strings.Repeat("x", size), "points", i)
	}
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	engine := env.NewEngine(flushtest.CheckingConn{NoDeadlineConn: env.Conn, Check: func(keys []string) error {
		if len(keys) == 1 && strings.HasSuffix(keys[0], ":lk-witness") {
			return lockkeeper.NewReplyError("NOPERM no permissions to access a key")
		}
		return nil
	}}, nil)

	found, err := engine.Scan(t.Context(), "player")
	require.NoError(t, err)
	require.Equal(t, found.Changed, 300)
	env.AssertStats(env.PassUntilIdle(env.Begin(engine)), flush.Stats{Keys: 300, Upserts: 300})
	const scoreSum, totalSize = 300 * 299 / 2, 30*200_000 + 270*10
	env.AssertRows("SELECT count(*), sum(score), sum(length(name)) FROM player", fmt.Sprint(300, scoreSum, totalSize))
}

// walkedOnCluster checks that one walk through the primaries finds the keys of all mappings.
func walkedOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	mappings := flushtest.PlayerKeysOfEachType()
	for i := range mappings {
		mappings[i].Scan = time.Hour
	}
	env := flushtest.NewEnv(t, cluster.Client, mappings...)
	for i := range 100 {
		env.Do("HSET", fmt.Sprintf("player:%d:hash", i), "name", "n")
	}
	totalScans := func() (total int) {
		for _, node := range cluster.Nodes {
			total += commandCalls(t, flushtest.NewClient(t, node.Addr()), "scan")
		}
		return total
	}
	scansToResync := func(table string) int {
		before := totalScans()
		found, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), table, nil)
		assert.NoError(t, err)
		assert.Equal(t, found.Keys, 100)
		return totalScans() - before
	}

	one := scansToResync("player_hash")
	all := scansToResync("")

	assert.GreaterOrEqual(t, one, len(cluster.Nodes))
	assert.Equal(t, all, one, "more mappings must not need more SCAN commands")
}

// checkedByClient checks the keys of a request like rueidis: builder.go and cmds.go of v1.0.79,
// https://github.com/redis/rueidis/blob/v1.0.79/internal/cmds/cmds.go
func checkedByClient(t *testing.T, cluster *flushtest.Cluster) {
	env := flushtest.NewEnv(t, cluster.Client)
	conn := flushtest.CheckingConn{NoDeadlineConn: env.Conn, Check: func(keys []string) error {
		if slices.ContainsFunc(keys, func(key string) bool { return script.Slot(key) != script.Slot(keys[0]) }) {
			panic("multi key command with different key slots are not allowed")
		}
		return nil
	}}

	_, err := env.NewEngine(conn, nil).Status(t.Context())
	assert.ErrorIs(t, err, flush.ErrCluster)

	p, err := flush.NewProducer(conn, "", flushtest.JobName)
	require.NoError(t, err)
	assert.ErrorIs(t, p.Delete(t.Context(), "player:7"), flush.ErrCluster)
	assert.NoError(t, p.Delete(t.Context(), flushtest.TaggedPrefix+"7"))
}

func shapesOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	env := flushtest.NewEnv(t, cluster.Client, flushtest.Carts(), flushtest.Forms())
	for id := range 20 {
		env.Do("HSET", fmt.Sprint("cart:", id), "hat", 1, "cap", 2)
		env.Do("HSET", fmt.Sprint("form:", id), "size", id)
	}
	session := env.NewSession()
	env.PassUntilIdle(session)

	for id := range 10 {
		env.Do("HDEL", fmt.Sprint("cart:", id), "hat")
	}
	env.Do("DEL", "cart:19")
	env.PassUntilIdle(session)

	env.AssertRows("SELECT count(*) FROM cart", "28")
	env.AssertRows(`SELECT count(*) FROM form WHERE answers = '{"size":"' || id || '"}'`, "20")
	env.AssertNoDifference()
}

// A roundTripCounter counts the calls of a Conn. A pipeline makes a round trip to each of three primaries.
type roundTripCounter struct {
	flushtest.NoDeadlineConn
	trips *atomic.Int64
}

func (c roundTripCounter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	c.trips.Add(1)
	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

func (c roundTripCounter) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	c.trips.Add(1)
	return c.NoDeadlineConn.Command(ctx, name, key, args...)
}

func (c roundTripCounter) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	c.trips.Add(3)
	return c.NoDeadlineConn.Pipeline(ctx, commands)
}

// pipelinedOnCluster checks that keys in all slots need few round trips, even with a missing field or the wrong type.
func pipelinedOnCluster(t *testing.T, cluster *flushtest.Cluster) {
	const keys = 3000
	env := flushtest.NewEnv(t, cluster.Client, flushtest.FollowedPlayers(nil))
	conn := roundTripCounter{env.Conn, new(atomic.Int64)}
	// On a busy machine, the worker would choose smaller batches.
	session := env.Begin(env.NewEngine(conn, func(cfg *flush.Config) { cfg.Batch = 1000 }))

	for _, points := range []int{1, 2} { // the first round loads the scripts and writes the canary keys
		conn.trips.Store(0)
		_, err := cluster.Client.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for id := range keys {
				p.HSet(t.Context(), fmt.Sprint("player:", id), "points", points)
			}
			p.Set(t.Context(), "player:-1", "a string", 0)
			return nil
		})
		require.NoError(t, err)
		env.RunPassWith(session)
		env.AssertRows(flushtest.SelectScoreSum, fmt.Sprint(keys, " ", keys*points))
	}

	env.AssertParked("player:-1", "the key is a string")
	assert.LessOrEqual(t, conn.trips.Load(), keys/15, "round trips for a scan and a flush")
}

// A cluster of one node refuses keys of several slots, as a proxy with the Enterprise policy does.
func TestJobRunsOnSingleEndpointThatEnforcesSlots(t *testing.T) {
	testcost.Long(t, "the other tests that write a canary key to each slot")
	t.Parallel()
	node := redistest.StartCluster(t, 1, 0)[0]
	env := flushtest.NewEnv(t, flushtest.NewClient(t, node.Addr()), flushtest.ScannedPlayers())
	for i := range 10 {
		env.Do("HSET", fmt.Sprint("player:", i), "name", "Ann")
	}
	session := env.NewSession()
	env.ScanAndPass(session)
	env.AssertRows("SELECT count(*) FROM player", "10")

	// The script intake gets an error when it asks whether these keys exist.
	env.Do("DEL", "player:1")
	env.Do("SADD", env.Keys().Deleted, "player:1", "player:2")
	env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
	env.AssertRows("SELECT id FROM player WHERE id IN (1, 2)", "2")
}

// A worker would treat the keys on other shards as deleted. Keys with the job's hash tag are all on one shard.
func TestShardedRedisRequiresHashTag(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	ring := redis.NewRing(&redis.RingOptions{
		Addrs: map[string]string{"a": a.Addr(), "b": b.Addr()}, ReadTimeout: flushtest.Timeout,
		DialTimeout: flushtest.Timeout,
	})
	defer ring.Close()
	env := flushtest.NewEnv(t, ring, flushtest.TaggedPlayers())
	env.SetMarked(flushtest.TaggedPrefix+"1", "name", "n", "points", "1")
	env.AssertStats(env.RunPassWith(env.NewSession()), flush.Stats{Keys: 1, Upserts: 1})

	assertRejected := func(t *testing.T, conn lockkeeper.Conn) {
		a.Do(t, "FLUSHALL")
		b.Do(t, "FLUSHALL")
		env := flushtest.NewEnv(t, ring)
		ctx, cancel := context.WithTimeout(t.Context(), flushtest.Timeout)
		defer cancel()
		err := env.NewEngine(conn, nil).Run(ctx, env.NewLocks(lockkeeper.Config{}))
		require.ErrorIs(t, err, flush.ErrCluster)
		assert.Contains(t, err.Error(), "several servers")
	}

	assertRejected(t, goredisconn.New(ring))
	t.Run("twemproxy", func(t *testing.T) {
		conn := redistest.NewConn(redistest.StartTwemproxy(t, true, a, b))
		defer conn.Close()
		assertRejected(t, conn)
	})
}

func TestKeyInSlotReachesEverySlot(t *testing.T) {
	for _, prefix := range []string{"lockkeeper:", "{shop}:"} {
		r := source.NewRedis(nil, source.Job{Name: "players", Prefix: prefix})
		for slot := range uint16(script.Slots) {
			key := r.KeyInSlot(slot, "x")
			require.Equal(t, script.Slot(key), slot, key)
		}
	}
}
