package lockkeepertest_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestMemoryConformance(t *testing.T) {
	lockkeepertest.Conformance(t, func(*testing.T) lockkeepertest.Fixture {
		return lockkeepertest.NewMemory().Fixture()
	})
}

func newClient(t *testing.T, memory *lockkeepertest.Memory, cfg lockkeeper.Config) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(memory, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, locks.Close(context.Background())) })
	return locks
}

func TestFailoverPauseCausesNoDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := lockkeepertest.NewMemory()
		lock := newClient(t, memory, lockkeeper.Config{FailoverPause: time.Minute}).Mutex("a")

		for range 2 { // on a new server, and on an emptied one
			lease, err := lock.Try(t.Context())
			require.NoError(t, err)
			require.NoError(t, lease.Release(t.Context()))
			assert.Len(t, memory.Keys(), 1, "only the fencing token counter must remain")
			memory.Flush()
		}
	})
}

func TestMemoryRunsASchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := lockkeepertest.NewMemory()
		const minutes = 5
		ctx, cancel := context.WithTimeout(t.Context(), minutes*time.Minute+30*time.Second)
		defer cancel()

		var runs atomic.Int64
		var schedulers sync.WaitGroup
		for range 2 {
			s, err := schedule.New(newClient(t, memory, lockkeeper.Config{}), schedule.Config{Name: "s"}, schedule.Job{
				Name: "count", When: schedule.Every(time.Minute),
				Run: func(context.Context, schedule.Tick) error { runs.Add(1); return nil },
			})
			require.NoError(t, err)
			schedulers.Go(func() { _ = s.Run(ctx) })
		}
		schedulers.Wait()

		assert.Equal(t, runs.Load(), minutes, "each scheduled time must run once")
	})
}

// A rowSink is a database that sends each row to a channel, as text.
type rowSink chan string

func (s rowSink) Claim(context.Context, string, sqlfence.Holder) (flush.Term, error) { return s, nil }

func (rowSink) Check(context.Context) error             { return nil }
func (rowSink) Class(error) flush.Class                 { return flush.Transient }
func (rowSink) Epoch() int64                            { return 1 }
func (rowSink) RaiseEpoch(context.Context, int64) error { return nil }

func (s rowSink) Write(_ context.Context, _ int64, rows []flush.Row) error {
	for _, row := range rows {
		s <- fmt.Sprint(row.Key, row.Values, row.Children)
	}
	return nil
}

func TestMemoryRunsAFlush(t *testing.T) {
	for source, tt := range map[flush.Source]struct {
		command       string
		args, columns []string
		want          string
	}{
		flush.Hashes:  {command: "HSET", args: []string{"name", "Ann"}, columns: []string{"name"}, want: "[7] [Ann] []"},
		flush.Strings: {command: "INCRBY", args: []string{"3"}, columns: []string{"value"}, want: "[7] [3] []"},
		flush.Sets:    {command: "SADD", args: []string{"b", "a"}, columns: []string{"member"}, want: "[7] [] [[a] [b]]"},
		flush.Lists: {
			command: "RPUSH", args: []string{"b", "a"}, columns: []string{"position", "value"}, want: "[7] [] [[0 b] [1 a]]",
		},
		flush.SortedSets: {
			command: "ZADD", args: []string{"1.5", "a"}, columns: []string{"member", "score"}, want: "[7] [] [[a 1.5]]",
		},
		flush.Streams: {
			command: "XADD", args: []string{"5-1", "name", "Ann"}, columns: []string{"id", "name"}, want: "[7] [] [[5-1 Ann]]",
		},
	} {
		t.Run(tt.command, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				memory := lockkeepertest.NewMemory()
				sink := make(rowSink, 100)
				key := []flush.Column{{Name: "n", Type: flush.Int64}}
				mapping := flush.Mapping{Keys: "k:{n}", Table: "k", Source: source, Key: key}
				for _, name := range tt.columns {
					mapping.Columns = append(mapping.Columns, flush.Column{Name: name, Type: flush.Text})
				}
				if source == flush.Lists {
					mapping.Columns[0].Type = flush.Int64
				}
				engine, err := flush.New(memory, sink, flush.Config{Job: "job", Mappings: []flush.Mapping{mapping}})
				require.NoError(t, err)
				producer, err := flush.NewProducer(memory, "", "job")
				require.NoError(t, err)

				_, err = producer.Do(t.Context(), "k:7", tt.command, tt.args...)
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				runErr := engine.Run(ctx, newClient(t, memory, lockkeeper.Config{}))
				close(sink)

				assert.Equal(t, <-sink, tt.want, runErr)
				assert.Equal(t, len(sink), 0, "extra rows")
			})
		})
	}
}

func TestMemoryRunsAListWithAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := lockkeepertest.NewMemory()
		locks := newClient(t, memory, lockkeeper.Config{})
		db, err := sql.Open("sqlite", "file:"+t.TempDir()+"/shop.db?_pragma=busy_timeout(10000)&_txlock=immediate")
		require.NoError(t, err)
		defer db.Close()
		_, err = db.Exec("CREATE TABLE orders (id INTEGER PRIMARY KEY, status TEXT)")
		require.NoError(t, err)

		each := &flush.Each{Value: "{id}:{status}", Oldest: flush.Left}
		columns := []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "status", Type: flush.Text}}
		engine, err := flush.Open(t.Context(), locks, db, sqlfence.SQLite, flush.Config{Job: "job", Mappings: []flush.Mapping{
			{Keys: "orders", Source: flush.Lists, Each: each, Take: true, Table: "orders", Write: flush.Insert, Columns: columns},
			{
				Keys: "payments", Source: flush.Lists, Each: each, Take: true, Name: "payments", After: []string{"orders"},
				Values: columns, NoRow: flush.NoRowDrop, SQL: []string{"UPDATE orders SET status = :status WHERE id = :id"},
			},
		}})
		require.NoError(t, err)
		const push = "redis.call('RPUSH', KEYS[1], '1:new') return redis.call('RPUSH', KEYS[2], '1:paid')"
		_, err = memory.Eval(t.Context(), push, []string{"orders", "payments"}, nil)
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		runErr := engine.Run(ctx, locks)

		var status string
		require.NoError(t, db.QueryRow("SELECT status FROM orders").Scan(&status), runErr)
		assert.Equal(t, status, "paid", runErr)
	})
}

func TestUnknownCommandIsNamed(t *testing.T) {
	producer, err := flush.NewProducer(lockkeepertest.NewMemory(), "", "job")
	require.NoError(t, err)

	_, err = producer.Do(t.Context(), "k", "SETBIT", "7", "1")

	assert.ErrorContains(t, err, "'SETBIT': the Redis in memory does not have it")
}
