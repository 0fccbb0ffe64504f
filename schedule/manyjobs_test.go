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

// A slowConn delays requests, so that others have to wait for them.
type slowConn struct{ *redistest.Conn }

func (c slowConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	time.Sleep(10 * time.Millisecond)
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// onServer runs a test in a bubble whose clock begins at the real time, like that of the server.
func onServer(t *testing.T, server *redistest.Server, test func(*testing.T, *redistest.Server)) {
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		test(t, server)
	})
}

// manyJobs returns a scheduler on a slow network, for a bubble.
func manyJobs(t *testing.T, server *redistest.Server, n int, run func(context.Context, Tick) error) (*Scheduler, *redistest.Conn) {
	t.Helper()
	conn := new(redistest.Bridge).Conn(t, server.Addr())
	locks, err := lockkeeper.New(slowConn{conn}, lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	jobs := make([]Job, n)
	for i := range jobs {
		jobs[i] = Job{Name: fmt.Sprint("job", i), When: Every(24 * time.Hour), Run: run}
	}
	s, err := New(locks, Config{Name: testSchedule}, jobs...)
	require.NoError(t, err)
	return s, conn
}

func (s *Scheduler) joinAll(ctx context.Context) error {
	return s.forEach(s.jobs(), func(_ int, r *runner) error { _, err := r.join(ctx); return err })
}

func TestManyJobsNeedFewRequests(t *testing.T) {
	onServer(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		const n = 2000
		s, conn := manyJobs(t, server, n, func(context.Context, Tick) error { return nil })
		ctx := t.Context()
		s.isListening.Store(true)
		for _, c := range []struct {
			what string
			do   func() error
			most int64 // the first few requests go alone, and the first batches are small
		}{
			{"a process that begins", func() error { return s.joinAll(ctx) }, n/jobstore.MaxBatchSize + 20},
			{"the status", func() error {
				st, err := s.Status(ctx)
				if err == nil && (len(st.Jobs) != n || st.Jobs[n-1].Name != s.jobs()[n-1].Name || st.Jobs[n-1].Next.IsZero()) {
					err = fmt.Errorf("%d jobs, the last is %+v", len(st.Jobs), st.Jobs[n-1])
				}
				return err
			}, n/jobstore.MaxBatchSize + 20},
			{"a look at some", func() error { return s.refresh(ctx, nil, false) }, maxRefreshed/jobstore.MaxBatchSize + 15},
			{"a look at all", func() error { return s.refresh(ctx, nil, true) }, n/jobstore.MaxBatchSize + 20},
		} {
			before := conn.Requests()
			assert.NoError(t, c.do(), c.what)
			if got := conn.Requests() - before; got > c.most {
				t.Errorf("%s takes %d requests for %d jobs, not %d at most", c.what, got, n, c.most)
			}
		}
	})
}

// All jobs have a tick that is due when their process starts.
func TestManyJobsRunAtOnce(t *testing.T) {
	onServer(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		const n = 150
		var ran atomic.Int64
		s, conn := manyJobs(t, server, n, func(context.Context, Tick) error { ran.Add(1); return nil })
		require.NoError(t, s.joinAll(t.Context()))
		for _, r := range s.jobs() {
			server.Do(t, "HSET", r.store.Keys(r.Name).State, "last", "1")
			server.Do(t, "HDEL", r.store.Keys(r.Name).State, "new")
		}
		lease, err := s.jobs()[0].lock.Try(t.Context()) // locks travel together once the client knows the server's time
		require.NoError(t, err)
		require.NoError(t, lease.Release(t.Context()))
		before := conn.Requests()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Run(ctx) }()
		redistest.WaitFor(t, "all jobs have run, and wait", func() bool {
			return ran.Load() == n && !slices.ContainsFunc(s.jobs(), func(r *runner) bool { return r.awaited.Load() == nil })
		})
		got := conn.Requests() - before
		cancel()
		assert.ErrorIs(t, <-done, context.Canceled)
		if got > 2*n {
			t.Errorf("%d runs took %d requests, and each run has seven steps", n, got)
		}
	})
}

// The jobs are in different hash slots. A client that takes a cluster for one server learns that from the
// first error.
func TestManyJobsOnACluster(t *testing.T) {
	t.Parallel()
	onServer(t, redistest.StartCluster(t, 1, 0)[0], func(t *testing.T, server *redistest.Server) {
		const n = 100
		s, conn := manyJobs(t, server, n, func(context.Context, Tick) error { return nil })
		if err := s.joinAll(t.Context()); err != nil || !s.store.BatchingDisabled() {
			t.Fatalf("%v; each job has its own request: %t", err, s.store.BatchingDisabled())
		}
		before := conn.Requests()
		st, err := s.Status(t.Context())
		require.NoError(t, err)
		require.Len(t, st.Jobs, n)
		assert.False(t, st.Jobs[n-1].Next.IsZero())
		assert.GreaterOrEqual(t, conn.Requests()-before, n)
	})
}

// A job whose keys have another type fails alone.
func TestBrokenJobAmongMany(t *testing.T) {
	onServer(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		s, _ := manyJobs(t, server, 50, func(context.Context, Tick) error { return nil })
		broken := s.jobs()[20]
		server.Do(t, "SET", broken.store.Keys(broken.Name).State, "x")
		var failed atomic.Int64
		_ = s.forEach(s.jobs(), func(_ int, r *runner) error {
			if _, err := r.join(t.Context()); (err != nil) != (r == broken) {
				t.Errorf("%s: %v", r.Name, err)
			} else if err != nil {
				failed.Add(1)
			}
			return nil
		})
		assert.Equal(t, failed.Load(), 1, "the broken job is fine")
	})
}
