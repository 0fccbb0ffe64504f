package scan_test

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestRunScans: the active process scans by itself, and reports the result.
func TestRunScans(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Scan, m.ScanDeletes = time.Second, 0.5
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	for i := range 4 {
		w.Do("HSET", fmt.Sprintf("player:%d", i), "points", "1")
	}
	w.StartWorker("a", w.Sink, nil)
	w.WaitForRows(flushtest.SelectScoreSum, "4 4")
	w.Do("HSET", "player:0", "points", "2")
	w.Do("DEL", "player:1")
	w.WaitForRows(flushtest.SelectScoreSum, "3 4")
	w.WaitForStatus("the member says so", func(st flush.Status) bool {
		return len(st.Members) == 1 && len(st.Members[0].Scans) == 1 && st.Members[0].Scans[0].Keys == 3
	})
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
	w := flushtest.NewEnv(t, c.Client, append(counterMappings(2), players)...)
	w.Do("SET", "unrelated", 1)
	w.Do("HSET", "player:1", "points", 1)
	cluster := redistest.ClusterOf(t, c.Nodes)
	owner := c.NodeOf("unrelated")
	conn := &reshardingConn{NoDeadlineConn: w.Conn, moveKey: func() {
		owner = (owner + 1) % len(c.Nodes)
		cluster.MoveSlot("unrelated", c.Nodes[owner])
	}}
	runWorkerOn(w, conn, 100*time.Millisecond)
	w.WaitForRows(flushtest.SelectScoreSum, "1 1")

	rounds := 0
	writeTwice := func() { // the second round needs scans that began after the call
		for range 2 {
			rounds++
			w.Do("INCR", "a:1")
			w.Do("INCR", "b:1")
			w.Do("HSET", fmt.Sprint("player:", 1+rounds), "points", 1)
			w.WaitForRows("SELECT a.n, b.n FROM a, b", fmt.Sprint(rounds, rounds))
			w.WaitForRows(flushtest.SelectScoreSum, fmt.Sprint(1+rounds, 1+rounds))
		}
	}
	conn.isMoving.Store(true)
	writeTwice()
	w.Do("DEL", "player:1")
	drained := make(chan error, 1)
	var drain sync.WaitGroup
	t.Cleanup(drain.Wait)
	operator := w.NewEngine(w.Conn, nil)
	drain.Go(func() { drained <- operator.AwaitScans(t.Context()) })
	writeTwice()
	writeTwice()
	assert.LessOrEqual(t, len(drained), 0, "an incomplete scan has answered the drain")

	conn.isMoving.Store(false)
	w.WaitForRows(flushtest.SelectScoreSum, fmt.Sprint(rounds, rounds))
	w.WaitFor("the drain ends", func() bool { return len(drained) > 0 })
	w.RequireNoError(<-drained)
}
