package scan_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The active worker also reports the result in its status.
func TestWorkerScansPeriodically(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Second, 0.5
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	for i := range 4 {
		env.Do("HSET", fmt.Sprintf("player:%d", i), "points", "1")
	}

	env.StartWorker("a", env.Sink, nil)
	env.WaitForRows(flushtest.SelectScoreSum, "4 4")

	env.Do("HSET", "player:0", "points", "2")
	env.Do("DEL", "player:1")
	env.WaitForRows(flushtest.SelectScoreSum, "3 4")
	env.WaitForStatus("the worker reports the scan", func(st flush.Status) bool {
		return len(st.Members) == 1 && len(st.Members[0].Scans) == 1 && st.Members[0].Scans[0].Keys == 3
	})
}

// A slowCanaryConn delays the first pipeline that creates canary keys.
type slowCanaryConn struct {
	flushtest.NoDeadlineConn
	once sync.Once
}

func (c *slowCanaryConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	if strings.HasSuffix(commands[0].Key, ":lk-witness") {
		c.once.Do(func() { time.Sleep(4 * time.Second) })
	}
	return c.NoDeadlineConn.Pipeline(ctx, commands)
}

// If creating the canary keys counted as the cost of the first scan, the second would follow 27 s later.
func TestNewClusterDoesNotDelayTheSecondScan(t *testing.T) {
	testcost.Long(t, "it starts a cluster")
	t.Parallel()
	changed := flushtest.Players()
	changed.Changed = "changed"
	counters := counterMappings(1)[0]
	counters.KeepKeys = true
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		write   func(env *flushtest.Env, score int)
		query   string
	}{
		"polled key": {
			mapping: flushtest.Leaderboard(),
			write:   func(env *flushtest.Env, score int) { env.Do("ZADD", "board", score, 1) },
			query:   flushtest.SelectPoints,
		},
		"changed set": {
			mapping: changed,
			write: func(env *flushtest.Env, score int) {
				env.Do("HSET", "player:7", "points", score)
				env.Do("SADD", "changed", 7)
			},
			query: flushtest.SelectScoreSum,
		},
		"mostly idle counters": {
			mapping: counters,
			write: func(env *flushtest.Env, _ int) {
				env.DoMany(50, func(i int) []any { return []any{"SET", fmt.Sprint("a:", i+2), 0} })
				env.Do("INCR", "a:1")
			},
			query: "SELECT id, n FROM a",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartCluster(t).Client, tt.mapping)
			tt.write(env, 1)
			runWorkerOn(env, &slowCanaryConn{NoDeadlineConn: env.Conn}, 100*time.Millisecond)
			env.WaitForRows(tt.query, "1 1")

			began := time.Now()
			tt.write(env, 2)
			env.WaitForRows(tt.query, "1 2")

			lag := time.Since(began)
			assert.True(t, lag < 20*time.Second, "want a lag below 20 s, got "+lag.String())
		})
	}
}

// A reshardingConn migrates an unrelated key during each walk, as long as isMoving is set.
type reshardingConn struct {
	flushtest.NoDeadlineConn
	moveKey  func()
	isMoving atomic.Bool
	mu       sync.Mutex
}

func (c *reshardingConn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isMoving.Load() {
		c.moveKey()
	}
	return c.NoDeadlineConn.Scan(ctx, match)
}

func TestOnlyDrainsAndDeletesWaitForAResharding(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	c := flushtest.StartCluster(t)
	players := flushtest.Players()
	players.Scan = time.Second
	players.ScanDeletes = 1
	env := flushtest.NewEnv(t, c.Client, append(counterMappings(2), players)...)
	env.Do("SET", "unrelated", 1)
	env.Do("HSET", "player:1", "points", 1)
	cluster := redistest.ClusterOf(t, c.Nodes)
	owner := c.NodeOf("unrelated")
	conn := &reshardingConn{NoDeadlineConn: env.Conn, moveKey: func() {
		owner = (owner + 1) % len(c.Nodes)
		cluster.MoveSlot("unrelated", c.Nodes[owner])
	}}
	runWorkerOn(env, conn, 100*time.Millisecond)
	env.WaitForRows(flushtest.SelectScoreSum, "1 1")

	rounds := 0
	writeTwice := func() { // the second round needs scans that began after the call
		for range 2 {
			rounds++
			env.Do("INCR", "a:1")
			env.Do("INCR", "b:1")
			env.Do("HSET", fmt.Sprint("player:", 1+rounds), "points", 1)
			env.WaitForRows("SELECT a.n, b.n FROM a, b", fmt.Sprint(rounds, rounds))
			env.WaitForRows(flushtest.SelectScoreSum, fmt.Sprint(1+rounds, 1+rounds))
		}
	}

	conn.isMoving.Store(true)
	writeTwice()
	env.Do("DEL", "player:1")
	drained := make(chan error, 1)
	var drain sync.WaitGroup
	t.Cleanup(drain.Wait)
	operator := env.NewEngine(env.Conn, nil)
	drain.Go(func() { drained <- operator.AwaitScans(t.Context()) })
	writeTwice()
	writeTwice()
	assert.Equal(t, len(drained), 0, "an incomplete scan must not finish the drain")

	conn.isMoving.Store(false)
	env.WaitForRows(flushtest.SelectScoreSum, fmt.Sprint(rounds, rounds))
	env.WaitFor("the drain ends", func() bool { return len(drained) > 0 })
	env.RequireNoError(<-drained)
}
