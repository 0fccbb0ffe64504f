package worker_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestReadersTurnLength(t *testing.T) {
	const ms = time.Millisecond
	tests := []struct {
		name                       string
		previous, locked, interval time.Duration
		hasBacklog                 bool
		want                       time.Duration
	}{
		{name: "nine times the commit", previous: 50 * ms, locked: 50 * ms, interval: time.Second, want: 450 * ms},
		{name: "at most the interval", previous: 50 * ms, locked: 50 * ms, interval: 100 * ms, want: 100 * ms},
		{name: "slow disk", previous: 200 * ms, locked: 200 * ms, interval: time.Minute, want: 500 * ms},
		{name: "very slow disk", previous: time.Second, locked: time.Second, interval: time.Minute},
		{name: "commit waited for a query", previous: 2 * ms, locked: 300 * ms, interval: time.Second, want: 18 * ms},
		{name: "backlog", previous: 50 * ms, locked: 50 * ms, interval: time.Second, hasBacklog: true},
		{name: "readers weren't blocked", interval: time.Second},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, worker.ReadersTurnAfter(tt.previous, tt.locked, tt.interval, tt.hasBacklog), tt.want)
		})
	}
}

// Each transaction marks another key, so a change is always pending. A busy machine can only lengthen the gaps.
func TestRollbackJournalIsUnlockedBetweenCommits(t *testing.T) {
	testcost.Long(t, "the tests that wait out pauses between commits")
	t.Parallel()
	const commits, writeTime = 6, 10 * time.Millisecond
	var env *flushtest.Env
	starts := make(chan time.Time, commits)
	written := 0
	write := func(context.Context, *sql.Tx, []flush.Entry) error {
		if written++; written <= commits {
			starts <- time.Now()
			env.SetMarked(fmt.Sprint("item:", written), "n", "1")
			time.Sleep(writeTime)
		}
		return nil
	}
	env = flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Name: "items", Keys: "item:{id}", Values: flushtest.Columns("n int64"), Func: write, Repeatable: true,
	})
	env.DB.SetMaxOpenConns(1)
	env.Exec("PRAGMA journal_mode = DELETE")
	env.SetMarked("item:0", "n", "1")

	env.StartWorker("worker", env.Sink, func(cfg *flush.Config) { cfg.Interval = time.Second })

	<-starts // the first commits reveal the journal mode and their usual duration
	<-starts
	previous := <-starts
	for range commits - 3 {
		start := <-starts
		assert.GreaterOrEqual(t, start.Sub(previous), 10*writeTime)
		previous = start
	}
}

// A query delays each commit beyond the limit for a transaction, as a slow disk would. Fewer rows wouldn't help.
func TestSlowCommitsDoNotShrinkTransactions(t *testing.T) {
	t.Parallel()
	const entries, queryTime = 200, 250 * time.Millisecond
	var application *sql.DB
	var queries sync.WaitGroup
	defer queries.Wait()
	var sizes []int
	write := func(_ context.Context, _ *sql.Tx, rows []flush.Entry) error {
		sizes = append(sizes, len(rows))
		query, err := application.QueryContext(t.Context(), "SELECT * FROM sqlite_schema")
		if err != nil {
			return err
		}
		query.Next()
		queries.Go(func() {
			time.Sleep(queryTime)
			_ = query.Close()
		})
		return nil
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Name: "log", Keys: "log", Source: flush.Lists, Take: true, Values: flushtest.Columns("n int64 value"), Func: write,
	})
	env.DB.SetMaxOpenConns(1)
	env.Exec("PRAGMA journal_mode = DELETE")
	application = flushtest.OpenDSN(t, "sqlite", storetest.QueryValue[string](t, env.DB, "SELECT file FROM pragma_database_list"))
	env.DoMany(entries, func(i int) []any { return []any{"RPUSH", "log", i} })

	env.RunPass()

	assert.LessOrEqual(t, len(sizes), 7, sizes)
}
