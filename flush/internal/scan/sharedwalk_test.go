package scan_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// walkCounts measures the cost of keyspace walks.
type walkCounts struct {
	walks, steps int
	keys         int // that Redis has sent
	maxBytes     int // of the keys of one step
}

// A walkCounter is a Conn that counts walks. On a cluster it does not see their steps.
type walkCounter struct {
	flushtest.NoDeadlineConn
	mu     sync.Mutex
	counts walkCounts
}

func (c *walkCounter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	reply, err := c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
	c.record(keys, args, reply)
	return reply, err
}

func (c *walkCounter) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	reply, err := c.NoDeadlineConn.Eval(ctx, src, keys, args)
	c.record(keys, args, reply)
	return reply, err
}

func (c *walkCounter) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts.walks++
	return c.NoDeadlineConn.Scan(ctx, match)
}

func (c *walkCounter) record(keys, args []string, reply any) {
	page, _ := reply.([]any)
	if len(keys) > 0 || len(args) < 2 || !strings.HasSuffix(args[1], "*") || page == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if args[0] == "0" {
		c.counts.walks++
	}
	c.counts.steps++
	c.counts.keys += len(page[2].([]any))
	c.counts.maxBytes = max(c.counts.maxBytes, flushtest.ReplySize(page[2]))
}

// reset returns the counts, and zeroes them.
func (c *walkCounter) reset() walkCounts {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.counts
	c.counts = walkCounts{}
	return counts
}

// counterMappings returns mappings that take the keys a:{id}, b:{id} and so on into tables with these letters.
func counterMappings(n int) (mappings []flush.Mapping) {
	for i := range n {
		name := string(rune('a' + i))
		mappings = append(mappings, flush.Mapping{
			Keys: name + ":{id}", Source: flush.Strings, Take: true, Table: name, Create: true,
			Key:     []flush.Column{{Name: "id", Type: flush.Text}},
			Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
		})
	}
	return mappings
}

// runCountedWorker starts a worker, and waits for its first scans. With a long interval, it then scans only on request.
func runCountedWorker(env *flushtest.Env, interval time.Duration) *walkCounter {
	env.T.Helper()
	counter := &walkCounter{NoDeadlineConn: env.Conn}
	runWorkerOn(env, counter, interval)
	return counter
}

// runWorkerOn is runCountedWorker for any connection.
func runWorkerOn(env *flushtest.Env, conn lockkeeper.Conn, interval time.Duration) {
	env.T.Helper()
	engine := env.NewEngine(conn, func(cfg *flush.Config) { cfg.Interval = interval })
	locks := env.NewLocks(lockkeeper.Config{Label: "counted"})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = engine.Run(ctx, locks) }) // it ends with the error of ctx
	env.T.Cleanup(func() {
		cancel()
		running.Wait()
	})
	env.WaitForStatus("all mappings are scanned", func(s flush.Status) bool {
		return len(s.Members) == 1 && len(s.Members[0].Scans) == len(env.Config.Mappings)
	})
}

// lastScan returns what the worker has last reported of a mapping.
func lastScan(env *flushtest.Env, table string) flush.ScanResult {
	env.T.Helper()
	scans := env.ReadStatus().Members[0].Scans
	return scans[slices.IndexFunc(scans, func(scan flush.ScanResult) bool { return scan.Table == table })]
}

func TestAllKindsOfScansShareAWalk(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, rdb redis.UniversalClient) {
		mappings := counterMappings(20)
		mappings[2].Scan = time.Hour
		mappings[3].KeepKeys = true
		mappings[4].Changed = "changes"
		env := flushtest.NewEnv(t, rdb, append(mappings, flushtest.ScannedPlayers())...)
		env.Do("SET", ":1:t:7", 1)

		counter := runCountedWorker(env, time.Hour)
		assert.Equal(t, counter.reset().walks, 1, "at startup")

		env.Do("HSET", "player:1", "name", "Ann")
		for _, m := range mappings[:5] {
			env.Do("INCRBY", m.Table+":1", 5)
		}
		env.WaitForScans()

		assert.Equal(t, counter.reset().walks, 1, "for a drain")
		for _, m := range mappings[:5] {
			env.AssertRows("SELECT id, n FROM "+m.Table, "1 5")
		}
		scan := lastScan(env, "player")
		assert.Equal(t, scan.Changed, 1, scan)
		scan = lastScan(env, "t")
		assert.Contains(t, scan.WhyNoKeys, `differs only by the prefix ":1:"`, scan)
	}

	t.Run("one server", func(t *testing.T) { test(t, flushtest.StartRedis(t)) })
	t.Run("a cluster", func(t *testing.T) {
		testcost.Long(t, "the other tests that write a canary key to each slot")
		c := redistest.ClusterOf(t, redistest.StartCluster(t, 3, 0))
		rdb := redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: c.Addrs(), ContextTimeoutEnabled: true, ReadTimeout: flushtest.Timeout,
			DialTimeout: flushtest.Timeout,
		})
		t.Cleanup(func() { _ = rdb.Close() })
		test(t, rdb)
	})
}

func TestFollowedMappingsBeginWithOneWalk(t *testing.T) {
	t.Parallel()
	mappings := counterMappings(20)
	for i := range mappings {
		mappings[i].Follow = true
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...)

	assert.Equal(t, runCountedWorker(env, time.Hour).reset().walks, 1)
}

func TestFixedKeysNeedNoWalk(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", "first")
	counter := runCountedWorker(env, time.Hour)

	env.Do("RPUSH", "log", "second")
	env.WaitForScans()

	env.AssertRows(flushtest.SelectLines, "first;second")
	assert.Equal(t, counter.reset().walks, 0)
}

// setKeys sets n keys with a prefix to 1.
func setKeys(env *flushtest.Env, prefix string, n int) {
	env.T.Helper()
	env.Do("EVAL", "for i = 1, ARGV[2] do redis.call('SET', ARGV[1] .. i, 1) end", 0, prefix, n)
}

// The paused mapping has more keys than a shared walk buffers, so it gets its own walk.
func TestPausedBacklogBlocksNoOtherMapping(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const keys = 6000
	mappings := counterMappings(2)
	prefix := strings.Repeat("a", 2000)
	mappings[0].Keys = prefix + "{id}"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...)
	counter := runCountedWorker(env, time.Hour)
	engine := env.NewEngine(env.Conn, nil)
	env.RequireNoError(engine.Pause(t.Context(), flush.Pause{Table: "a", Reason: "a migration"}))
	setKeys(env, prefix, keys)
	counter.reset()

	for round := 1; round <= 2; round++ {
		setKeys(env, "b:", 100)
		env.RequireNoError(engine.Now(t.Context()))
		env.WaitForRows("SELECT count(*), sum(n) FROM b", fmt.Sprint("100 ", 100*round))
	}

	env.RequireNoError(engine.Resume(t.Context(), "a"))
	env.WaitForScans()
	env.AssertRows("SELECT count(*), sum(n) FROM a", fmt.Sprint(keys, " ", keys))

	// Whether the worker can join the scans that are due after the pause depends on when each request reaches it.
	const walksWhilePaused = 2 + 1 // one per round, and one for the large mapping
	walks := counter.reset().walks
	assert.GreaterOrEqual(t, walks, walksWhilePaused+1)
	assert.LessOrEqual(t, walks, walksWhilePaused+3)
}

func TestWalkReturnsOnlyMatchingKeysInBoundedSteps(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const others = 44_000
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), counterMappings(20)...)
	setKeys(env, "a:", 100)
	setKeys(env, "other:", others)
	counter := &walkCounter{NoDeadlineConn: env.Conn}
	walk := func(t *testing.T, patterns ...string) walkCounts {
		t.Helper()
		engine := env.NewEngine(counter, func(cfg *flush.Config) {
			cfg.Mappings = counterMappings(len(patterns))
			for i, pattern := range patterns {
				cfg.Mappings[i].Keys, cfg.Mappings[i].Take = pattern, false
				cfg.Mappings[i].Columns[0].Merge = ""
			}
		})
		_, err := engine.Resync(t.Context(), "", nil)
		require.NoError(t, err)
		return counter.reset()
	}
	var twenty []string
	for _, m := range env.Config.Mappings {
		twenty = append(twenty, m.Keys)
	}

	for _, tt := range []struct {
		name     string
		patterns []string
		keys     int
	}{
		{name: "one pattern", patterns: []string{"a:{id}"}, keys: 100},
		{name: "twenty patterns", patterns: twenty, keys: 100},
		{name: "suffixes", patterns: []string{"other:{id}:views", "{id}:likes", "a:{id}"}, keys: 100},
		{name: "most keys match", patterns: []string{"other:{id}"}, keys: others},
	} {
		env.Do("DEL", env.Keys().Dirty, env.Keys().Versions)
		t.Run(tt.name, func(t *testing.T) {
			got := walk(t, tt.patterns...)

			assert.Equal(t, got.steps, 10)
			assert.Equal(t, got.keys, tt.keys)
		})
	}

	env.Do("FLUSHALL")
	setKeys(env, "a:"+strings.Repeat("x", 1000), 5000)
	got := walk(t, "a:{id}")
	assert.Equal(t, got.keys, 5000)
	assert.LessOrEqual(t, got.maxBytes, 600<<10, "long keys must arrive in steps of about 512 KiB")
}
