package lockkeepertest_test

import (
	"context"
	"fmt"
	"strings"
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

func check(t *testing.T, err error) {
	t.Helper()
	require.NoError(t, err)
}

func newClient(t *testing.T, memory *lockkeepertest.Memory, cfg lockkeeper.Config) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(memory, cfg)
	check(t, err)
	t.Cleanup(func() { check(t, locks.Close(context.Background())) })
	return locks
}

func TestFailoverPauseCausesNoDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := lockkeepertest.NewMemory()
		lock := newClient(t, memory, lockkeeper.Config{FailoverPause: time.Minute}).Mutex("a")
		for range 2 { // on a new server, and on an emptied one
			lease, err := lock.Try(t.Context())
			check(t, err)
			check(t, lease.Release(t.Context()))
			if keys := memory.Keys(); len(keys) != 1 {
				t.Errorf("the keys are %q, want only the fence counter", keys)
			}
			memory.Flush()
		}
	})
}

func TestMemoryRunsASchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := lockkeepertest.NewMemory()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute+30*time.Second)
		defer cancel()
		var runs atomic.Int64
		var processes sync.WaitGroup
		for range 2 {
			s, err := schedule.New(newClient(t, memory, lockkeeper.Config{}), schedule.Config{Name: "s"}, schedule.Job{
				Name: "count", When: schedule.Every(time.Minute),
				Run: func(context.Context, schedule.Tick) error { runs.Add(1); return nil },
			})
			check(t, err)
			processes.Go(func() { _ = s.Run(ctx) })
		}
		if processes.Wait(); runs.Load() != 5 {
			t.Errorf("two processes have made %d runs for 5 ticks", runs.Load())
		}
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
	for source, c := range map[flush.Source]struct{ command, columns, want string }{
		flush.Hashes:     {"HSET name Ann", "name", "[7] [Ann] []"},
		flush.Strings:    {"INCRBY 3", "value", "[7] [3] []"},
		flush.Sets:       {"SADD b a", "member", "[7] [] [[a] [b]]"},
		flush.Lists:      {"RPUSH b a", "position value", "[7] [] [[0 b] [1 a]]"},
		flush.SortedSets: {"ZADD 1.5 a", "member score", "[7] [] [[a 1.5]]"},
		flush.Streams:    {"XADD 5-1 name Ann", "id name", "[7] [] [[5-1 Ann]]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			memory, sink := lockkeepertest.NewMemory(), make(rowSink, 100)
			mapping := flush.Mapping{Keys: "k:{n}", Table: "k", Source: source, Key: []flush.Column{{Name: "n", Type: flush.Int64}}}
			for name := range strings.FieldsSeq(c.columns) {
				mapping.Columns = append(mapping.Columns, flush.Column{Name: name, Type: flush.Text})
			}
			if source == flush.Lists {
				mapping.Columns[0].Type = flush.Int64
			}
			engine, err := flush.New(memory, sink, flush.Config{Job: "job", Mappings: []flush.Mapping{mapping}})
			check(t, err)
			producer, err := flush.NewProducer(memory, "", "job")
			check(t, err)
			words := strings.Fields(c.command)
			_, err = producer.Do(t.Context(), "k:7", words[0], words[1:]...)
			check(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			ended := engine.Run(ctx, newClient(t, memory, lockkeeper.Config{}))
			close(sink)
			if got := <-sink; got != c.want || len(sink) > 0 {
				t.Errorf("%s: got the row %q and %d more, want %q; Run: %v", source, got, len(sink), c.want, ended)
			}
		})
	}
}

func TestUnknownCommandIsNamed(t *testing.T) {
	producer, err := flush.NewProducer(lockkeepertest.NewMemory(), "", "job")
	check(t, err)
	_, err = producer.Do(t.Context(), "k", "PFADD", "a")
	assert.ErrorContains(t, err, "'PFADD': the Redis in memory does not have it")
}
