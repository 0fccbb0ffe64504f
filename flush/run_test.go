package flush_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// A worker is one process of a job, simulated in this process: a lock client and a running
// engine.
type worker struct {
	t        *testing.T
	name     string
	locks    *lockkeeper.Client
	began    atomic.Int64 // the epoch of its last term
	terms    atomic.Int64
	isActive atomic.Bool
	said     sayings
	cancel   context.CancelFunc
	ended    chan error
}

// newLocks returns a lock client whose leases outlast the test, unless the world has a TTL.
func (w *world) newLocks(cfg lockkeeper.Config) *lockkeeper.Client {
	w.t.Helper()
	cfg.TTL = cmp.Or(w.ttl, time.Hour)
	locks, err := lockkeeper.New(w.conn, cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		if err := locks.Close(context.Background()); err != nil {
			w.t.Error(err)
		}
	})
	return locks
}

func (wk *worker) awaitLog(text string) {
	wk.t.Helper()
	redistest.Until(wk.t, wk.name+" logs "+text, func() bool { return wk.said.contains(text) })
}

// runWorker starts a worker on a sink.
func (w *world) runWorker(name string, sink flush.Sink, change func(*flush.Config)) *worker {
	w.t.Helper()
	wk := &worker{t: w.t, name: name, ended: make(chan error, 1)}
	log := slog.New(slog.NewTextHandler(io.MultiWriter(w.t.Output(), &wk.said), nil)).With("worker", name)
	wk.locks = w.newLocks(lockkeeper.Config{Label: name, Logger: log})
	cfg := w.cfg
	cfg.Interval = 20 * time.Millisecond
	cfg.Logger = log
	cfg.Trace.Began = func(epoch int64) {
		wk.isActive.Store(true)
		wk.began.Store(epoch)
		wk.terms.Add(1)
	}
	cfg.Trace.Ended = func(error) { wk.isActive.Store(false) }
	if change != nil {
		change(&cfg)
	}
	engine, err := flush.New(w.conn, sink, cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	var ctx context.Context
	ctx, wk.cancel = context.WithCancel(context.Background())
	go func() { wk.ended <- engine.Run(ctx, wk.locks) }()
	w.t.Cleanup(wk.stop)
	return wk
}

// stop ends the worker as a signal does. The second call does nothing.
func (wk *worker) stop() {
	wk.t.Helper()
	wk.cancel()
	select {
	case err, open := <-wk.ended:
		if open && !errors.Is(err, context.Canceled) {
			wk.t.Errorf("%s ended with %v", wk.name, err)
		}
	case <-time.After(watchdog):
		wk.t.Fatalf("%s does not end", wk.name)
	}
	select {
	case wk.ended <- context.Canceled: // for the next stop
	default:
	}
}

// runHeldUp starts a worker that stops between reading and writing its first batch, until goOn is
// called.
func (w *world) runHeldUp(name string) (wk *worker, reading <-chan struct{}, goOn func()) {
	w.t.Helper()
	read, free := make(chan struct{}), make(chan struct{})
	var once, freeing sync.Once
	wk = w.runWorker(name, w.sink, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) {
			once.Do(func() { close(read); <-free })
		}
	})
	goOn = func() { freeing.Do(func() { close(free) }) }
	w.t.Cleanup(goOn) // before the worker is stopped
	return wk, read, goOn
}

// holder returns the owner of the job's lock, or "".
func (w *world) holder(locks *lockkeeper.Client) string {
	w.t.Helper()
	s, err := locks.Inspect(w.t.Context(), flush.LockName(job))
	if err != nil {
		w.t.Fatal(err)
	}
	return s.Holder.Label
}

func (w *world) eventually(query, want string) {
	w.t.Helper()
	w.await(query+" = "+want, func() bool { return dump(w.t, w.db, query) == want })
}

const sumOfScores = "SELECT count(*), coalesce(sum(score), 0) FROM player"

func TestRunActiveAndStandby(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		a := w.runWorker("a", w.sink, nil)
		redistest.Until(t, "a is active", func() bool { return a.began.Load() > 0 })
		b := w.runWorker("b", w.newSink(w.place.Open(t)), nil)
		for i := range 50 {
			w.set(fmt.Sprintf("player:%d", i), "points", "1")
		}
		w.eventually(sumOfScores, "50 50")
		if h := w.holder(b.locks); h != "a" || b.terms.Load() != 0 {
			t.Errorf("%q holds the lock, b had %d terms", h, b.terms.Load())
		}

		a.stop()
		redistest.Until(t, "b is active, long before a's lease would end", func() bool { return b.began.Load() > 0 })
		if a.began.Load() != 1 || b.began.Load() != 2 {
			t.Errorf("epochs %d and %d", a.began.Load(), b.began.Load())
		}
		for i := range 60 {
			w.set(fmt.Sprintf("player:%d", i), "points", "2")
		}
		w.eventually(sumOfScores, "60 120")
		b.stop()
		w.status(0, 0) // acknowledged as well
		if h := w.holder(b.locks); h != "" {
			t.Errorf("%q still holds the lock", h)
		}
	})
}

// TestRunFinishesTheBatch: a worker is stopped between reading and writing.
func TestRunFinishesTheBatch(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	w.set("player:1", "points", "1")
	a, reading, goOn := w.runHeldUp("a")
	<-reading
	a.cancel()
	<-storetest.After(50)
	goOn()
	a.stop()
	w.rows(allPlayers, "1 - 1")
	w.status(0, 0)
	if h := w.holder(a.locks); h != "" {
		t.Errorf("%q still holds the lock", h)
	}
}

// TestRequestRightAfterAPass: a request that comes before an idle worker's first look for requests does not wait for
// the interval.
func TestRequestRightAfterAPass(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	conn, looking, goOn := w.tap(), make(chan struct{}), make(chan struct{})
	holdUp := sync.OnceFunc(func() {
		close(looking)
		select {
		case <-goOn:
		case <-t.Context().Done():
		}
	})
	conn.before = func(s step, _ []string) error {
		if s == poll {
			holdUp()
		}
		return nil
	}
	e := w.engine(conn, func(cfg *flush.Config) { cfg.Interval = time.Hour })
	locks := w.newLocks(lockkeeper.Config{})
	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context(), locks) }) // it ends with the test
	t.Cleanup(running.Wait)

	<-looking
	w.set("player:1", "points", "1")
	w.succeeds(w.engine(w.conn, nil).Now(t.Context()))
	close(goOn)
	w.eventually(allPlayers, "1 - 1")
}

func TestRunDatabaseNotReady(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.set("player:1", "points", "1")
		storetest.Exec(t, w.db, "ALTER TABLE lockkeeper_fence RENAME TO away")
		blind := w.runWorker("blind", w.sink, nil)
		blind.awaitLog("not ready to become active")
		if h := w.holder(blind.locks); h != "" || blind.terms.Load() != 0 {
			t.Errorf("%q holds the lock without a database", h)
		}
		storetest.Exec(t, w.db, "ALTER TABLE away RENAME TO lockkeeper_fence")
		redistest.Until(t, "it stands for election", func() bool { return blind.terms.Load() > 0 })
		w.eventually(allPlayers, "1 - 1")
	})
}

// TestRunDatabaseBreaks: a schema that changes during a term loses no change. An operator only has to
// repair the table. TestSchemaPause has the errors of all databases.
func TestRunDatabaseBreaks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), players(), titles())
	a := w.runWorker("a", w.sink, nil)
	redistest.Until(t, "a is active", func() bool { return a.began.Load() > 0 })
	storetest.Exec(t, w.db, "ALTER TABLE player RENAME TO away")
	w.set("player:1", "points", "1")
	w.change("title:1", "SET", "goes on")
	w.eventually("SELECT text FROM title", "goes on")
	w.awaitStatus("the mapping is paused", func(s flush.Status) bool {
		return len(s.Pauses) == 1 && len(s.Held) == 1 && s.Dirty == 1 && s.Parked == 0
	})
	storetest.Exec(t, w.db, "ALTER TABLE away RENAME TO player")
	w.eventually(allPlayers, "1 - 1")
	w.awaitStatus("the pause is over", func(s flush.Status) bool { return len(s.Pauses) == 0 && s.Dirty == 0 })
}

// TestRunClaimFails: a worker that can't claim the job reports it, and lets the others try.
func TestRunClaimFails(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	w.do("SET", w.keys().Epoch, "no number")
	a := w.runWorker("a", w.sink, nil)
	a.awaitLog(w.keys().Epoch)
	w.do("DEL", w.keys().Epoch)
	w.set("player:1", "points", "1")
	w.eventually(allPlayers, "1 - 1")
	a.stop()
}

func TestRunRedisComesAndGoes(t *testing.T) {
	testcost.Long(t, "the tests that wait for a timeout")
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	w := newWorld(t, client(t, server.Addr()))
	server.Kill()
	w.ttl = 3 * time.Second // it may run out at any time
	a := w.runWorker("a", w.sink, nil)
	a.awaitLog("connection refused")
	server.Restart()
	redistest.Until(t, "a is active", func() bool { return a.began.Load() > 0 })
	w.set("player:1", "points", "1")
	w.eventually(allPlayers, "1 - 1")
	w.set("player:2", "points", "2")
	server.Kill()
	server.Restart()
	until(t, func() error { return w.Set(t.Context(), "player:3", "points", "3") })
	w.eventually(allPlayers, "1 - 1;2 - 2;3 - 3")

	server.Kill()
	redistest.Until(t, "the lease is lost", func() bool { return !a.isActive.Load() })
	server.Restart()
	until(t, func() error { return w.Set(t.Context(), "player:1", "points", "4") })
	w.eventually(allPlayers, "1 - 4;2 - 2;3 - 3")
}

// until calls f again until it succeeds.
func until(t *testing.T, f func() error) {
	t.Helper()
	redistest.Until(t, "success", func() bool { return f() == nil })
}

// TestRunBroken: an operator breaks the lock of a worker that is between reading and writing. Another
// worker takes over and writes first.
func TestRunBroken(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	w.set("player:1", "points", "1")
	a, reading, goOn := w.runHeldUp("a")
	<-reading
	b := w.runWorker("b", w.newSink(w.place.Open(t)), nil)
	s, err := b.locks.Inspect(t.Context(), flush.LockName(job))
	if err := errors.Join(err, b.locks.Break(t.Context(), flush.LockName(job), s.Holder.Fence)); err != nil {
		t.Fatal(err)
	}
	w.set("player:1", "points", "2")
	w.eventually(allPlayers, "1 - 2")
	goOn()
	a.awaitLog("term ended")
	w.rows(allPlayers, "1 - 2")
	if a.terms.Load() != 1 || b.began.Load() != 2 {
		t.Errorf("a had %d terms, b's epoch is %d", a.terms.Load(), b.began.Load())
	}
	b.stop()
	redistest.Until(t, "a is active again", func() bool { return a.terms.Load() == 2 })
}

func TestRunRefused(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--requirepass", "secret"))
	w := newWorld(t, client(t, server.Addr()))
	err := w.engine(w.conn, nil).Run(t.Context(), w.newLocks(lockkeeper.Config{}))
	var reply *lockkeeper.ReplyError
	// Redis 7 returns another error than NOAUTH if a request has many arguments.
	if !errors.As(err, &reply) || reply.Code != "NOAUTH" && !strings.Contains(reply.Message, "unauthenticated") {
		t.Errorf("%v; want the server's refusal", err)
	}
}

// sayings collects a log.
type sayings struct {
	mu   sync.Mutex
	text []byte
}

func (s *sayings) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text = append(s.text, p...)
	return len(p), nil
}

func (s *sayings) contains(want string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Contains(s.text, []byte(want))
}

func TestWorkerIsElectedOnAFullRedis(t *testing.T) {
	t.Parallel()
	counters := viewKeys()
	counters.Follow = true
	w := newWorld(t, client(t, redistest.Start(t).Addr()), logQueue(), counters).createPosts()
	w.do("RPUSH", "log", "a")
	w.do("INCR", "views:monday:1")
	w.do("CONFIG", "SET", "maxmemory", "1")
	w.runWorker("a", w.sink, nil)
	w.awaitRows(allLines, "a")
	w.awaitRows(allViews, "101;200;300")
}
