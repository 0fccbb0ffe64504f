package schedule

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// rights are the rights that docs/operations/redis-acl.md lists.
const rights = "~lockkeeper:* ~{lockkeeper:* resetchannels &lockkeeper:wake:* -@all " + lockRights + " " + moreRights

const (
	lockRights = "+eval +evalsha +time +get +set +del +exists +pttl +pexpire +zadd +zrem +zrange +zcard +zrank +hset +hget +hdel +publish +subscribe +pubsub|numsub +info"
	moreRights = "+hgetall +hexists +hincrby +lpush +ltrim +lrange"
)

// realProcess runs jobs on a real server until the test ends.
func realProcess(t *testing.T, addr, label string, jobs ...Job) *Scheduler {
	t.Helper()
	conn := new(redistest.Bridge).Conn(t, addr)
	conn.User, conn.Password = "jobs", "secret"
	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	s, err := New(locks, Config{Name: testSchedule, Label: label}, jobs...)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		assert.ErrorIs(t, <-done, context.Canceled, label)
		assert.NoError(t, locks.Close(context.Background()))
	})
	return s
}

// Two processes work on a real server with only the documented rights.
func TestRealServer(t *testing.T) {
	onServer(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		server.Do(t, append([]string{"ACL", "SETUSER", "jobs", "on", ">secret", "resetkeys"}, strings.Fields(rights)...)...)
		var mu sync.Mutex
		count := make(map[string]map[int64]int)
		triggered := 0
		run := func(_ context.Context, t Tick) error {
			mu.Lock()
			defer mu.Unlock()
			if t.Triggered && t.Attempt == 1 {
				return errors.New("no disk")
			}
			if t.Triggered {
				triggered++
				return nil
			}
			if count[t.Job] == nil {
				count[t.Job] = make(map[int64]int)
			}
			count[t.Job][t.Scheduled.UnixMilli()]++
			return nil
		}
		jobs := []Job{
			{Name: "guarded", When: Every(100 * time.Millisecond), Run: run},
			{Name: "leader", When: Every(100 * time.Millisecond), Run: run, Leader: true},
			{Name: "rare", When: Cron("@yearly", time.UTC), Run: run, Retries: 1},
		}
		a := realProcess(t, server.Addr(), "a", jobs...)
		realProcess(t, server.Addr(), "b", jobs...)
		redistest.WaitFor(t, "twenty ticks of each job", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(count["guarded"]) >= 20 && len(count["leader"]) >= 20
		})
		if _, err := a.Trigger(t.Context(), "rare", Request{By: "ann"}); err != nil {
			t.Fatal(err)
		}
		redistest.WaitFor(t, "the second attempt of the run that was triggered", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return triggered > 0
		})
		if err := errors.Join(a.Pause(t.Context(), "guarded", Pause{Reason: "test"}), a.Resume(t.Context(), "guarded")); err != nil {
			t.Fatal(err)
		}
		st, err := a.Status(t.Context())
		require.NoError(t, err)
		require.Len(t, st.Members, 2)
		assert.False(t, st.Differs)
		require.Len(t, st.Jobs, 3)
		require.NotEqual(t, st.Jobs[1].Holder, nil)
		assert.NotEqual(t, st.Jobs[0].Latest, nil)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		for job, ticks := range count {
			for tick, n := range ticks {
				if n != 1 {
					t.Errorf("%s: the tick %d ran %d times", job, tick, n)
				}
			}
		}
		for _, key := range server.Do(t, "KEYS", "*").([]any) {
			assert.GreaterOrEqual(t, server.Do(t, "PTTL", key.(string)).(int64), 0, key)
		}
	})
}

// A schedule needs each right that a lock client does not have.
func TestEachRightIsNeeded(t *testing.T) {
	onServer(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		for _, right := range strings.Fields(moreRights) {
			server.Do(t, "FLUSHALL")
			without := strings.Replace(rights, " "+right, "", 1)
			server.Do(t, append([]string{"ACL", "SETUSER", "jobs", "reset", "on", ">secret"}, strings.Fields(without)...)...)
			conn := new(redistest.Bridge).Conn(t, server.Addr())
			conn.User, conn.Password = "jobs", "secret"
			locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: time.Hour})
			require.NoError(t, err)
			s, err := New(locks, Config{Name: testSchedule}, Job{Name: "report", When: Every(ten), Leader: true, Run: func(context.Context, Tick) error { return nil }})
			require.NoError(t, err)
			r := s.jobs()[0]
			err = r.lock.Do(t.Context(), func(ctx context.Context, lease *lockkeeper.Lease) error {
				_, err := r.next(ctx)
				errs := []error{err}
				// An unfinished run makes the next claim use all its commands.
				server.Do(t, "HSET", r.store.Keys(r.Name).State, "last", "1", "run", "1 tick 2 3 a", "started", "1")
				w := *tickWork(10)
				_, err = r.claim(ctx, lease, &w)
				errs = append(errs, err, r.finish(ctx, &w, OK, nil, noRetry))
				_, err = s.Status(ctx)
				return errors.Join(append(errs, err)...)
			})
			var refused *lockkeeper.ReplyError
			if !errors.As(err, &refused) || !jobstore.IsPermanent(err) {
				t.Errorf("without %s: %v", right, err)
			}
			_ = locks.Close(t.Context())
		}
	})
}
