package gocronlock

import (
	"context"
	"errors"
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

// rights are those that docs/operations/redis-acl.md lists for locks.
const rights = "~lockkeeper:* ~{lockkeeper:* resetchannels &lockkeeper:wake:* -@all " +
	"+eval +evalsha +time +get +set +del +exists +pttl +pexpire +zadd +zrem +zrange +zcard +zrank +hset +hget +hdel +publish +subscribe +pubsub|numsub +info"

// inMemory runs a test in a bubble, with a server that follows the bubble's clock.
func inMemory(t *testing.T, test func(*testing.T, *lockkeepertest.Memory)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, lockkeepertest.NewMemory()) })
}

// newClient makes the client of one process.
func newClient(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	require.NoError(t, err)
	t.Cleanup(func() {
		assert.NoError(t, locks.Close(context.Background()))
	})
	return locks
}

func newScheduler(t *testing.T, options ...gocron.SchedulerOption) gocron.Scheduler {
	t.Helper()
	s, err := gocron.NewScheduler(options...)
	require.NoError(t, err)
	t.Cleanup(func() {
		assert.NoError(t, s.Shutdown())
	})
	return s
}

// A machine has a scheduler with one job, which is due when the test wants it.
type machine struct {
	t      *testing.T
	locker *Locker
	job    gocron.Job
	ran    chan error // the lock's error: nil if the job has run
}

func newMachine(t *testing.T, server lockkeeper.Conn) *machine {
	t.Helper()
	m := &machine{t: t, locker: NewLocker(newClient(t, server)), ran: make(chan error, 1)}
	s := newScheduler(t, gocron.WithDistributedLocker(m.locker))
	job, err := s.NewJob(gocron.CronJob("0 0 1 1 *", false), gocron.NewTask(func() {}), gocron.WithName("report"),
		gocron.WithEventListeners(
			gocron.AfterJobRuns(func(uuid.UUID, string) { m.ran <- nil }),
			gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) { m.ran <- err }),
		))
	require.NoError(t, err)
	s.Start()
	m.job = job
	return m
}

// tick makes the job due, and returns the result when the lock is free again.
func (m *machine) tick() error {
	m.t.Helper()
	require.NoError(m.t, m.job.RunNow())
	err := <-m.ran
	synctest.Wait()
	return err
}

// If the job has run before the tick of a machine with a late clock, that machine does not run it
// again. After the end of the first machine, the other one goes on with the next tick.
func TestLateClock(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		withDeadlines, late := newMachine(t, server), newMachine(t, server)
		const lateness = 5 * time.Second
		time.Sleep(time.Minute)
		for range 3 {
			require.NoError(t, withDeadlines.tick())
			time.Sleep(lateness)
			if err := late.tick(); !errors.Is(err, lockkeeper.ErrHeld) || !strings.Contains(err.Error(), "started this tick 5") {
				t.Fatalf("the late machine: %v", err)
			}
			time.Sleep(time.Minute - lateness)
		}
		time.Sleep(lateness) // the withDeadlines machine has ended
		assert.NoError(t, late.tick())
		time.Sleep(time.Minute - lateness)
		if err := withDeadlines.tick(); err != nil && !errors.Is(err, lockkeeper.ErrHeld) {
			t.Error(err)
		}
	})
}

// Machines that come and go at any time, with clocks that are off by up to 3 s, run each tick once.
func TestFleet(t *testing.T) {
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
				if err != nil && !errors.Is(err, lockkeeper.ErrHeld) {
					t.Fatal(err)
				}
				time.Sleep(time.Duration(1+rand.N(700)) * time.Millisecond)
			}
			if runs != 1 {
				t.Fatalf("tick %d has run %d times", tick, runs)
			}
			time.Sleep(28 * time.Second)
			for range rand.N(len(fleet)) { // at least one stays; the others are new processes
				fleet[1+rand.N(len(fleet)-1)] = NewLocker(locks)
			}
			time.Sleep(28 * time.Second)
		}
	})
}

// If many processes are due at the same moment, one runs the job. The documented rights are enough.
func TestOneRuns(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, append([]string{"ACL", "SETUSER", "jobs", "on", ">secret", "resetkeys"}, strings.Fields(rights)...)...)
	synctest.Test(t, func(t *testing.T) {
		machines := make([]*Locker, 8)
		for i := range machines {
			conn := new(redistest.Bridge).Conn(t, server.Addr())
			conn.User, conn.Password = "jobs", "secret"
			machines[i] = NewLocker(newClient(t, conn))
		}
		time.Sleep(time.Minute)
		var runs atomic.Int32
		var all sync.WaitGroup
		for _, l := range machines {
			all.Go(func() {
				lock, err := l.Lock(t.Context(), "report")
				if err == nil {
					runs.Add(1)
					err = lock.Unlock(t.Context())
				}
				if err != nil && !errors.Is(err, lockkeeper.ErrHeld) {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if runs.Load() != 1 {
			t.Errorf("%d processes have run the job", runs.Load())
		}
	})
}

// When a lock is lost, the context of its task ends, and gocron's listeners get the error.
func TestTaskIsToldOfALoss(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locker := NewLocker(newClient(t, server), lockkeeper.WithTTL(300*time.Millisecond))
		began, ended := make(chan lockkeeper.Fence, 1), make(chan error, 1)
		task, options := locker.Task("report", func(ctx context.Context, lease *lockkeeper.Lease) error {
			began <- lease.Fence()
			<-ctx.Done()
			return nil
		})
		s := newScheduler(t)
		options = append(options, gocron.WithEventListeners(
			gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { ended <- err })))
		_, err := s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, options...)
		require.NoError(t, err)
		s.Start()
		fence := <-began
		assert.True(t, fence.Valid(), "no fence")
		server.Del("lockkeeper:" + lockName("report"))
		assert.ErrorIs(t, <-ended, lockkeeper.ErrLost)
	})
}

// A job made with Task does not run without its lock.
func TestTaskWithoutItsLock(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		locker := NewLocker(newClient(t, server))
		task, options := locker.Task("report", func(context.Context, *lockkeeper.Lease) error {
			t.Error("the job runs")
			return nil
		})
		s := newScheduler(t)
		ended := make(chan error, 1)
		options = append(options, gocron.WithName("other"), gocron.WithEventListeners(
			gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { ended <- err })))
		_, err := s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, options...)
		require.NoError(t, err)
		s.Start()
		err = <-ended
		assert.Contains(t, err.Error(), `"report" is running without its lock`, err)
	})
}

// Redis has recorded a run of this process, but the answer was lost: the job runs.
func TestLostAnswer(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		lost := false
		server.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			reply, err := run()
			if call.Script == "tick" && !lost {
				lost = true
				return nil, errors.New("connection reset")
			}
			return reply, err
		})
		l := NewLocker(newClient(t, server))
		time.Sleep(time.Minute)
		if _, err := l.Lock(t.Context(), "report"); err != nil || !lost {
			t.Errorf("lost an answer: %t; %v", lost, err)
		}
	})
}

// If Redis does not answer, the error does not say that another process has the tick.
func TestLockerWithoutRedis(t *testing.T) {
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
	l := NewLocker(nil)
	now := time.Now()
	l.due("once", now)
	if since := l.due("often", now.Add(retention/2)); since < retention/2 {
		t.Errorf("the first tick came after %s", since)
	}
	l.due("often", now.Add(retention+time.Hour))
	if since := l.due("often", now.Add(retention+time.Hour+time.Minute)); since != time.Minute || len(l.ticks) != 1 {
		t.Errorf("%s since the last tick; remembered are %v", since, l.ticks)
	}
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
		assert.NoError(t, errors.Join(lock.Unlock(t.Context()), <-closed))
	})
}

// The record has to outlive the interval between ticks, but must not stay in Redis after its job is removed.
func TestLastRunExpiresAWeekAfterEachRun(t *testing.T) {
	inMemory(t, func(t *testing.T, server *lockkeepertest.Memory) {
		const week = 7 * 24 * time.Hour
		m := newMachine(t, server)
		for _, run := range []string{"first", "second"} {
			time.Sleep(time.Hour)
			require.NoError(t, m.tick())
			if got := server.TTL("lockkeeper:gocron:{report}:last"); got != week {
				t.Errorf("TTL after the %s run: got %s, want %s", run, got, week)
			}
		}
	})
}
