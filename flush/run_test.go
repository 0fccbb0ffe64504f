package flush_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// lockHolder returns the owner of the job's lock, or "".
func lockHolder(env *flushtest.Env, locks *lockkeeper.Client) string {
	env.T.Helper()
	s, err := locks.Inspect(env.T.Context(), flush.LockName(flushtest.JobName))
	require.NoError(env.T, err)
	return s.Holder.Label
}

func TestStandbyTakesOverWhenActiveWorkerStops(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		a := env.StartWorker("a", env.Sink, nil)
		redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
		b := env.StartWorker("b", env.NewSink(env.Database.Open(t)), nil)

		for i := range 50 {
			env.SetMarked(fmt.Sprintf("player:%d", i), "points", "1")
		}
		env.WaitForRows(flushtest.SelectScoreSum, "50 50")
		assert.Equal(t, lockHolder(env, b.Locks), "a")
		assert.Equal(t, b.Terms.Load(), 0)

		a.Stop()
		redistest.WaitFor(t, "b is active, long before a's lease would end", func() bool { return b.LastEpoch.Load() > 0 })
		assert.Equal(t, a.LastEpoch.Load(), 1)
		assert.Equal(t, b.LastEpoch.Load(), 2)
		for i := range 60 {
			env.SetMarked(fmt.Sprintf("player:%d", i), "points", "2")
		}
		env.WaitForRows(flushtest.SelectScoreSum, "60 120")

		b.Stop()
		env.AssertDirtyAndParked(0, 0) // acknowledged as well
		assert.Equal(t, lockHolder(env, b.Locks), "")
	})
}

func TestBlockedLoggerStopsNeitherFlushingNorTakeover(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	gate := hosttest.NewGate(t)
	gate.Block()
	a := env.StartWorker("a", env.Sink, func(cfg *flush.Config) { cfg.Logger = gate.Logger() })
	defer gate.Unblock() // before the cleanup stops the worker

	env.SetMarked("player:1", "points", "1")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	b := env.StartWorker("b", env.NewSink(env.Database.Open(t)), nil)
	a.Stop()

	redistest.WaitFor(t, "b is active", func() bool { return b.LastEpoch.Load() > 0 })
	assert.Greater(t, gate.Blocked(), 0)
}

// startBlockedWorker starts a worker that blocks between reading and writing its first batch, until resume is called.
func startBlockedWorker(env *flushtest.Env, name string) (w *flushtest.Worker, reading <-chan struct{}, resume func()) {
	env.T.Helper()
	read, resumed := make(chan struct{}), make(chan struct{})
	blockOnce := sync.OnceFunc(func() {
		close(read)
		<-resumed
	})
	w = env.StartWorker(name, env.Sink, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) { blockOnce() }
	})
	resume = sync.OnceFunc(func() { close(resumed) })
	env.T.Cleanup(resume) // before the worker is stopped
	return w, read, resume
}

// A worker is stopped between reading and writing.
func TestRunFinishesTheBatch(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.SetMarked("player:1", "points", "1")
	a, reading, resume := startBlockedWorker(env, "a")
	<-reading

	a.Cancel()
	<-storetest.After(50)
	resume()
	a.Stop()

	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
	env.AssertDirtyAndParked(0, 0)
	assert.Equal(t, lockHolder(env, a.Locks), "")
}

func TestRequestBeforeFirstPollDoesNotWaitForInterval(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	conn := flushtest.NewHookConn(env)
	polling, resume := make(chan struct{}), make(chan struct{})
	blockOnce := sync.OnceFunc(func() {
		close(polling)
		select {
		case <-resume:
		case <-t.Context().Done():
		}
	})
	conn.Before = func(s flushtest.Step, _ []string) error {
		if s == flushtest.StepPoll {
			blockOnce()
		}
		return nil
	}
	e := env.NewEngine(conn, func(cfg *flush.Config) { cfg.Interval = time.Hour })
	locks := env.NewLocks(lockkeeper.Config{})
	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context(), locks) }) // it ends with the test
	t.Cleanup(running.Wait)

	<-polling
	env.SetMarked("player:1", "points", "1")
	env.RequireNoError(env.NewEngine(env.Conn, nil).Now(t.Context()))
	close(resume)

	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
}

func TestRunWaitsForDatabaseBeforeAcquiringLock(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "points", "1")
		env.Exec("ALTER TABLE lockkeeper_fence RENAME TO away")

		worker := env.StartWorker("worker", env.Sink, nil)
		worker.WaitForLog("not ready to become active")
		assert.Equal(t, lockHolder(env, worker.Locks), "")
		assert.Equal(t, worker.Terms.Load(), 0)

		env.Exec("ALTER TABLE away RENAME TO lockkeeper_fence")
		redistest.WaitFor(t, "the worker is elected", func() bool { return worker.Terms.Load() > 0 })
		env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	})
}

// A schema change during a term loses no data. TestSchemaErrorPausesOnlyItsMapping covers the other databases.
func TestRunResumesAfterTableIsRepaired(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), titles())
	a := env.StartWorker("a", env.Sink, nil)
	redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })

	env.Exec("ALTER TABLE player RENAME TO away")
	env.SetMarked("player:1", "points", "1")
	env.DoMarked("title:1", "SET", "goes on")
	env.WaitForRows("SELECT text FROM title", "goes on")
	env.WaitForStatus("the mapping is paused", func(s flush.Status) bool {
		return len(s.Pauses) == 1 && len(s.Held) == 1 && s.Dirty == 1 && s.Parked == 0
	})

	env.Exec("ALTER TABLE away RENAME TO player")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	env.WaitForStatus("the pause is over", func(s flush.Status) bool { return len(s.Pauses) == 0 && s.Dirty == 0 })
}

func TestRunReportsFailedClaimAndRetries(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.Do("SET", env.Keys().Epoch, "no number")

	a := env.StartWorker("a", env.Sink, nil)
	a.WaitForLog(env.Keys().Epoch)

	env.Do("DEL", env.Keys().Epoch)
	env.SetMarked("player:1", "points", "1")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	a.Stop()
}

func TestRunSurvivesRedisRestarts(t *testing.T) {
	testcost.Long(t, "the tests that wait for a timeout")
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	server.Kill()
	env.TTL = 3 * time.Second // the lease may expire at any time
	a := env.StartWorker("a", env.Sink, nil)
	a.WaitForLog("connection refused")

	server.Restart()
	redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
	env.SetMarked("player:1", "points", "1")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")

	env.SetMarked("player:2", "points", "2")
	server.Kill()
	server.Restart()
	retryUntilSuccess(t, func() error { return env.Producer.Set(t.Context(), "player:3", "points", "3") })
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1;2 - 2;3 - 3")

	server.Kill()
	redistest.WaitFor(t, "the lease is lost", func() bool { return !a.IsActive.Load() })
	server.Restart()
	retryUntilSuccess(t, func() error { return env.Producer.Set(t.Context(), "player:1", "points", "4") })
	env.WaitForRows(flushtest.SelectPlayers, "1 - 4;2 - 2;3 - 3")
}

func retryUntilSuccess(t *testing.T, f func() error) {
	t.Helper()
	redistest.WaitFor(t, "success", func() bool { return f() == nil })
}

// An operator breaks the lock of a worker that is between reading and writing. Another
// worker takes over and writes first.
func TestWorkerWithBrokenLockCannotOverwriteSuccessor(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.SetMarked("player:1", "points", "1")
	a, reading, resume := startBlockedWorker(env, "a")
	<-reading
	b := env.StartWorker("b", env.NewSink(env.Database.Open(t)), nil)

	lockName := flush.LockName(flushtest.JobName)
	state, err := b.Locks.Inspect(t.Context(), lockName)
	require.NoError(t, err)
	require.NoError(t, b.Locks.Break(t.Context(), lockName, state.Holder.Fence))
	env.SetMarked("player:1", "points", "2")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 2")

	resume()
	a.WaitForLog("term ended")
	env.AssertRows(flushtest.SelectPlayers, "1 - 2")
	assert.Equal(t, a.Terms.Load(), 1)
	assert.Equal(t, b.LastEpoch.Load(), 2)

	b.Stop()
	redistest.WaitFor(t, "a is active again", func() bool { return a.Terms.Load() == 2 })
}

func TestRunReturnsAuthenticationError(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--requirepass", "secret"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))

	err := env.NewEngine(env.Conn, nil).Run(t.Context(), env.NewLocks(lockkeeper.Config{}))

	var reply *lockkeeper.ReplyError
	require.True(t, errors.As(err, &reply), "want a ReplyError", err)
	if reply.Code != "NOAUTH" { // Redis 7 returns a different error if a request has many arguments
		assert.Contains(t, reply.Message, "unauthenticated")
	}
}

func TestWorkerIsElectedOnAFullRedis(t *testing.T) {
	t.Parallel()
	counters := flushtest.ViewKeys()
	counters.Follow = true
	rdb := flushtest.NewClient(t, redistest.Start(t).Addr())
	env := flushtest.NewEnv(t, rdb, flushtest.LogQueue(), counters).CreatePosts()
	env.Do("RPUSH", "log", "a")
	env.Do("INCR", "views:monday:1")
	env.Do("CONFIG", "SET", "maxmemory", "1")

	env.StartWorker("a", env.Sink, nil)

	env.WaitForRows(flushtest.SelectLines, "a")
	env.WaitForRows(flushtest.SelectViews, "101;200;300")
}

// A worker that lacks Redis permissions steps down, so that another one can take over.
func TestRefusedWorkerGivesUp(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		lease, err := env.NewLocks(lockkeeper.Config{}).Mutex("x").Try(t.Context())
		require.NoError(t, err)
		conn := flushtest.NewHookConn(env)
		conn.Before = func(s flushtest.Step, _ []string) error {
			if s == flushtest.StepPage {
				return lockkeeper.NewReplyError("NOPERM this user has no permissions to run the 'zrange' command")
			}
			return nil
		}

		err = env.NewEngine(conn, nil).Lead(t.Context(), lease)

		var reply *lockkeeper.ReplyError
		require.True(t, errors.As(err, &reply), "want a ReplyError", err)
		assert.Equal(t, reply.Code, "NOPERM", err)
	})
}
