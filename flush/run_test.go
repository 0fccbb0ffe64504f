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
func lockHolder(w *flushtest.Env, locks *lockkeeper.Client) string {
	w.T.Helper()
	s, err := locks.Inspect(w.T.Context(), flush.LockName(flushtest.JobName))
	require.NoError(w.T, err)
	return s.Holder.Label
}

func TestRunActiveAndStandby(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		a := w.StartWorker("a", w.Sink, nil)
		redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
		b := w.StartWorker("b", w.NewSink(w.Database.Open(t)), nil)
		for i := range 50 {
			w.SetMarked(fmt.Sprintf("player:%d", i), "points", "1")
		}
		w.WaitForRows(flushtest.SelectScoreSum, "50 50")
		if h := lockHolder(w, b.Locks); h != "a" || b.Terms.Load() != 0 {
			t.Errorf("%q holds the lock, b had %d terms", h, b.Terms.Load())
		}

		a.Stop()
		redistest.WaitFor(t, "b is active, long before a's lease would end", func() bool { return b.LastEpoch.Load() > 0 })
		assert.Equal(t, a.LastEpoch.Load(), 1)
		assert.Equal(t, b.LastEpoch.Load(), 2)
		for i := range 60 {
			w.SetMarked(fmt.Sprintf("player:%d", i), "points", "2")
		}
		w.WaitForRows(flushtest.SelectScoreSum, "60 120")
		b.Stop()
		w.AssertDirtyAndParked(0, 0) // acknowledged as well
		if h := lockHolder(w, b.Locks); h != "" {
			t.Errorf("%q still holds the lock", h)
		}
	})
}

// runHeldUp starts a worker that stops between reading and writing its first batch, until goOn is
// called.
func runHeldUp(w *flushtest.Env, name string) (wk *flushtest.Worker, reading <-chan struct{}, goOn func()) {
	w.T.Helper()
	read, free := make(chan struct{}), make(chan struct{})
	var once, freeing sync.Once
	wk = w.StartWorker(name, w.Sink, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) {
			once.Do(func() { close(read); <-free })
		}
	})
	goOn = func() { freeing.Do(func() { close(free) }) }
	w.T.Cleanup(goOn) // before the worker is stopped
	return wk, read, goOn
}

// TestRunFinishesTheBatch: a worker is stopped between reading and writing.
func TestRunFinishesTheBatch(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	w.SetMarked("player:1", "points", "1")
	a, reading, goOn := runHeldUp(w, "a")
	<-reading
	a.Cancel()
	<-storetest.After(50)
	goOn()
	a.Stop()
	w.AssertRows(flushtest.SelectPlayers, "1 - 1")
	w.AssertDirtyAndParked(0, 0)
	if h := lockHolder(w, a.Locks); h != "" {
		t.Errorf("%q still holds the lock", h)
	}
}

// TestRequestRightAfterAPass: a request that comes before an idle worker's first look for requests does not wait for
// the interval.
func TestRequestRightAfterAPass(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	conn, looking, goOn := flushtest.NewHookConn(w), make(chan struct{}), make(chan struct{})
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
	e := w.NewEngine(conn, func(cfg *flush.Config) { cfg.Interval = time.Hour })
	locks := w.NewLocks(lockkeeper.Config{})
	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context(), locks) }) // it ends with the test
	t.Cleanup(running.Wait)

	<-looking
	w.SetMarked("player:1", "points", "1")
	w.RequireNoError(w.NewEngine(w.Conn, nil).Now(t.Context()))
	close(goOn)
	w.WaitForRows(flushtest.SelectPlayers, "1 - 1")
}

func TestRunDatabaseNotReady(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.SetMarked("player:1", "points", "1")
		storetest.Exec(t, w.DB, "ALTER TABLE lockkeeper_fence RENAME TO away")
		blind := w.StartWorker("blind", w.Sink, nil)
		blind.WaitForLog("not ready to become active")
		if h := lockHolder(w, blind.Locks); h != "" || blind.Terms.Load() != 0 {
			t.Errorf("%q holds the lock without a database", h)
		}
		storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO lockkeeper_fence")
		redistest.WaitFor(t, "it stands for election", func() bool { return blind.Terms.Load() > 0 })
		w.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	})
}

// TestRunDatabaseBreaks: a schema that changes during a term loses no change. An operator only has to
// repair the table. TestSchemaPause has the errors of all databases.
func TestRunDatabaseBreaks(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), titles())
	a := w.StartWorker("a", w.Sink, nil)
	redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
	storetest.Exec(t, w.DB, "ALTER TABLE player RENAME TO away")
	w.SetMarked("player:1", "points", "1")
	w.DoMarked("title:1", "SET", "goes on")
	w.WaitForRows("SELECT text FROM title", "goes on")
	w.WaitForStatus("the mapping is paused", func(s flush.Status) bool {
		return len(s.Pauses) == 1 && len(s.Held) == 1 && s.Dirty == 1 && s.Parked == 0
	})
	storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO player")
	w.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	w.WaitForStatus("the pause is over", func(s flush.Status) bool { return len(s.Pauses) == 0 && s.Dirty == 0 })
}

// TestRunClaimFails: a worker that can't claim the job reports it, and lets the others try.
func TestRunClaimFails(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	w.Do("SET", w.Keys().Epoch, "no number")
	a := w.StartWorker("a", w.Sink, nil)
	a.WaitForLog(w.Keys().Epoch)
	w.Do("DEL", w.Keys().Epoch)
	w.SetMarked("player:1", "points", "1")
	w.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	a.Stop()
}

func TestRunRedisComesAndGoes(t *testing.T) {
	testcost.Long(t, "the tests that wait for a timeout")
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	server.Kill()
	w.TTL = 3 * time.Second // it may run out at any time
	a := w.StartWorker("a", w.Sink, nil)
	a.WaitForLog("connection refused")
	server.Restart()
	redistest.WaitFor(t, "a is active", func() bool { return a.LastEpoch.Load() > 0 })
	w.SetMarked("player:1", "points", "1")
	w.WaitForRows(flushtest.SelectPlayers, "1 - 1")
	w.SetMarked("player:2", "points", "2")
	server.Kill()
	server.Restart()
	until(t, func() error { return w.Producer.Set(t.Context(), "player:3", "points", "3") })
	w.WaitForRows(flushtest.SelectPlayers, "1 - 1;2 - 2;3 - 3")

	server.Kill()
	redistest.WaitFor(t, "the lease is lost", func() bool { return !a.IsActive.Load() })
	server.Restart()
	until(t, func() error { return w.Producer.Set(t.Context(), "player:1", "points", "4") })
	w.WaitForRows(flushtest.SelectPlayers, "1 - 4;2 - 2;3 - 3")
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
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	w.SetMarked("player:1", "points", "1")
	a, reading, goOn := runHeldUp(w, "a")
	<-reading
	b := w.StartWorker("b", w.NewSink(w.Database.Open(t)), nil)
	s, err := b.Locks.Inspect(t.Context(), flush.LockName(flushtest.JobName))
	err = errors.Join(err, b.Locks.Break(t.Context(), flush.LockName(flushtest.JobName), s.Holder.Fence))
	require.NoError(t, err)
	w.SetMarked("player:1", "points", "2")
	w.WaitForRows(flushtest.SelectPlayers, "1 - 2")
	goOn()
	a.WaitForLog("term ended")
	w.AssertRows(flushtest.SelectPlayers, "1 - 2")
	if a.Terms.Load() != 1 || b.LastEpoch.Load() != 2 {
		t.Errorf("a had %d terms, b's epoch is %d", a.Terms.Load(), b.LastEpoch.Load())
	}
	b.Stop()
	redistest.WaitFor(t, "a is active again", func() bool { return a.Terms.Load() == 2 })
}

func TestRunRefused(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--requirepass", "secret"))
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	err := w.NewEngine(w.Conn, nil).Run(t.Context(), w.NewLocks(lockkeeper.Config{}))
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
	w := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), flushtest.LogQueue(), counters).CreatePosts()
	w.Do("RPUSH", "log", "a")
	w.Do("INCR", "views:monday:1")
	w.Do("CONFIG", "SET", "maxmemory", "1")
	w.StartWorker("a", w.Sink, nil)
	w.WaitForRows(flushtest.SelectLines, "a")
	w.WaitForRows(flushtest.SelectViews, "101;200;300")
}

// A worker that Redis refuses gives up the job, so that another one can take it.
func TestRefusedWorkerGivesUp(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		lease, err := w.NewLocks(lockkeeper.Config{}).Mutex("x").Try(t.Context())
		require.NoError(t, err)
		conn := flushtest.NewHookConn(w)
		conn.Before = func(s flushtest.Step, _ []string) error {
			if s == flushtest.StepPage {
				return lockkeeper.NewReplyError("NOPERM this user has no permissions to run the 'zrange' command")
			}
			return nil
		}
		err = w.NewEngine(conn, nil).Lead(t.Context(), lease)
		var reply *lockkeeper.ReplyError
		require.True(t, errors.As(err, &reply), err)
		assert.Equal(t, reply.Code, "NOPERM", err)
	})
}
