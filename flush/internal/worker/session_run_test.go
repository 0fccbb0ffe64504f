package worker_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// A slowJob mirrors players and teams in a synctest bubble. It writes two Redis keys per second.
type slowJob struct {
	conn     *lockkeepertest.Memory
	producer *flush.Producer
	written  atomic.Int64
	hasTeam  atomic.Bool // a team was written
}

func newSlowJob(t *testing.T) *slowJob {
	t.Helper()
	conn := lockkeepertest.NewMemory()
	producer, err := flush.NewProducer(conn, "", "job")
	require.NoError(t, err)
	return &slowJob{conn: conn, producer: producer}
}

func (j *slowJob) start(t *testing.T) *flush.Engine {
	t.Helper()
	cfg := flush.Config{Job: "job", Batch: 2, Interval: time.Minute, Logger: slog.New(slog.DiscardHandler)}
	for _, table := range []string{"player", "team"} {
		cfg.Mappings = append(cfg.Mappings, flush.Mapping{
			Keys: table + ":{id}", Table: table, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
		})
	}
	cfg.Trace.Read = func(int) { time.Sleep(time.Second) }
	cfg.Trace.Committed = func(rows []flush.Row) {
		j.written.Add(int64(len(rows)))
		if slices.ContainsFunc(rows, func(row flush.Row) bool { return row.Mapping.Table == "team" }) {
			j.hasTeam.Store(true)
		}
	}
	engine, err := flush.New(j.conn, &hookSink{write: func(context.Context, []string) error { return nil }}, cfg)
	require.NoError(t, err)
	locks, err := lockkeeper.New(j.conn, lockkeeper.Config{Logger: cfg.Logger})
	require.NoError(t, err)

	var running sync.WaitGroup
	running.Go(func() { _ = engine.Run(t.Context(), locks) })
	t.Cleanup(func() {
		running.Wait()
		assert.NoError(t, locks.Close(context.Background()))
	})
	return engine
}

func (j *slowJob) setPlayers(t *testing.T, count int, n string) {
	t.Helper()
	for id := range count {
		require.NoError(t, j.producer.Set(t.Context(), fmt.Sprint("player:", id), "n", n))
	}
}

func TestBusyWorkerWritesResumedMapping(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newSlowJob(t)
		j.setPlayers(t, 10, "1")
		engine := j.start(t)
		keepBusy := func(seconds int) {
			for range seconds {
				j.setPlayers(t, 10, "1")
				time.Sleep(time.Second)
			}
		}
		keepBusy(2)
		require.NoError(t, engine.Pause(t.Context(), flush.Pause{Table: "team"}))
		require.NoError(t, j.producer.Set(t.Context(), "team:1", "n", "1"))
		keepBusy(20)
		require.False(t, j.hasTeam.Load(), "written during the pause")

		require.NoError(t, engine.Resume(t.Context(), "team"))
		keepBusy(20)

		assert.True(t, j.hasTeam.Load(), "written after the pause")
	})
}

func TestWorkerDoesNotSleepDuringBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newSlowJob(t)
		j.setPlayers(t, 60, "1")

		j.start(t)
		time.Sleep(35 * time.Second)

		assert.Equal(t, j.written.Load(), 60)
	})
}

func TestParkLimitCoversWholeBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newSlowJob(t)
		j.setPlayers(t, 60, "invalid")

		engine := j.start(t)
		time.Sleep(35 * time.Second)

		status, err := engine.Status(t.Context())
		require.NoError(t, err)
		assert.Len(t, status.Pauses, 1)
	})
}
