package monitor_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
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
	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// An outageConn can simulate an unresponsive Redis. It also works in a synctest bubble, where the clock doesn't
// advance during a request.
type outageConn struct {
	*goredisconn.Conn
	isDown    atomic.Bool
	scanDelay time.Duration // simulates a large keyspace
}

func (c *outageConn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	select {
	case <-time.After(c.scanDelay):
	case <-ctx.Done():
	}
	return c.Conn.Scan(ctx, match)
}

func (c *outageConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.isDown.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// Listen delivers no messages, because blocking on the network would stop the fake clock forever.
func (c *outageConn) Listen(ctx context.Context, _ string, _ func(), _ func(string)) error {
	<-ctx.Done()
	return ctx.Err()
}

func (c *outageConn) InProcess() bool { return true } // makes leases use only Go's clock

// newLocks creates a lock client that connects through an outageConn.
func newLocks(t *testing.T, server *redistest.Server, prefix string) *lockkeeper.Client {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1, ReadTimeout: time.Minute})
	conn := &outageConn{Conn: goredisconn.New(rdb)}
	locks, err := lockkeeper.New(conn, lockkeeper.Config{Prefix: prefix, TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()); _ = rdb.Close() })
	return locks
}

func startOutage(locks *lockkeeper.Client) { locks.Conn().(*outageConn).isDown.Store(true) }
func endOutage(locks *lockkeeper.Client)   { locks.Conn().(*outageConn).isDown.Store(false) }

// addReportJob stores the state of the job nightly/report, without starting a scheduler.
func addReportJob(t *testing.T, server *redistest.Server, when string) {
	const key, ttl = "lockkeeper:schedule:{nightly/report}:state", 90 * 24 * time.Hour
	server.Do(t, "HSET", key, "when", when, "new", "1")
	server.Do(t, "PEXPIRE", key, fmt.Sprint(ttl.Milliseconds()))
}

func newCollector(t *testing.T, locks *lockkeeper.Client) *monitor.Collector {
	c := monitor.NewCollector(locks)
	t.Cleanup(c.Close)
	return c
}

// startScheduler runs a schedule until the test ends, and triggers each job that can run.
func startScheduler(t *testing.T, locks *lockkeeper.Client, name string, jobs ...schedule.Job) {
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

func dailyJob(name string, err error) schedule.Job {
	run := func(context.Context, schedule.Tick) error { return err }
	return schedule.Job{Name: name, When: schedule.Every(24 * time.Hour), Run: run}
}

func TestOverviewFindsLocksAndJobsUnderAnyPrefix(t *testing.T) {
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

			startScheduler(t, locks, "nightly", dailyJob("good", nil), dailyJob("a/b", errors.New("no disk")))
			producer, err := flush.NewProducer(locks.Conn(), cmp.Or(prefix, lockkeeper.DefaultPrefix), "players")
			require.NoError(t, err)
			require.NoError(t, producer.Set(t.Context(), "player:1", "name", "Ann"))

			var o *monitor.Overview
			redistest.WaitFor(t, "both jobs have run", func() bool {
				c := monitor.NewCollector(locks)
				defer c.Close()
				c.SetTimeout(time.Hour)
				o = c.Overview(t.Context())
				if len(o.Schedules) != 1 {
					return false
				}
				s := o.Schedules[0]
				return len(s.Processes) == 1 && len(s.Jobs) == 2 && s.Jobs[0].Latest != nil && s.Jobs[1].Succeeded != nil
			})

			s := o.Schedules[0]
			assert.Equal(t, s.Schedule, "nightly")
			assert.Equal(t, s.State, monitor.StateFailed)
			assert.False(t, s.CheckJob("a/b").OK, "this job failed")
			assert.True(t, s.CheckJob("good").OK, "this job succeeded")
			assert.False(t, s.Check().OK, "one failed job fails the schedule")
			assert.False(t, s.Jobs[0].Next.IsZero(), "the next scheduled time must be known")

			require.Len(t, o.Flushes, 1)
			assert.Equal(t, o.Flushes[0].Job, "players")
			assert.Equal(t, o.Flushes[0].Dirty, 1)
			assert.Equal(t, o.Flushes[0].State, monitor.StateInactive)
			assert.False(t, o.Flushes[0].Check(time.Hour).OK, "the flush job has no worker")

			isOrders := func(l monitor.Lock) bool { return l.Name == "orders" && l.Holder != nil }
			assert.True(t, slices.ContainsFunc(o.Locks.List, isOrders), "orders must be listed as held", o.Locks)
			assert.Len(t, o.Locks.List, o.Locks.Held)

			assert.Equal(t, o.State, monitor.StateInactive)
			assert.True(t, o.Redis.Answers, o.Redis)
			assert.Len(t, o.States, 2)
		})
	}
}

func TestCollectorShowsJobThatNoSchedulerCanRun(t *testing.T) {
	t.Parallel()
	locks := newLocks(t, redistest.Start(t), "")
	report := dailyJob("report", nil)
	report.Able = func() error { return errors.New("no such file") }
	startScheduler(t, locks, "nightly", dailyJob("sync", nil), report)
	c := newCollector(t, locks)
	c.SetTimeout(time.Hour)

	var o *monitor.Overview
	redistest.WaitFor(t, "the process has reported both jobs", func() bool {
		o = c.Overview(t.Context())
		return o.State == monitor.StateUnable && len(o.Schedules[0].Jobs) == 2
	})

	s := o.Schedules[0]
	assert.False(t, s.Jobs[0].Next.IsZero(), "the next scheduled time must be known")
	assert.Equal(t, s.Cells(&s.Jobs[0], time.UTC)[2], "can't run")

	for name, want := range map[string]string{
		"report": "report: no scheduler can run it: no such file",
		"sync":   "OK: sync ",
	} {
		r := c.Job(t.Context(), "nightly", name)
		require.NoError(t, r.Err, name)
		assert.Contains(t, r.Value.CheckJob(name).Text, want, name)
	}
}

// requestCount returns the number of scripts and scans that the server has run.
func requestCount(t *testing.T, server *redistest.Server) (n int64) {
	for _, command := range []string{"evalsha", "eval", "scan"} {
		n += server.Commands(t)[command]
	}
	return n
}

// An overview of 20,000 locks takes at most twice as many requests as one of 200.
// Ten readers cost no more requests than one.
func TestOverviewOfManyLocksNeedsFewRequests(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		locks := newLocks(t, server, "")
		addReportJob(t, server, "every 1h0m0s")

		const maxListed = 100
		var counts []int64
		for _, n := range []int{200, 20_000} {
			server.Do(t, "EVAL", `for i = 1, ARGV[1] do
			redis.call('SET', 'lockkeeper:l' .. i, 'lk1:a.b:7:1:web', 'PX', 600000)
			redis.call('SET', '{lockkeeper:l' .. i .. '}:lk-fence', '7')
		end`, "0", fmt.Sprint(n))

			newCollector(t, locks).Overview(t.Context()) // warm up the script cache
			c := newCollector(t, locks)
			before := requestCount(t, server)
			var readers sync.WaitGroup
			for range 10 {
				readers.Go(func() {
					o := c.Overview(t.Context())
					assert.GreaterOrEqual(t, o.Locks.Held, n)
					assert.LessOrEqual(t, o.Locks.Held, n+n/10+1)
					assert.Equal(t, len(o.Locks.List), maxListed, n)
					assert.Len(t, o.Schedules, 1, n)
				})
			}
			readers.Wait()
			counts = append(counts, requestCount(t, server)-before)
		}

		assert.LessOrEqual(t, counts[0], 12, "requests for 200 locks")
		assert.LessOrEqual(t, counts[1], 2*counts[0], "requests for 20,000 locks")
	})
}

// While Redis is down, the collector returns the last known state and its age. It then recovers automatically.
func TestCollectorKeepsLastStateDuringOutage(t *testing.T) {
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
		o := c.Overview(t.Context())
		require.True(t, o.Redis.Answers, o.Redis)
		require.Equal(t, o.Locks.Held, 1)

		startOutage(locks)
		redistest.WaitFor(t, "the outage is detected", func() bool { return !c.Overview(t.Context()).Redis.Answers })
		o = c.Overview(t.Context())
		assert.Equal(t, o.State, monitor.StateUnreachable)
		assert.Equal(t, o.Locks.Held, 1)
		assert.False(t, o.Redis.SilentSince.IsZero(), "the start of the outage must be known")
		assert.True(t, o.Redis.Seen.Before(o.Redis.SilentSince), "the last reply must precede the outage", o.Redis)
		assert.Equal(t, (<-events).Event, monitor.EventNoAnswer)

		endOutage(locks)
		redistest.WaitFor(t, "the recovery is detected", func() bool { return c.Overview(t.Context()).Redis.Answers })
		assert.Equal(t, (<-events).Event, monitor.EventAnswers)

		c.Close()
		assert.Error(t, c.Flush(t.Context(), "players").Err, "after Close")
	})
}

// After an outage, schedulers get a few seconds to report before they are considered missing.
func TestSchedulersGetGracePeriodAfterOutage(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		locks := newLocks(t, server, "")
		addReportJob(t, server, "every 100ms")
		c := newCollector(t, locks)
		r := c.Schedule(t.Context(), "nightly")
		require.NoError(t, r.Err)
		assert.Equal(t, r.Value.State, monitor.StateNoProcess, "before the outage")

		startOutage(locks)
		redistest.WaitFor(t, "reads fail", func() bool { return c.Schedule(t.Context(), "nightly").Err != nil })
		redistest.WaitFor(t, "Redis is unresponsive", func() bool { return c.Ping(t.Context()).Err != nil })

		endOutage(locks)
		redistest.WaitFor(t, "Redis responds", func() bool { return c.Ping(t.Context()).Err == nil })
		r = c.Schedule(t.Context(), "nightly")
		assert.Error(t, r.Err, "immediately after the outage", r.Value)

		startScheduler(t, locks, "nightly", dailyJob("report", nil))
		redistest.WaitFor(t, "the process has reported", func() bool {
			r := c.Schedule(t.Context(), "nightly")
			return r.Err == nil && len(r.Value.Processes) == 1
		})
	})
}

func TestUnreportedJobIsHiddenUnlessRedisIsFull(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		locks := newLocks(t, server, "")
		addReportJob(t, server, "every 1h")
		const reportedHourAgo = 90*24*time.Hour - time.Hour // each report resets the TTL to 90 days
		server.Do(t, "PEXPIRE", "lockkeeper:schedule:{nightly/report}:state", fmt.Sprint(reportedHourAgo.Milliseconds()))
		startScheduler(t, locks, "nightly", dailyJob("sweep", nil))
		synctest.Wait()
		require.ErrorIs(t, newCollector(t, locks).Job(t.Context(), "nightly", "report").Err, monitor.ErrNotFound)

		server.Do(t, "CONFIG", "SET", "maxmemory", "1")
		defer server.Do(t, "CONFIG", "SET", "maxmemory", "0")
		nightly := newCollector(t, locks).Schedule(t.Context(), "nightly")

		require.NoError(t, nightly.Err)
		assert.Len(t, nightly.Value.Jobs, 2)
		assert.False(t, nightly.Value.CheckJob("report").OK)
	})
}

func TestCollectorHidesOnlyRemovedJobsAfterClockWentBack(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	now := time.Now()
	addJob := func(name string, seen, doneUntil time.Duration) {
		key := "lockkeeper:schedule:{nightly/" + name + "}:state"
		server.Do(t, "HSET", key, "when", "every 1m0s", "last", fmt.Sprint(now.Add(doneUntil).UnixMilli()))
		server.Do(t, "PEXPIRE", key, fmt.Sprint((90*24*time.Hour + seen).Milliseconds()))
	}
	addJob("unpolled", 8*time.Hour, 0)
	addJob("former", -time.Hour, 8*time.Hour)
	addJob("removed", 8*time.Hour, 8*time.Hour)
	// The heartbeat is slightly ahead, so that it lasts on a slow machine.
	server.Do(t, "HSET", "lockkeeper:schedule:{nightly}:members", "id", fmt.Sprint(now.Add(29*time.Second).UnixMicro(), ` {"hash":"h"}`))
	server.Do(t, "HSET", schedulerules.JobListsKey(lockkeeper.DefaultPrefix, "nightly"), "h", "1 unpolled former")
	c := newCollector(t, newLocks(t, server, ""))
	c.SetTimeout(time.Hour)

	r := c.Schedule(t.Context(), "nightly")

	require.NoError(t, r.Err)
	var names []string
	for _, j := range r.Value.Jobs {
		names = append(names, j.Name)
	}
	assert.SliceEqual(t, slices.Sorted(slices.Values(names)), []string{"former", "unpolled"})
	assert.Equal(t, r.Value.State, monitor.StateStalled)
}

func TestSlowLocalClockDoesNotFailFlushCheck(t *testing.T) {
	t.Parallel()
	locks := newLocks(t, redistest.Start(t), "")
	observer, err := flush.NewObserver(locks.Conn(), locks.Prefix(), "players")
	require.NoError(t, err)
	silentWorker := lockkeeper.State{Held: true, Holder: lockkeeper.Holder{Since: time.Now()}, Left: time.Minute}
	status, err := observer.Status(t.Context())
	require.NoError(t, err)

	job := monitor.NewFlush(monitor.Origin{}, "players", status, silentWorker, time.Now().Add(-time.Hour))

	assert.Equal(t, job.State, monitor.StateInactive)
	assert.True(t, job.Health().OK)
}
