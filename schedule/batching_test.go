package schedule

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A slowConn delays requests, so that later ones queue up and are batched.
type slowConn struct{ *redistest.Conn }

func (c slowConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	time.Sleep(10 * time.Millisecond)
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// withRealRedis runs a test with a fake clock that starts at the real time, so that it agrees with the server's.
func withRealRedis(t *testing.T, server *redistest.Server, test func(*testing.T, *redistest.Server)) {
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		test(t, server)
	})
}

// numberedJobs returns n copies of a job, named job0, job1 and so on.
func numberedJobs(n int, template Job) []Job {
	jobs := slices.Repeat([]Job{template}, n)
	for i := range jobs {
		jobs[i].Name = fmt.Sprint("job", i)
	}
	return jobs
}

// setupDailyJobs returns a scheduler with n jobs on a slow connection. Call it inside withRealRedis.
func setupDailyJobs(
	t *testing.T, server *redistest.Server, n int, run func(context.Context, Tick) error,
) (*Scheduler, *redistest.Conn) {
	t.Helper()
	conn := new(redistest.Bridge).Conn(t, server.Addr())
	locks, err := lockkeeper.New(slowConn{conn}, lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })

	jobs := numberedJobs(n, Job{When: Every(24 * time.Hour), Run: run})
	scheduler, err := New(locks, Config{Name: testSchedule}, jobs...)
	require.NoError(t, err)
	return scheduler, conn
}

// joinAll registers all jobs in Redis without running them.
func (s *Scheduler) joinAll(ctx context.Context) error {
	return s.forEach(s.jobs(), func(_ int, r *runner) error {
		_, err := r.join(ctx)
		return err
	})
}

func TestManyJobsNeedFewRequests(t *testing.T) {
	withRealRedis(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		const jobs = 2000
		// The first few requests are sent individually, and the first batches are small.
		const limitForAll = jobs/jobstore.MaxBatchSize + 20
		const limitForPoll = maxRefreshed/jobstore.MaxBatchSize + 15
		scheduler, conn := setupDailyJobs(t, server, jobs, doNothing)
		scheduler.isListening.Store(true)

		before := conn.Requests()
		assert.NoError(t, scheduler.joinAll(t.Context()))
		assert.LessOrEqual(t, conn.Requests()-before, limitForAll, "startup")

		before = conn.Requests()
		status := requireStatus(t, scheduler)
		assert.LessOrEqual(t, conn.Requests()-before, limitForAll, "status")
		require.Equal(t, len(status.Jobs), jobs)
		assert.Equal(t, status.Jobs[jobs-1].Name, scheduler.jobs()[jobs-1].Name)
		assert.NotEqual(t, status.Jobs[jobs-1].Next.UTC(), time.Time{})

		const someJobs, allJobs = false, true
		before = conn.Requests()
		assert.NoError(t, scheduler.refresh(t.Context(), nil, someJobs))
		assert.LessOrEqual(t, conn.Requests()-before, limitForPoll, "routine poll")

		before = conn.Requests()
		assert.NoError(t, scheduler.refresh(t.Context(), nil, allJobs))
		assert.LessOrEqual(t, conn.Requests()-before, limitForAll, "full refresh")
	})
}

func TestSimultaneousRunsAreBatched(t *testing.T) {
	withRealRedis(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		const jobs = 150
		var runs atomic.Int64
		scheduler, conn := setupDailyJobs(t, server, jobs, func(context.Context, Tick) error {
			runs.Add(1)
			return nil
		})

		// Give every job a missed tick.
		require.NoError(t, scheduler.joinAll(t.Context()))
		for _, r := range scheduler.jobs() {
			server.Do(t, "HSET", r.store.Keys(r.Name).State, "last", "1")
			server.Do(t, "HDEL", r.store.Keys(r.Name).State, "new")
		}

		// The client batches lock requests only once it knows the server's time.
		lease, err := scheduler.jobs()[0].lock.Try(t.Context())
		require.NoError(t, err)
		require.NoError(t, lease.Release(t.Context()))

		before := conn.Requests()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- scheduler.Run(ctx) }()
		isBusy := func(r *runner) bool { return r.awaited.Load() == nil }
		redistest.WaitFor(t, "all jobs to run and become idle", func() bool {
			return runs.Load() == jobs && !slices.ContainsFunc(scheduler.jobs(), isBusy)
		})

		assert.LessOrEqual(t, conn.Requests()-before, 2*jobs, "without batching, each run takes seven requests")
		cancel()
		assert.ErrorIs(t, <-done, context.Canceled)
	})
}

// The jobs are in different hash slots. A client that mistakes a cluster for one server finds out from the first error.
func TestBatchingIsDisabledOnCluster(t *testing.T) {
	t.Parallel()
	const primaries, replicas = 1, 0
	withRealRedis(t, redistest.StartCluster(t, primaries, replicas)[0], func(t *testing.T, server *redistest.Server) {
		const jobs = 100
		scheduler, conn := setupDailyJobs(t, server, jobs, doNothing)

		require.NoError(t, scheduler.joinAll(t.Context()))
		require.True(t, scheduler.store.BatchingDisabled(), "each job needs its own request")

		before := conn.Requests()
		status := requireStatus(t, scheduler)
		require.Len(t, status.Jobs, jobs)
		assert.NotEqual(t, status.Jobs[jobs-1].Next.UTC(), time.Time{})
		assert.GreaterOrEqual(t, conn.Requests()-before, jobs)
	})
}

func TestWrongKeyTypeFailsOnlyOneJobOfBatch(t *testing.T) {
	withRealRedis(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		scheduler, _ := setupDailyJobs(t, server, 50, doNothing)
		const broken = "job20"
		server.Do(t, "SET", scheduler.store.Keys(broken).State, "x")

		var failures atomic.Int64
		_ = scheduler.forEach(scheduler.jobs(), func(_ int, r *runner) error {
			if _, err := r.join(t.Context()); err != nil {
				failures.Add(1)
				assert.Equal(t, r.Name, broken, err)
			}
			return nil
		})

		assert.Equal(t, failures.Load(), 1, "the broken job must fail")
	})
}
