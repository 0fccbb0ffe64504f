package take_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A pipelineTap counts the requests that read or consume the application's keys, and can interrupt a pipeline.
type pipelineTap struct {
	flushtest.NoDeadlineConn
	requests, largestReply atomic.Int64

	// midway is called between the halves of each wide pipeline that consumes keys.
	midway func(rest []lockkeeper.Command)
}

func newPipelineTap(env *flushtest.Env) *pipelineTap {
	return &pipelineTap{Conn: goredisconn.New(env.Redis)}
}

func hasDataKey(words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(word, "data:") })
}

func (c *pipelineTap) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if hasDataKey(keys[:min(2, len(keys))]...) { // scripts that mark keys begin with more keys of the job
		c.requests.Add(1)
	}
	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

func (c *pipelineTap) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	takes := hasDataKey(commands[0].Tail...)
	if commands[0].Head[0] != "EVALSHA" || !(takes || hasDataKey(commands[0].Key)) {
		return c.NoDeadlineConn.Pipeline(ctx, commands)
	}
	c.requests.Add(1)
	var replies []any
	if takes && c.midway != nil && len(commands) > 100 {
		var err error
		replies, err = c.NoDeadlineConn.Pipeline(ctx, commands[:len(commands)/2])
		if err != nil {
			return nil, err
		}
		commands = commands[len(commands)/2:]
		c.midway(commands)
	}
	rest, err := c.NoDeadlineConn.Pipeline(ctx, commands)
	c.largestReply.Store(max(c.largestReply.Load(), int64(len(fmt.Sprint(rest)))))
	return append(replies, rest...), err
}

func dataCounters() flush.Mapping {
	return flush.Mapping{
		Keys: "data:{id}", Source: flush.Strings, Take: true, Table: "data", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
}

func dataFields() flush.Mapping {
	m := dataCounters()
	m.Keys, m.Source, m.Each = "data:{day}", "", &flush.Each{Name: "{id}"}
	return m
}

func increment(i int) []any { return []any{"INCR", "data:" + strconv.Itoa(i)} }

const dataTotals = "SELECT count(*), min(n), max(n) FROM data"

// With a fixed batch size, the number of requests does not depend on the machine's speed.
func TestBacklogNeedsFewRequests(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const entries = 5000
	tenFields := func(i int) []any { return []any{"HINCRBY", "data:" + strconv.Itoa(i/10), i, 1} }
	oneHash := func(i int) []any { return []any{"HINCRBY", "data:0", i, 1} }
	server := flushtest.StartRedis(t)
	cluster := flushtest.StartCluster(t).Client
	for _, tt := range []struct {
		name        string
		rdb         redis.UniversalClient
		mapping     flush.Mapping
		command     func(int) []any
		maxRequests int64
	}{
		{name: "keys", rdb: server, mapping: dataCounters(), command: increment, maxRequests: 6},
		{name: "one hash", rdb: server, mapping: dataFields(), command: oneHash, maxRequests: 6},
		{name: "keys on a cluster", rdb: cluster, mapping: dataCounters(), command: increment, maxRequests: 30},
		{name: "hashes on a cluster", rdb: cluster, mapping: dataFields(), command: tenFields, maxRequests: 30},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, tt.rdb, tt.mapping)
			conn := newPipelineTap(env)
			session := env.Begin(env.NewEngine(conn, func(cfg *flush.Config) { cfg.Batch = flush.MaxBatch }))
			env.DoMany(entries, tt.command)

			env.PassUntilIdle(session)

			env.AssertRows(dataTotals, "5000 1 1")
			assert.LessOrEqual(t, conn.requests.Load(), tt.maxRequests)
		})
		require.NoError(t, flushAll(t.Context(), tt.rdb))
	}
}

func flushAll(ctx context.Context, rdb redis.UniversalClient) error {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		return cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error {
			return node.FlushAll(ctx).Err()
		})
	}
	return rdb.FlushAll(ctx).Err()
}

// Small values widen the pipelines. Large values that follow must not cause oversized replies.
func TestWidePipelinesKeepTheirBudget(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "much data")
	texts := []flush.Column{{Name: "n", Type: flush.Text}}
	strs, fields := dataCounters(), dataFields()
	strs.Columns, fields.Columns = texts, texts
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		command func(i int, value string) []any
	}{
		"strings": {
			mapping: strs,
			command: func(i int, value string) []any { return []any{"SET", "data:" + strconv.Itoa(i), value} },
		},
		"fields": {
			mapping: fields,
			command: func(i int, value string) []any { return []any{"HSET", "data:" + strconv.Itoa(i), i, value} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartCluster(t).Client, tt.mapping)
			conn := newPipelineTap(env)
			session := env.Begin(env.NewEngine(conn, nil))
			env.DoMany(2000, func(i int) []any { return tt.command(i, "x") })
			env.PassUntilIdle(session)

			large := strings.Repeat("x", 50_000)
			env.DoMany(3000, func(i int) []any {
				if i%20 == 0 {
					return tt.command(2000+i, large)
				}
				return tt.command(2000+i, "x")
			})
			env.PassUntilIdle(session)

			env.AssertRows("SELECT length(n), count(*) FROM data GROUP BY 1 ORDER BY 1", "1 4850;50000 150")
			assert.LessOrEqual(t, conn.largestReply.Load(), 1200<<10, "bytes returned by one pipeline")
		})
	}
}

func TestFaultInsidePipelineLosesAndDuplicatesNothing(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "failovers")
	cluster := redistest.StartFailoverCluster(t)
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: cluster.Addrs(), ContextTimeoutEnabled: true, ReadTimeout: flushtest.Timeout,
	})
	t.Cleanup(func() { _ = rdb.Close() })
	env := flushtest.NewEnv(t, rdb, dataCounters())
	otherPrimary := func(key string) *redistest.Server {
		for i := 0; ; i++ {
			if other := cluster.Primary(strconv.Itoa(i)); other != cluster.Primary(key) {
				return other
			}
		}
	}
	// Each fault gets the highest slot of the pipeline, which the worker would use to wait for replicas.
	faults := []func(key string){
		func(key string) { cluster.MoveSlot(key, otherPrimary(key)) },
		func(key string) {
			cluster.Primary(key).Kill()
			cluster.Primary(key) // waits for the new one
		},
	}
	conn := newPipelineTap(env)
	env.Config.Batch = 1000 // on a busy machine, the worker would choose batches that need no wide pipeline
	session := env.Begin(env.NewEngine(conn, nil))

	for round, injectFault := range faults {
		env.DoMany(3000, increment)
		cluster.Heal() // the replicas have the increments
		due := make(chan string)
		var once sync.Once
		conn.midway = func(rest []lockkeeper.Command) {
			once.Do(func() {
				bySlot := func(a, b lockkeeper.Command) int { return int(script.Slot(a.Key)) - int(script.Slot(b.Key)) }
				due <- slices.MaxFunc(rest, bySlot).Key
				<-due
			})
		}

		var passes sync.WaitGroup
		passes.Go(func() {
			for t.Context().Err() == nil {
				_, err := session.Pass(t.Context())
				if err == nil || strings.Contains(err.Error(), flush.ErrRestored.Error()) {
					return
				}
			}
		})
		injectFault(<-due)
		close(due)
		passes.Wait()
		env.PassUntilIdle(session)

		env.AssertRows(dataTotals, fmt.Sprint("3000 ", round+1, " ", round+1))
	}
}

// The worker writes no row until every primary has replicated its staged batches. It waits once per pipeline.
func TestPipelineWaitsForReplicas(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "replicas")
	cluster := redistest.StartFailoverCluster(t)
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: cluster.Addrs(), ContextTimeoutEnabled: true, ReadTimeout: flushtest.Timeout,
	})
	t.Cleanup(func() { _ = rdb.Close() })
	env := flushtest.NewEnv(t, rdb, dataCounters())
	session := env.Begin(env.NewEngine(newPipelineTap(env), func(cfg *flush.Config) { cfg.Batch = flush.MaxBatch }))
	env.PassUntilIdle(session)
	env.DoMany(3000, increment)
	primaries := make(map[*redistest.Server]bool)
	for i := range 20 {
		primaries[cluster.Primary(strconv.Itoa(i))] = true
	}
	for primary := range primaries {
		primary.ResetStats(t)
	}

	env.PassUntilIdle(session)

	env.AssertRows(dataTotals, "3000 1 1")
	for primary := range primaries {
		waits := primary.Commands(t)["wait"]
		assert.Greater(t, waits, 0, primary.Addr())
		assert.LessOrEqual(t, waits, 50, "WAIT commands for about 1,000 slots", primary.Addr())
	}
}
