package schedule

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// The permissions that docs/operations/redis-acl.md lists.
const (
	lockCommands = "+eval +evalsha +time +get +set +del +exists +pttl +pexpire +zadd +zrem +zrange +zcard +zrank " +
		"+hset +hget +hdel +publish +subscribe +pubsub|numsub +info"
	scheduleCommands = "+hgetall +hexists +hincrby +lpush +ltrim +lrange"
	documentedACL    = "~lockkeeper:* ~{lockkeeper:* resetchannels &lockkeeper:wake:* -@all " +
		lockCommands + " " + scheduleCommands
)

// setUserACL replaces the permissions of the user that newUserClient connects as.
func setUserACL(t *testing.T, server *redistest.Server, acl string) {
	t.Helper()
	server.Do(t, strings.Fields("ACL SETUSER jobs reset on >secret "+acl)...)
}

func newUserClient(t *testing.T, server *redistest.Server) *lockkeeper.Client {
	t.Helper()
	conn := new(redistest.Bridge).Conn(t, server.Addr())
	conn.User, conn.Password = "jobs", "secret"
	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	return locks
}

// startUserScheduler runs jobs as that user until the test ends.
func startUserScheduler(t *testing.T, server *redistest.Server, label string, jobs ...Job) *Scheduler {
	t.Helper()
	locks := newUserClient(t, server)
	scheduler, err := New(locks, Config{Name: testSchedule, Label: label}, jobs...)
	require.NoError(t, err)

	p := &process{t: t, name: label, locks: locks, scheduler: scheduler, done: make(chan error, 1)}
	t.Cleanup(p.start().stop)
	return scheduler
}

func TestSchedulerWorksWithDocumentedPermissions(t *testing.T) {
	withRealRedis(t, redistest.Start(t), func(t *testing.T, server *redistest.Server) {
		setUserACL(t, server, documentedACL)
		var mu sync.Mutex
		runsPerTick := map[string]map[int64]int{"guarded": {}, "leader": {}, "rare": {}}
		var wasRetried atomic.Bool
		run := func(_ context.Context, tick Tick) error {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case !tick.Triggered:
				runsPerTick[tick.Job][tick.Scheduled.UnixMilli()]++
			case tick.Attempt == 1:
				return errNoDisk
			default:
				wasRetried.Store(true)
			}
			return nil
		}
		jobs := []Job{
			{Name: "guarded", When: Every(100 * time.Millisecond), Run: run},
			{Name: "leader", When: Every(100 * time.Millisecond), Run: run, Leader: true},
			{Name: "rare", When: Cron("@yearly", time.UTC), Run: run, Retries: 1},
		}

		scheduler := startUserScheduler(t, server, "a", jobs...)
		startUserScheduler(t, server, "b", jobs...)
		redistest.WaitFor(t, "twenty ticks of each job", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(runsPerTick["guarded"]) >= 20 && len(runsPerTick["leader"]) >= 20
		})

		_, err := scheduler.Trigger(t.Context(), "rare", Request{By: "ann"})
		require.NoError(t, err)
		redistest.WaitFor(t, "the retry of the triggered run", wasRetried.Load)
		require.NoError(t, scheduler.Pause(t.Context(), "guarded", Pause{Reason: "test"}))
		require.NoError(t, scheduler.Resume(t.Context(), "guarded"))

		status := requireStatus(t, scheduler)
		assert.Len(t, status.Members, 2)
		assert.False(t, status.Differs, "both schedulers have the same jobs")
		require.Len(t, status.Jobs, len(jobs))
		assert.NotEqual(t, status.Jobs[0].Latest, nil)
		assert.NotEqual(t, status.Jobs[1].Holder, nil)

		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		for job, ticks := range runsPerTick {
			for tick, runs := range ticks {
				assert.Equal(t, runs, 1, job, tick)
			}
		}
		for _, key := range script.Texts(server.Do(t, "KEYS", "*")) {
			assert.GreaterOrEqual(t, server.Do(t, "PTTL", key).(int64), 0, key+" must have a TTL")
		}
	})
}

func TestSchedulerNeedsEachDocumentedPermission(t *testing.T) {
	server := redistest.Start(t)
	for command := range strings.FieldsSeq(scheduleCommands) {
		t.Run("without "+command, func(t *testing.T) {
			withRealRedis(t, server, func(t *testing.T, server *redistest.Server) {
				server.Do(t, "FLUSHALL")
				setUserACL(t, server, strings.Replace(documentedACL, " "+command, "", 1))
				locks := newUserClient(t, server)
				defer locks.Close(t.Context())
				job := Job{Name: "report", When: Every(10 * time.Second), Leader: true, Run: doNothing}
				scheduler, err := New(locks, Config{Name: testSchedule}, job)
				require.NoError(t, err)
				runner := scheduler.job("report")

				err = runner.lock.Do(t.Context(), func(ctx context.Context, lease *lockkeeper.Lease) error {
					_, nextErr := runner.readPlan(ctx)
					// An unfinished run makes the next claim use all its commands.
					server.Do(t, "HSET", reportStateKey, "last", "1", "run", "1 tick 2 3 a", "started", "1")
					execution := runner.newExecution(plannedTick(10), lease)
					_, claimErr := execution.claim(ctx)
					finishErr := execution.finish(ctx, OK, nil, noRetry)
					_, statusErr := scheduler.Status(ctx)
					return errors.Join(nextErr, claimErr, finishErr, statusErr)
				})

				assertReplyError(t, err)
				assert.True(t, jobstore.IsPermanent(err), "want a permanent error", err)
			})
		})
	}
}
