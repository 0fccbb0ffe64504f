package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// permissions are those that docs/operations/redis-acl.md lists for locks.
const permissions = "~lockkeeper:* ~{lockkeeper:* resetchannels &lockkeeper:wake:* -@all " +
	"+eval +evalsha +time +get +set +del +exists +pttl +pexpire +zadd +zrem +zrange +zcard +zrank " +
	"+hset +hget +hdel +publish +subscribe +pubsub|numsub +info"

// inMemory runs a test in a bubble, with a server that follows the bubble's clock.
func inMemory(t *testing.T, test func(*testing.T, *lockkeepertest.Memory)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, lockkeepertest.NewMemory()) })
}

// newClient creates the client of one process.
func newClient(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, locks.Close(context.Background())) })
	return locks
}

func newScheduler(t *testing.T, options ...gocron.SchedulerOption) gocron.Scheduler {
	t.Helper()
	scheduler, err := gocron.NewScheduler(options...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, scheduler.Shutdown()) })
	return scheduler
}

// A host has a scheduler with one job, which only the test triggers.
type host struct {
	t      *testing.T
	locker *Locker
	job    gocron.Job
	ran    chan error // the lock's error: nil if the job has run
}

func newHost(t *testing.T, server lockkeeper.Conn) *host {
	t.Helper()
	h := &host{t: t, locker: NewLocker(newClient(t, server)), ran: make(chan error, 1)}
	scheduler := newScheduler(t, gocron.WithDistributedLocker(h.locker))
	const yearly, withSeconds = "0 0 1 1 *", false
	job, err := scheduler.NewJob(gocron.CronJob(yearly, withSeconds), gocron.NewTask(func() {}),
		gocron.WithName("report"),
		gocron.WithEventListeners(
			gocron.AfterJobRuns(func(uuid.UUID, string) { h.ran <- nil }),
			gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) { h.ran <- err }),
		))
	require.NoError(t, err)
	scheduler.Start()
	h.job = job
	return h
}

// tick makes the job due, and returns the result when the lock is free again.
func (h *host) tick() error {
	h.t.Helper()
	require.NoError(h.t, h.job.RunNow())
	err := <-h.ran
	synctest.Wait()
	return err
}

func TestHostWithLateClockDoesNotRepeatJob(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		const lateness = 5 * time.Second
		punctual, late := newHost(t, server), newHost(t, server)
		time.Sleep(time.Minute)

		for range 3 {
			require.NoError(t, punctual.tick())
			time.Sleep(lateness)
			err := late.tick()
			require.ErrorIs(t, err, lockkeeper.ErrHeld)
			require.ErrorContains(t, err, "started this tick 5")
			time.Sleep(time.Minute - lateness)
		}

		// While the punctual host is down, the late one takes over.
		time.Sleep(lateness)
		assert.NoError(t, late.tick())

		time.Sleep(time.Minute - lateness)
		if err := punctual.tick(); err != nil {
			assert.ErrorIs(t, err, lockkeeper.ErrHeld)
		}
	})
}

// After RunNow, only the host that ran the job accepts the next tick. It must find the lock free at every step of a
// host that declines.
func TestDecliningHostDoesNotBlockTickAfterRunNow(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		manual, other := newHost(t, server), newHost(t, server)
		time.Sleep(time.Minute)
		require.NoError(t, other.tick())
		require.ErrorIs(t, manual.tick(), lockkeeper.ErrHeld)
		time.Sleep(30 * time.Second)
		require.NoError(t, manual.tick(), "the manual run")
		time.Sleep(30 * time.Second)

		server.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			reply, err := run()
			_, isHeld := server.Get("lockkeeper:" + lockName("report"))
			assert.False(t, isHeld, "the declining host holds the lock after", call.Script)
			return reply, err
		})
		assert.ErrorIs(t, other.tick(), lockkeeper.ErrHeld)
		server.SetHook(nil)

		assert.NoError(t, manual.tick())
	})
}

// Hosts join and leave at random, and their clocks differ by up to 3 s. The job must run once per scheduled time.
func TestChangingFleetRunsEachTickOnce(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locks := newClient(t, server)
		fleet := make([]*Locker, 5)
		for i := range fleet {
			fleet[i] = NewLocker(locks)
		}
		time.Sleep(time.Minute)

		for tick := range 100 {
			runs := 0
			for _, i := range rand.Perm(len(fleet)) {
				lock, err := fleet[i].Lock(t.Context(), "report")
				if err == nil {
					runs++
					err = lock.Unlock(t.Context())
				}
				if err != nil {
					require.ErrorIs(t, err, lockkeeper.ErrHeld)
				}
				time.Sleep(time.Duration(1+rand.N(700)) * time.Millisecond)
			}
			require.Equal(t, runs, 1, fmt.Sprint("tick ", tick))

			time.Sleep(28 * time.Second)
			for range rand.N(len(fleet)) { // at least one stays; the others are new processes
				fleet[1+rand.N(len(fleet)-1)] = NewLocker(locks)
			}
			time.Sleep(28 * time.Second)
		}
	})
}

// The test also shows that the documented permissions are enough.
func TestOnlyOneOfSimultaneousHostsRunsTheJob(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, strings.Fields("ACL SETUSER jobs on >secret resetkeys "+permissions)...)
	synctest.Test(t, func(t *testing.T) {
		lockers := make([]*Locker, 8)
		for i := range lockers {
			conn := new(redistest.Bridge).Conn(t, server.Addr())
			conn.User, conn.Password = "jobs", "secret"
			lockers[i] = NewLocker(newClient(t, conn))
		}
		time.Sleep(time.Minute)

		var runs atomic.Int32
		var all sync.WaitGroup
		for _, locker := range lockers {
			all.Go(func() {
				lock, err := locker.Lock(t.Context(), "report")
				if err == nil {
					runs.Add(1)
					err = lock.Unlock(t.Context())
				}
				if err != nil {
					assert.ErrorIs(t, err, lockkeeper.ErrHeld)
				}
			})
		}
		all.Wait()

		assert.Equal(t, runs.Load(), 1)
	})
}

func TestTaskIsCanceledWhenItsLockIsLost(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locker := NewLocker(newClient(t, server), lockkeeper.WithTTL(300*time.Millisecond))
		fences := make(chan lockkeeper.Fence, 1)
		ended := make(chan error, 1)
		task, options := locker.Task("report", func(ctx context.Context, lease *lockkeeper.Lease) error {
			fences <- lease.Fence()
			<-ctx.Done()
			return nil
		})
		scheduler := newScheduler(t)
		options = append(options, gocron.WithEventListeners(
			gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { ended <- err })))
		_, err := scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, options...)
		require.NoError(t, err)
		scheduler.Start()
		assert.True(t, (<-fences).Valid(), "the fencing token must be valid")

		server.Del("lockkeeper:" + lockName("report"))

		assert.ErrorIs(t, <-ended, lockkeeper.ErrLost, "gocron's listeners must receive the error")
	})
}

func TestTaskDoesNotRunWithoutItsLock(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locker := NewLocker(newClient(t, server))
		task, options := locker.Task("report", func(context.Context, *lockkeeper.Lease) error {
			t.Error("the job ran without its lock")
			return nil
		})
		scheduler := newScheduler(t)
		ended := make(chan error, 1)
		options = append(options, gocron.WithName("other"), gocron.WithEventListeners(
			gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { ended <- err })))
		_, err := scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, options...)
		require.NoError(t, err)

		scheduler.Start()

		assert.ErrorContains(t, <-ended, `"report" is running without its lock`)
	})
}

func TestJobRunsIfRedisRecordedItButReplyWasLost(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		lost := false
		server.SetHook(func(_ context.Context, _ lockkeepertest.Call, run func() (any, error)) (any, error) {
			reply, err := run()
			if isRecorded := server.TTL("lockkeeper:gocron:{report}:last") > 0; isRecorded && !lost {
				lost = true
				return nil, errors.New("connection reset")
			}
			return reply, err
		})
		locker := NewLocker(newClient(t, server))
		time.Sleep(time.Minute)

		_, err := locker.Lock(t.Context(), "report")

		assert.NoError(t, err)
		assert.True(t, lost, "the hook must have dropped a reply")
	})
}

func TestLockerDoesNotReportAnOutageAsHeld(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		server.Fixture().Swallow()

		_, err := NewLocker(newClient(t, server)).Lock(t.Context(), "report")

		assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
		assert.NotErrorIs(t, err, lockkeeper.ErrHeld)
	})
}

// The Locker forgets the names of jobs that run only once.
func TestOldTicksAreForgotten(t *testing.T) {
	t.Parallel()
	locker := NewLocker(nil)
	now := time.Now()
	locker.due("once", now)
	assert.GreaterOrEqual(t, locker.due("often", now.Add(retention/2)), retention/2)

	later := now.Add(retention + time.Hour)
	locker.due("often", later)

	assert.Equal(t, locker.due("often", later.Add(time.Minute)), time.Minute)
	assert.Equal(t, len(locker.ticks), 1, locker.ticks)
}

func TestClientCloseWaitsForAPlainJob(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locks := newClient(t, server)
		lock, err := NewLocker(locks).Lock(t.Context(), "report")
		require.NoError(t, err)

		closed := make(chan error, 1)
		go func() { closed <- locks.Close(t.Context()) }()
		time.Sleep(time.Millisecond)

		_, isHeld := server.Get("lockkeeper:" + lockName("report"))
		assert.True(t, isHeld, "the lock was released while the job was running")
		assert.NoError(t, lock.Unlock(t.Context()))
		assert.NoError(t, <-closed)
	})
}

// The record has to outlive the interval between ticks, but must not stay in Redis after its job is removed.
func TestLastRunExpiresAWeekAfterEachRun(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		const week = 7 * 24 * time.Hour
		h := newHost(t, server)

		for _, run := range []string{"first", "second"} {
			time.Sleep(time.Hour)
			require.NoError(t, h.tick())
			assert.Equal(t, server.TTL("lockkeeper:gocron:{report}:last"), week, run+" run")
		}
	})
}
