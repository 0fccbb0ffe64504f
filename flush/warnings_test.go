package flush_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const detectionAdvice = "add follow: true or scan"

func TestMissingChangeDetectionIsReportedUntilFirstMark(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.Do("HSET", "player:1", "name", "Ann")
	assert.Contains(t, fmt.Sprint(env.FirstPlan().Warnings), detectionAdvice)

	worker := env.StartWorker("a", env.Sink, nil)
	worker.WaitForLog(detectionAdvice)
	env.WaitForStatus("the status names the mapping", func(s flush.Status) bool {
		return len(s.Members) == 1 && slices.Contains(s.Members[0].Unmarked, "player")
	})

	env.Resync()
	env.WaitForStatus("the resync is flushed", flushtest.IsFlushed)
	assert.Contains(t, fmt.Sprint(env.FirstPlan().Warnings), detectionAdvice, "a resync detects no later changes")

	env.SetMarked("player:2", "name", "Bob")
	env.WaitForStatus("the mark is flushed", flushtest.IsFlushed)
	assert.Len(t, env.FirstPlan().Warnings, 0)
	assert.Len(t, env.ReadStatus().Members[0].Unmarked, 0)
}

func TestMarkedMappingGetsNoDetectionAdvice(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.Do("HSET", "player:1", "name", "Ann")

	env.Do("SADD", env.Keys().Changed, "player:1")
	assert.Len(t, env.FirstPlan().Warnings, 0, "a mark in a transaction")

	env.Do("DEL", env.Keys().Changed)
	env.SetMarked("player:2", "name", "Bob")
	assert.Len(t, env.FirstPlan().Warnings, 0, "a pending mark")

	env.RunPass()
	assert.Len(t, env.FirstPlan().Warnings, 0, "a flushed mark")
}

// An endlessScanConn simulates a keyspace that is too large to search.
type endlessScanConn struct {
	flushtest.NoDeadlineConn
	scans       atomic.Int32
	hasTimedOut atomic.Bool
}

func (c *endlessScanConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if !slices.Contains(args, "player:*") {
		return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
	}
	<-ctx.Done()
	c.hasTimedOut.Store(errors.Is(ctx.Err(), context.DeadlineExceeded))
	c.scans.Add(1)
	return nil, ctx.Err()
}

func TestUnusedMappingsShareRareScansOfLargeKeyspace(t *testing.T) {
	t.Parallel()
	guests := flushtest.Players()
	guests.Keys, guests.Table = "player:{id}:guest", "guest"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), guests)
	conn := &endlessScanConn{NoDeadlineConn: env.Conn}
	engine := env.NewEngine(conn, nil)
	locks := env.NewLocks(lockkeeper.Config{})

	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	worker.Go(func() { _ = engine.Run(ctx, locks) })
	env.WaitFor("the first scan", func() bool { return conn.scans.Load() > 0 })
	time.Sleep(3500 * time.Millisecond) // enough for the usual delay of two seconds, and another scan

	assert.Equal(t, conn.scans.Load(), 1)
	assert.False(t, conn.hasTimedOut.Load(), "a timeout is logged as an outage")
}
