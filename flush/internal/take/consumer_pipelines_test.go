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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A newPipelineTap counts the requests that read or take keys of the application, and lets a test act inside the pipelines that take.
type pipelineTap struct {
	flushtest.NoDeadlineConn
	requests, largestReply atomic.Int64
	inside                 func(rest []lockkeeper.Command) // is called between the halves of each wide pipeline of takes
}

func newPipelineTap(env *flushtest.Env) *pipelineTap {
	return &pipelineTap{NoDeadlineConn: flushtest.NoDeadlineConn{Conn: goredisconn.New(env.Redis)}}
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
	if takes && c.inside != nil && len(commands) > 100 {
		var err error
		replies, err = c.NoDeadlineConn.Pipeline(ctx, commands[:len(commands)/2])
		if err != nil {
			return nil, err
		}
		commands = commands[len(commands)/2:]
		c.inside(commands)
	}
	rest, err := c.NoDeadlineConn.Pipeline(ctx, commands)
	c.largestReply.Store(max(c.largestReply.Load(), int64(len(fmt.Sprint(rest)))))
	return append(replies, rest...), err
}

func dataCounters() flush.Mapping {
	return flush.Mapping{
		Keys: "data:{id}", Source: flush.Strings, Take: true, Table: "data", Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
}

func dataFields() flush.Mapping {
	m := dataCounters()
	m.Keys, m.Source, m.Each = "data:{day}", "", &flush.Each{Name: "{id}"}
	return m
}

func increment(i int) []any { return []any{"INCR", "data:" + strconv.Itoa(i)} }

const dataTotals = "SELECT count(*), min(n), max(n) FROM data"

// With a given batch, the number of requests does not depend on the machine's speed.
func TestBacklogNeedsFewRequests(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const entries = 5000
	tenFields := func(i int) []any { return []any{"HINCRBY", "data:" + strconv.Itoa(i/10), i, 1} }
	oneHash := func(i int) []any { return []any{"HINCRBY", "data:0", i, 1} }
	one, three := flushtest.StartRedis(t), flushtest.StartCluster(t).Client
	for _, c := range []struct {
		name    string
		rdb     redis.UniversalClient
		mapping flush.Mapping
		command func(int) []any
		most    int64
	}{
		{"keys", one, dataCounters(), increment, 6},
		{"one hash", one, dataFields(), oneHash, 6},
		{"keys on a cluster", three, dataCounters(), increment, 30},
		{"hashes on a cluster", three, dataFields(), tenFields, 30},
	} {
		t.Run(c.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, c.rdb, c.mapping)
			conn := newPipelineTap(env)
			s := env.Begin(env.NewEngine(conn, func(cfg *flush.Config) { cfg.Batch = flush.MaxBatch }))
			env.DoMany(entries, c.command)
			env.PassUntilIdle(s)
			env.AssertRows(dataTotals, "5000 1 1")
			if got := conn.requests.Load(); got > c.most {
				t.Errorf("%d entries took %d requests for their keys, want at most %d", entries, got, c.most)
			}
		})
		require.NoError(t, flushAll(t.Context(), c.rdb))
	}
}

func flushAll(ctx context.Context, rdb redis.UniversalClient) error {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		return cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error { return node.FlushAll(ctx).Err() })
	}
	return rdb.FlushAll(ctx).Err()
}

// Small values make the pipelines wide. Large values after them must not make them large.
func TestWidePipelinesKeepTheirBudget(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "much data")
	texts := []flush.Column{{Name: "n", Type: flush.Text}}
	strs, fields := dataCounters(), dataFields()
	strs.Columns, fields.Columns = texts, texts
	for name, c := range map[string]struct {
		mapping flush.Mapping
		command func(i int, value string) []any
	}{
		"strings": {strs, func(i int, value string) []any { return []any{"SET", "data:" + strconv.Itoa(i), value} }},
		"fields":  {fields, func(i int, value string) []any { return []any{"HSET", "data:" + strconv.Itoa(i), i, value} }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartCluster(t).Client, c.mapping)
			conn := newPipelineTap(env)
			s := env.Begin(env.NewEngine(conn, nil))
			env.DoMany(2000, func(i int) []any { return c.command(i, "x") })
			env.PassUntilIdle(s)
			large := strings.Repeat("x", 50_000)
			env.DoMany(3000, func(i int) []any {
				if i%20 == 0 {
					return c.command(2000+i, large)
				}
				return c.command(2000+i, "x")
			})
			env.PassUntilIdle(s)
			env.AssertRows("SELECT length(n), count(*) FROM data GROUP BY 1 ORDER BY 1", "1 4850;50000 150")
			if got := conn.largestReply.Load(); got > 1200<<10 {
				t.Errorf("a pipeline has returned %d bytes", got)
			}
		})
	}
}

func TestFaultsInsideAPipeline(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "failovers")
	c := redistest.StartFailoverCluster(t)
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ContextTimeoutEnabled: true, ReadTimeout: flushtest.Timeout})
	t.Cleanup(func() { _ = rdb.Close() })
	env := flushtest.NewEnv(t, rdb, dataCounters())
	otherPrimary := func(key string) *redistest.Server {
		for i := 0; ; i++ {
			if other := c.Primary(strconv.Itoa(i)); other != c.Primary(key) {
				return other
			}
		}
	}
	// Each fault gets the highest slot of the pipeline, which the worker would use to wait for replicas.
	faults := []func(key string){
		func(key string) { c.MoveSlot(key, otherPrimary(key)) },
		func(key string) {
			c.Primary(key).Kill()
			c.Primary(key) // waits for the new one
		},
	}
	conn := newPipelineTap(env)
	env.Config.Batch = 1000 // on a busy machine, the worker would choose batches that need no wide pipeline
	s := env.Begin(env.NewEngine(conn, nil))
	for round, strike := range faults {
		env.DoMany(3000, increment)
		c.Heal() // the replicas have the increments
		due := make(chan string)
		var once sync.Once
		conn.inside = func(rest []lockkeeper.Command) {
			once.Do(func() {
				due <- slices.MaxFunc(rest, func(a, b lockkeeper.Command) int { return int(script.Slot(a.Key)) - int(script.Slot(b.Key)) }).Key
				<-due
			})
		}
		var passes sync.WaitGroup
		passes.Go(func() {
			for t.Context().Err() == nil {
				if _, err := s.Pass(t.Context()); err == nil || strings.Contains(err.Error(), flush.ErrRestored.Error()) {
					return
				}
			}
		})
		strike(<-due)
		close(due)
		passes.Wait()
		env.PassUntilIdle(s)
		env.AssertRows(dataTotals, fmt.Sprint("3000 ", round+1, " ", round+1))
	}
}

// The worker writes no row before the replicas of all primaries have the parcels, and waits once for a pipeline.
func TestPipelineWaitsForReplicas(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "replicas")
	c := redistest.StartFailoverCluster(t)
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), ContextTimeoutEnabled: true, ReadTimeout: flushtest.Timeout})
	t.Cleanup(func() { _ = rdb.Close() })
	env := flushtest.NewEnv(t, rdb, dataCounters())
	s := env.Begin(env.NewEngine(newPipelineTap(env), func(cfg *flush.Config) { cfg.Batch = flush.MaxBatch }))
	env.PassUntilIdle(s)
	env.DoMany(3000, increment)
	primaries := make(map[*redistest.Server]bool)
	for i := range 20 {
		primaries[c.Primary(strconv.Itoa(i))] = true
	}
	for primary := range primaries {
		primary.ResetStats(t)
	}
	env.PassUntilIdle(s)
	env.AssertRows(dataTotals, "3000 1 1")
	for primary := range primaries {
		if waits := primary.Commands(t)["wait"]; waits == 0 || waits > 50 {
			t.Errorf("%s has got %d WAITs for about 1,000 slots", primary.Addr(), waits)
		}
	}
}
