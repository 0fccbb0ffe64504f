package monitor_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A switchedConn is a connection whose Redis can be made silent. It also works in a synctest bubble, where the clock
// stands still during a request.
type switchedConn struct {
	*goredisconn.Conn
	isSilent atomic.Bool
}

func (c *switchedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.isSilent.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// Listen hears nothing, since waiting for a message would stop that clock for ever.
func (c *switchedConn) Listen(ctx context.Context, _ string, _ func(), _ func(string)) error {
	<-ctx.Done()
	return ctx.Err()
}

func (c *switchedConn) InProcess() bool { return true } // so leases go by Go's clock alone

// newLocks makes a lock client for a server, on a switchedConn.
func newLocks(t *testing.T, server *redistest.Server, prefix string) *lockkeeper.Client {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1, ReadTimeout: time.Minute})
	locks, err := lockkeeper.New(&switchedConn{Conn: goredisconn.New(rdb)}, lockkeeper.Config{Prefix: prefix, TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()); _ = rdb.Close() })
	return locks
}

func setSilent(locks *lockkeeper.Client, isSilent bool) {
	locks.Conn().(*switchedConn).isSilent.Store(isSilent)
}

func newCollector(t *testing.T, locks *lockkeeper.Client) *monitor.Collector {
	c := monitor.NewCollector(locks)
	t.Cleanup(c.Close)
	return c
}

// runs runs a schedule until the test ends, and triggers each job that can run.
func runs(t *testing.T, locks *lockkeeper.Client, name string, jobs ...schedule.Job) {
	t.Helper()
	s, err := schedule.New(locks, schedule.Config{Name: name, Label: "web-1"}, jobs...)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	for _, j := range jobs {
		if j.Able == nil {
			_, err := s.Trigger(ctx, j.Name, schedule.Request{By: "ann"})
			require.NoError(t, err)
		}
	}
}

func job(name string, err error) schedule.Job {
	return schedule.Job{Name: name, When: schedule.Every(24 * time.Hour), Run: func(context.Context, schedule.Tick) error { return err }}
}

// TestOverview: an overview finds everything that runs by its keys, under any prefix.
func TestOverview(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, prefix := range []string{"", "my{x}:", lockkeeper.NoPrefix} {
		t.Run(prefix, func(t *testing.T) {
			server.Do(t, "FLUSHALL")
			locks := newLocks(t, server, prefix)
			server.Do(t, "SET", "another program's", "x")
			lease, err := locks.Mutex("orders").Try(t.Context())
			require.NoError(t, err)
			defer func() { _ = lease.Release(context.Background()) }()
			runs(t, locks, "nightly", job("good", nil), job("a/b", errors.New("no disk")))
			producer, err := flush.NewProducer(locks.Conn(), map[string]string{"": lockkeeper.DefaultPrefix}[prefix]+prefix, "players")
			require.NoError(t, err)
			require.NoError(t, producer.Set(t.Context(), "player:1", "name", "Ann"))
			var o *monitor.Overview
			redistest.WaitFor(t, "both jobs have run", func() bool {
				c := monitor.NewCollector(locks)
				defer c.Close()
				c.SetTimeout(time.Hour)
				o = c.Overview(t.Context())
				return len(o.Schedules) == 1 && len(o.Schedules[0].Processes) == 1 && len(o.Schedules[0].Jobs) == 2 && o.Schedules[0].Jobs[0].Latest != nil && o.Schedules[0].Jobs[1].Succeeded != nil
			})
			s := o.Schedules[0]
			assert.Equal(t, s.Schedule, "nightly")
			assert.Equal(t, s.State, monitor.StateFailed)
			assert.False(t, s.CheckJob("a/b").OK)
			assert.True(t, s.CheckJob("good").OK)
			assert.False(t, s.Check().OK)
			assert.False(t, s.Jobs[0].Next.IsZero())
			require.Len(t, o.Flushes, 1)
			assert.Equal(t, o.Flushes[0].Job, "players")
			assert.Equal(t, o.Flushes[0].Dirty, 1)
			assert.Equal(t, o.Flushes[0].State, monitor.StateInactive)
			assert.False(t, o.Flushes[0].Check(time.Hour).OK)
			if !slices.ContainsFunc(o.Locks.List, func(l monitor.Lock) bool { return l.Name == "orders" && l.Holder != nil }) || o.Locks.Held != len(o.Locks.List) {
				t.Errorf("the locks: %+v", o.Locks)
			}
			assert.Equal(t, o.State, monitor.StateInactive)
			assert.True(t, o.Redis.Answers)
			assert.Len(t, o.States, 2)
		})
	}
}

// TestJobsThatNoProcessCanRun: the collector shows such a job, although it has never run.
func TestJobsThatNoProcessCanRun(t *testing.T) {
	t.Parallel()
	locks := newLocks(t, redistest.Start(t), "")
	report := job("report", nil)
	report.Able = func() error { return errors.New("no such file") }
	runs(t, locks, "nightly", job("sync", nil), report)
	c := newCollector(t, locks)
	c.SetTimeout(time.Hour)
	var o *monitor.Overview
	redistest.WaitFor(t, "the process has reported both jobs", func() bool {
		o = c.Overview(t.Context())
		return o.State == monitor.StateUnable && len(o.Schedules[0].Jobs) == 2
	})
	s := o.Schedules[0]
	assert.False(t, s.Jobs[0].Next.IsZero())
	assert.Equal(t, s.Cells(&s.Jobs[0], time.UTC)[2], "can't run")
	for name, want := range map[string]string{"report": "report: no scheduler can run it: no such file", "sync": "OK: sync "} {
		r := c.Job(t.Context(), "nightly", name)
		require.NoError(t, r.Err, name)
		assert.Contains(t, r.Value.CheckJob(name).Text, want, name)
	}
}

// requests returns how many reading requests a server has had.
func requests(t *testing.T, server *redistest.Server) (n int64) {
	for _, command := range []string{"evalsha", "eval", "scan"} {
		n += server.Commands(t)[command]
	}
	return n
}

// TestManyLocks: an overview of 20,000 locks takes at most twice as many requests as one of 200.
// Ten readers cost no more requests than one.
func TestManyLocks(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		locks := newLocks(t, server, "")
		server.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "every 1h0m0s", "new", "1") // no process runs it, so none sends requests
		server.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/report}:state", "7776000000")
		var counts []int64
		for _, n := range []int{200, 20_000} {
			server.Do(t, "EVAL", `for i = 1, ARGV[1] do
			redis.call('SET', 'lockkeeper:l' .. i, 'lk1:a.b:7:1:web', 'PX', 600000)
			redis.call('SET', '{lockkeeper:l' .. i .. '}:lk-fence', '7')
		end`, "0", fmt.Sprint(n))
			newCollector(t, locks).Overview(t.Context()) // the server knows the scripts from then on
			c := newCollector(t, locks)
			before := requests(t, server)
			var readers sync.WaitGroup
			for range 10 {
				readers.Go(func() {
					if o := c.Overview(t.Context()); o.Locks.Held < n || o.Locks.Held > n+n/10+1 || len(o.Locks.List) != 100 || len(o.Schedules) != 1 {
						t.Errorf("of %d locks: %d held, %d listed", n, o.Locks.Held, len(o.Locks.List))
					}
				})
			}
			readers.Wait()
			counts = append(counts, requests(t, server)-before)
		}
		if t.Logf("%d requests", counts); counts[1] > 2*counts[0] || counts[0] > 12 {
			t.Errorf("%d requests for 200 and for 20,000 locks", counts)
		}
	})
}

// TestOutage: while Redis is away, the collector returns the last known state with its age. Then it recovers
// by itself.
func TestOutage(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		locks := newLocks(t, server, "")
		_, err := locks.Mutex("orders").Try(t.Context())
		require.NoError(t, err)
		c := newCollector(t, locks)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		events := make(chan monitor.Event, 100)
		go func() {
			_ = c.Events(ctx, func(list []monitor.Event) error {
				for _, e := range list {
					events <- e
				}
				return nil
			})
		}()
		e := <-events
		assert.Equal(t, e.Event, monitor.EventHeld)
		assert.Equal(t, e.Name, "orders")
		if o := c.Overview(t.Context()); !o.Redis.Answers || o.Locks.Held != 1 {
			t.Fatalf("%+v", o)
		}
		setSilent(locks, true)
		redistest.WaitFor(t, "it says that Redis is silent", func() bool { return !c.Overview(t.Context()).Redis.Answers })
		o := c.Overview(t.Context())
		if o.State != monitor.StateUnreachable || o.Locks.Held != 1 || o.Redis.SilentSince.IsZero() || !o.Redis.Seen.Before(o.Redis.SilentSince) {
			t.Errorf("%+v", o)
		}
		e = <-events
		assert.Equal(t, e.Event, monitor.EventNoAnswer, "after the silence", e)
		setSilent(locks, false)
		redistest.WaitFor(t, "it says that Redis answers", func() bool { return c.Overview(t.Context()).Redis.Answers })
		e = <-events
		assert.Equal(t, e.Event, monitor.EventAnswers, "after the end of the silence", e)
		c.Close()
		r := c.Flush(t.Context(), "players")
		assert.Error(t, r.Err, "after Close", r)
	})
}

// TestProcessesAfterOutage: when Redis is back, a schedule has no process only if none reports for some
// seconds.
func TestProcessesAfterOutage(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		locks := newLocks(t, server, "")
		server.Do(t, "HSET", "lockkeeper:schedule:{nightly/report}:state", "when", "every 100ms", "new", "1")
		server.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/report}:state", "7776000000")
		c := newCollector(t, locks)
		if r := c.Schedule(t.Context(), "nightly"); r.Err != nil || r.Value.State != monitor.StateNoProcess {
			t.Errorf("without an outage: %+v", r)
		}
		setSilent(locks, true)
		redistest.WaitFor(t, "the schedule can't be read", func() bool { return c.Schedule(t.Context(), "nightly").Err != nil })
		redistest.WaitFor(t, "Redis is silent", func() bool { return c.Ping(t.Context()).Err != nil })
		setSilent(locks, false)
		redistest.WaitFor(t, "Redis answers", func() bool { return c.Ping(t.Context()).Err == nil })
		r := c.Schedule(t.Context(), "nightly")
		assert.Error(t, r.Err, "at once after the outage", r.Value)
		runs(t, locks, "nightly", job("report", nil))
		redistest.WaitFor(t, "the process has reported", func() bool {
			r := c.Schedule(t.Context(), "nightly")
			return r.Err == nil && len(r.Value.Processes) == 1
		})
	})
}
