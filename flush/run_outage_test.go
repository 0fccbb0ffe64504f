package flush

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// failWith returns a hook that fails every request.
func failWith(err error) lockkeepertest.Hook {
	return func(context.Context, lockkeepertest.Call, func() (any, error)) (any, error) { return nil, err }
}

// A stubSink is a database that accepts every batch or, if unresponsive, blocks until the write is canceled.
type stubSink struct {
	unresponsive bool
	claimTakes   time.Duration
	scan         time.Duration // of its mapping
	down         atomic.Bool
	epochs       *atomic.Int64
	calls        atomic.Int64 // to Write
	wrote        atomic.Int64
}

func (s *stubSink) Check(context.Context) error {
	if s.down.Load() {
		return io.ErrUnexpectedEOF
	}
	return nil
}
func (s *stubSink) Class(error) Class { return Transient }
func (s *stubSink) Claim(ctx context.Context, _ string, _ sqlfence.Holder) (Term, error) {
	if err := sleep(ctx, s.claimTakes); err != nil {
		return nil, err
	}
	return &stubTerm{stubSink: s, epoch: s.epochs.Add(1), claimErr: ctx.Err}, nil
}

type stubTerm struct {
	*stubSink
	epoch    int64
	claimErr func() error // a custom sink may tie its connection to the context of Claim
}

func (t *stubTerm) Epoch() int64                            { return t.epoch }
func (t *stubTerm) RaiseEpoch(context.Context, int64) error { return nil }
func (t *stubTerm) Write(ctx context.Context, _ int64, rows []Row) error {
	t.calls.Add(1)
	if err := t.claimErr(); err != nil {
		return err
	}
	if t.unresponsive {
		<-ctx.Done()
		return ctx.Err()
	}
	t.wrote.Add(int64(len(rows)))
	return nil
}

// newRedisWithDirtyKey returns a server with one pending change for the job of startStubWorker.
func newRedisWithDirtyKey(t *testing.T) *lockkeepertest.Memory {
	t.Helper()
	conn := lockkeepertest.NewMemory()
	players, err := NewProducer(conn, "", "job")
	require.NoError(t, err)
	require.NoError(t, players.Set(t.Context(), "player:1", "name", "Ann"))
	return conn
}

// startStubWorker runs a worker until stop is called. Its lock is on a separate server, so faults of conn spare it.
func startStubWorker(t *testing.T, conn, lockConn lockkeeper.Conn, sink *stubSink, log *slog.Logger) (stop func()) {
	t.Helper()
	locks, err := lockkeeper.New(lockConn, lockkeeper.Config{})
	require.NoError(t, err)
	engine, err := New(conn, sink, Config{Job: "job", Logger: log, Mappings: []Mapping{{
		Keys: "player:{id}", Table: "player", Scan: sink.scan,
		Key: []Column{{Name: "id", Type: Int64}}, Columns: []Column{{Name: "name", Type: Text}},
	}}})
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		assert.ErrorIs(t, engine.Run(ctx, locks), context.Canceled)
	}()
	return func() {
		cancel()
		<-done
		assert.NoError(t, locks.Close(context.Background()))
	}
}

func TestWorkerWithUnresponsiveDatabaseStepsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, lockConn := newRedisWithDirtyKey(t), lockkeepertest.NewMemory()
		epochs := new(atomic.Int64)
		unresponsive, healthy := &stubSink{unresponsive: true, epochs: epochs}, &stubSink{epochs: epochs}

		stopUnresponsive := startStubWorker(t, conn, lockConn, unresponsive, nil)
		time.Sleep(time.Second) // in the bubble's time
		stopHealthy := startStubWorker(t, conn, lockConn, healthy, nil)
		time.Sleep(job.WriteTimeout + 5*time.Second)

		assert.Equal(t, unresponsive.calls.Load(), 1)
		assert.Equal(t, healthy.wrote.Load(), 1, "the standby must take over")
		stopUnresponsive()
		stopHealthy()
	})
}

func TestElectedWorkerReleasesLockIfClaimGetsNoResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, lockConn := newRedisWithDirtyKey(t), lockkeepertest.NewMemory()
		healthy := &stubSink{epochs: new(atomic.Int64)}

		defer startStubWorker(t, conn, lockConn, &stubSink{claimTakes: time.Hour}, nil)()
		time.Sleep(time.Second)
		defer startStubWorker(t, conn, lockConn, healthy, nil)()
		time.Sleep(job.WriteTimeout + 5*time.Second)

		assert.Equal(t, healthy.wrote.Load(), 1, "the standby must take over")
	})
}

func TestClaimTimeoutSparesWorkingSinks(t *testing.T) {
	t.Parallel()
	for name, claimTakes := range map[string]time.Duration{
		"term keeps the context": 0,
		"every claim is slow":    job.WriteTimeout + 10*time.Second,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sink := &stubSink{claimTakes: claimTakes, epochs: new(atomic.Int64)}

				defer startStubWorker(t, newRedisWithDirtyKey(t), lockkeepertest.NewMemory(), sink, nil)()
				time.Sleep(3 * job.WriteTimeout)

				assert.Equal(t, sink.wrote.Load(), 1)
				assert.Equal(t, sink.epochs.Load(), 1, "the term must outlast the timeout")
			})
		})
	}
}

func TestUnresponsiveDatabaseDoesNotBlockShutdown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, lockConn := newRedisWithDirtyKey(t), lockkeepertest.NewMemory()
		unresponsive := &stubSink{unresponsive: true, epochs: new(atomic.Int64)}
		stop := startStubWorker(t, conn, lockConn, unresponsive, nil)
		time.Sleep(time.Second)

		began := time.Now()
		stop()
		took := time.Since(began)

		assert.Equal(t, unresponsive.calls.Load(), 1)
		assert.GreaterOrEqual(t, took, finishTimeout)
		assert.LessOrEqual(t, took, finishTimeout+time.Second)
	})
}

// This applies even if there is nothing to flush.
func TestOutageCausesAndRecoveryAreLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := lockkeepertest.NewMemory()
		log := new(bytes.Buffer)
		sink := &stubSink{epochs: new(atomic.Int64)}
		sink.down.Store(true)
		stop := startStubWorker(t, conn, lockkeepertest.NewMemory(), sink, slog.New(slog.NewTextHandler(log, nil)))
		time.Sleep(time.Minute)
		sink.down.Store(false)
		time.Sleep(time.Minute)

		conn.SetHook(failWith(io.EOF))
		time.Sleep(10 * time.Second)
		conn.SetHook(failWith(context.DeadlineExceeded))
		time.Sleep(30 * time.Second) // the maximum backoff between passes
		conn.SetHook(nil)
		time.Sleep(2 * job.ControlInterval) // recovery must not wait for the backoff
		stop()

		for text, want := range map[string]int{
			"not ready to become active; trying again": 1,
			"\"ready to become active":                 1,
			"pass failed; trying again":                2,
			"passes succeed again":                     1,
		} {
			assert.Equal(t, strings.Count(log.String(), text), want, text, log)
		}
	})
}

func TestScanErrorIsClearedAfterOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := lockkeepertest.NewMemory()
		sink := &stubSink{epochs: new(atomic.Int64), scan: time.Minute}
		defer startStubWorker(t, conn, lockkeepertest.NewMemory(), sink, nil)()
		time.Sleep(time.Second)

		conn.SetHook(func(ctx context.Context, _ lockkeepertest.Call, _ func() (any, error)) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		time.Sleep(5 * time.Minute)
		conn.SetHook(nil)
		time.Sleep(15 * time.Second) // the in-flight requests time out

		observer, _ := NewObserver(conn, "", "job")
		status, err := observer.Status(t.Context())
		require.NoError(t, err)
		require.Len(t, status.Members, 1)
		require.Len(t, status.Members[0].Scans, 1)
		assert.Equal(t, status.Members[0].Scans[0].Trouble, "")
	})
}

func TestScanErrorIsClearedDuringNextScan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := lockkeepertest.NewMemory()
		var walks atomic.Int64
		conn.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			switch {
			case call.Script != "walk":
			case walks.Add(1) == 1:
				return nil, errors.New("the connection is broken")
			default:
				time.Sleep(3 * time.Second)
			}
			return run()
		})
		sink := &stubSink{epochs: new(atomic.Int64), scan: time.Minute}
		defer startStubWorker(t, conn, lockkeepertest.NewMemory(), sink, nil)()
		observer, _ := NewObserver(conn, "", "job")
		reportedScans := func() int {
			status, err := observer.Status(t.Context())
			require.NoError(t, err)
			return len(status.Members[0].Scans)
		}

		time.Sleep(time.Second / 2)
		assert.Equal(t, reportedScans(), 1, "after the failed scan")

		time.Sleep(2 * time.Second)
		assert.Equal(t, reportedScans(), 0, "during the next scan")
	})
}

// A worker's passes and scans share one read of the control hash per second. A requested scan still starts within
// that second.
func TestIdleWorkerPollsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := lockkeepertest.NewMemory()
		controlKey := KeysOf("", "job").Control
		var reads, scans atomic.Int64
		conn.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			reply, err := run()
			if err == nil && slices.Contains(call.Keys, controlKey) {
				reads.Add(1)
			}
			if call.Script == "walk" {
				scans.Add(1)
			}
			return reply, err
		})
		sink := &stubSink{epochs: new(atomic.Int64), scan: time.Hour}
		defer startStubWorker(t, conn, lockkeepertest.NewMemory(), sink, nil)()
		time.Sleep(10*time.Second + time.Second/2)

		reads.Store(0)
		time.Sleep(time.Minute)
		const polls, periodicChecks, slack = 60, 60 / 5, 3
		assert.LessOrEqual(t, reads.Load(), polls+periodicChecks+slack)

		scans.Store(0)
		_, err := conn.Eval(t.Context(), "return redis.call('HSET', KEYS[1], 'scan', '1')", []string{controlKey}, nil)
		require.NoError(t, err)
		time.Sleep(job.ControlInterval)
		assert.NotEqual(t, scans.Load(), 0, "no scan has begun within a second of the request")
	})
}
