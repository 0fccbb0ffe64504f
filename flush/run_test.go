package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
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

func TestRunActiveAndStandby(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		a := env.StartWorker("a", env.Sink, nil)
		redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
		b := env.StartWorker("b", env.NewSink(env.Database.Open(t)), nil)
		for i := range 50 {
			env.SetMarked(fmt.Sprintf("player:%d", i), "points", "1")
		}
		env.WaitForRows(flushtest.SelectScoreSum, "50 50")
		if h := lockHolder(env, b.Locks); h != "a" || b.Terms.Load() != 0 {
			t.Errorf("%q holds the lock, b had %d terms", h, b.Terms.Load())
		}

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
		if h := lockHolder(env, b.Locks); h != "" {
			t.Errorf("%q still holds the lock", h)
		}
	})
}

// runHeldUp starts a worker that stops between reading and writing its first batch, until goOn is
// called.
func runHeldUp(env *flushtest.Env, name string) (wk *flushtest.Worker, reading <-chan struct{}, goOn func()) {
	env.T.Helper()
	read, free := make(chan struct{}), make(chan struct{})
	var once, freeing sync.Once
	wk = env.StartWorker(name, env.Sink, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) {
			once.Do(func() { close(read); <-free })
		}
	})
	goOn = func() { freeing.Do(func() { close(free) }) }
	env.T.Cleanup(goOn) // before the worker is stopped
	return wk, read, goOn
}

// TestRunFinishesTheBatch: a worker is stopped between reading and writing.
func TestRunFinishesTheBatch(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.SetMarked("player:1", "points", "1")
	a, reading, goOn := runHeldUp(env, "a")
	<-reading
	a.Cancel()
	<-storetest.After(50)
	goOn()
	a.Stop()
	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
	env.AssertDirtyAndParked(0, 0)
	if h := lockHolder(env, a.Locks); h != "" {
		t.Errorf("%q still holds the lock", h)
	}
}

// TestRequestRightAfterAPass: a request that comes before an idle worker's first look for requests does not wait for
// the interval.
func TestRequestRightAfterAPass(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	conn, looking, goOn := flushtest.NewHookConn(env), make(chan struct{}), make(chan struct{})
	holdUp := sync.OnceFunc(func() {
		close(looking)
		select {
		case <-goOn:
		case <-t.Context().Done():
		}
	})
	conn.Before = func(s flushtest.Step, _ []string) error {
		if s == flushtest.StepPoll {
			holdUp()
		}
		return nil
	}
	e := env.NewEngine(conn, func(cfg *flush.Config) { cfg.Interval = time.Hour })
	locks := env.NewLocks(lockkeeper.Config{})
	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context(), locks) }) // it ends with the test
	t.Cleanup(running.Wait)

	<-looking
	env.SetMarked("player:1", "points", "1")
	env.RequireNoError(env.NewEngine(env.Conn, nil).Now(t.Context()))
	close(goOn)
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
}

func TestRunDatabaseNotReady(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "points", "1")
		storetest.Exec(t, env.DB, "ALTER TABLE lockkeeper_fence RENAME TO away")
		blind := env.StartWorker("blind", env.Sink, nil)
		blind.WaitForLog("not ready to become active")
		if h := lockHolder(env, blind.Locks); h != "" || blind.Terms.Load() != 0 {
			t.Errorf("%q holds the lock without a database", h)
		}
		storetest.Exec(t, env.DB, "ALTER TABLE away RENAME TO lockkeeper_fence")
		redistest.WaitFor(t, "it stands for election", func() bool { return blind.Terms.Load() > 0 })
		env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	})
}

// TestRunDatabaseBreaks: a schema that changes during a term loses no change. An operator only has to
// repair the table. TestSchemaPause has the errors of all databases.
func TestRunDatabaseBreaks(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), titles())
	a := env.StartWorker("a", env.Sink, nil)
	redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
	storetest.Exec(t, env.DB, "ALTER TABLE player RENAME TO away")
	env.SetMarked("player:1", "points", "1")
	env.DoMarked("title:1", "SET", "goes on")
	env.WaitForRows("SELECT text FROM title", "goes on")
	env.WaitForStatus("the mapping is paused", func(s flush.Status) bool {
		return len(s.Pauses) == 1 && len(s.Held) == 1 && s.Dirty == 1 && s.Parked == 0
	})
	storetest.Exec(t, env.DB, "ALTER TABLE away RENAME TO player")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	env.WaitForStatus("the pause is over", func(s flush.Status) bool { return len(s.Pauses) == 0 && s.Dirty == 0 })
}

// TestRunClaimFails: a worker that can't claim the job reports it, and lets the others try.
func TestRunClaimFails(t *testing.T) {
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

func TestRunRedisComesAndGoes(t *testing.T) {
	testcost.Long(t, "the tests that wait for a timeout")
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	server.Kill()
	env.TTL = 3 * time.Second // it may run out at any time
	a := env.StartWorker("a", env.Sink, nil)
	a.WaitForLog("connection refused")
	server.Restart()
	redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
	env.SetMarked("player:1", "points", "1")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	env.SetMarked("player:2", "points", "2")
	server.Kill()
	server.Restart()
	until(t, func() error { return env.Producer.Set(t.Context(), "player:3", "points", "3") })
	env.WaitForRows(flushtest.SelectPlayers, "1 - 1;2 - 2;3 - 3")

	server.Kill()
	redistest.WaitFor(t, "the lease is lost", func() bool { return !a.IsActive.Load() })
	server.Restart()
	until(t, func() error { return env.Producer.Set(t.Context(), "player:1", "points", "4") })
	env.WaitForRows(flushtest.SelectPlayers, "1 - 4;2 - 2;3 - 3")
}

// until calls f again until it succeeds.
func until(t *testing.T, f func() error) {
	t.Helper()
	redistest.WaitFor(t, "success", func() bool { return f() == nil })
}

// TestRunBroken: an operator breaks the lock of a worker that is between reading and writing. Another
// worker takes over and writes first.
func TestRunBroken(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.SetMarked("player:1", "points", "1")
	a, reading, goOn := runHeldUp(env, "a")
	<-reading
	b := env.StartWorker("b", env.NewSink(env.Database.Open(t)), nil)
	s, err := b.Locks.Inspect(t.Context(), flush.LockName(flushtest.JobName))
	err = errors.Join(err, b.Locks.Break(t.Context(), flush.LockName(flushtest.JobName), s.Holder.Fence))
	require.NoError(t, err)
	env.SetMarked("player:1", "points", "2")
	env.WaitForRows(flushtest.SelectPlayers, "1 - 2")
	goOn()
	a.WaitForLog("term ended")
	env.AssertRows(flushtest.SelectPlayers, "1 - 2")
	if a.Terms.Load() != 1 || b.LastEpoch.Load() != 2 {
		t.Errorf("a had %d terms, b's epoch is %d", a.Terms.Load(), b.LastEpoch.Load())
	}
	b.Stop()
	redistest.WaitFor(t, "a is active again", func() bool { return a.Terms.Load() == 2 })
}

func TestRunRefused(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--requirepass", "secret"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	err := env.NewEngine(env.Conn, nil).Run(t.Context(), env.NewLocks(lockkeeper.Config{}))
	var reply *lockkeeper.ReplyError
	// Redis 7 returns another error than NOAUTH if a request has many arguments.
	if !errors.As(err, &reply) || reply.Code != "NOAUTH" && !strings.Contains(reply.Message, "unauthenticated") {
		t.Errorf("%v; want the server's refusal", err)
	}
}

func TestWorkerIsElectedOnAFullRedis(t *testing.T) {
	t.Parallel()
	counters := flushtest.ViewKeys()
	counters.Follow = true
	env := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), flushtest.LogQueue(), counters).CreatePosts()
	env.Do("RPUSH", "log", "a")
	env.Do("INCR", "views:monday:1")
	env.Do("CONFIG", "SET", "maxmemory", "1")
	env.StartWorker("a", env.Sink, nil)
	env.WaitForRows(flushtest.SelectLines, "a")
	env.WaitForRows(flushtest.SelectViews, "101;200;300")
}

// A worker that Redis refuses gives up the job, so that another one can take it.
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
		require.True(t, errors.As(err, &reply), err)
		assert.Equal(t, reply.Code, "NOPERM", err)
	})
}
