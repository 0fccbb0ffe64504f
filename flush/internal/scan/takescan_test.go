package scan_test

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The sweep leaves more entries behind than it consumed.
func TestGrowingQueueStillReportsBacklogAfterSweep(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	writing := make(chan struct{}, 1)
	unblock := make(chan struct{})
	env := flushtest.NewEnv(t, rdb, flush.Mapping{
		Keys: "log", Source: flush.Lists, Take: true, Name: "log",
		Values: []flush.Column{{Name: "line", Type: flush.Text}},
		Func: func(ctx context.Context, _ *sql.Tx, _ []flush.Entry) error {
			for {
				select {
				case writing <- struct{}{}:
				case <-unblock:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		},
	})
	env.RequireNoError(rdb.RPush(t.Context(), "log", "first").Err())
	engine := env.NewEngine(env.Conn, func(c *flush.Config) { c.Interval = time.Hour })
	locks, err := lockkeeper.New(env.Conn, lockkeeper.Config{TTL: time.Hour})
	env.RequireNoError(err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- errors.Join(engine.Run(ctx, locks), locks.Close(t.Context())) }()
	defer func() { stop(); <-ended }()

	<-writing
	env.RequireNoError(rdb.RPush(t.Context(), "log", slices.Repeat([]string{"later"}, 1000)).Err())
	env.WaitForStatus("the sweep is late", func(s flush.Status) bool { return s.Oldest >= time.Second })
	close(unblock)
	env.WaitForStatus("the sweep has ended", func(s flush.Status) bool { return len(s.Members[0].Scans) == 1 })

	s, err := engine.Status(t.Context())
	require.NoError(t, err)
	assert.Equal(t, s.Backlogs[0].Entries, 1000)
	assert.GreaterOrEqual(t, s.Oldest, time.Second)
}

func TestReadingIgnoredFieldsLengthensTheCooldown(t *testing.T) {
	t.Parallel()
	// Nine times readTime exceeds the five intervals after which the status reports the sleep.
	const interval, readTime = 200 * time.Millisecond, 200 * time.Millisecond
	views := flushtest.ViewCounts()
	views.Keys = "views:{day}"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), views).CreatePosts()
	env.Do("HSET", "views:1", "page_1", 1)
	conn := &spyConn{NoDeadlineConn: env.Conn, key: "views:1", onRequest: func() { time.Sleep(readTime) }}

	startWorkerOn(env, conn, interval)

	env.WaitForStatus("the worker sleeps after the scan", func(s flush.Status) bool {
		return len(s.Members) == 1 && len(s.Members[0].Scans) == 1 &&
			strings.Contains(s.Members[0].Scans[0].Advice, "the worker sleeps")
	})
}
