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

// failWith returns a hook that answers all requests with an error.
func failWith(err error) lockkeepertest.Hook {
	return func(context.Context, lockkeepertest.Call, func() (any, error)) (any, error) { return nil, err }
}

// A lonelySink is a database that accepts batches, or does not answer until the call is given up.
type lonelySink struct {
	silent bool
	scan   time.Duration // of its mapping
	down   atomic.Bool
	epochs *atomic.Int64
	calls  atomic.Int64 // to Write
	wrote  atomic.Int64
}

func (s *lonelySink) Check(context.Context) error {
	if s.down.Load() {
		return io.ErrUnexpectedEOF
	}
	return nil
}
func (s *lonelySink) Class(error) Class { return Transient }
func (s *lonelySink) Claim(context.Context, string, sqlfence.Holder) (Term, error) {
	return &lonelyTerm{s, s.epochs.Add(1)}, nil
}

type lonelyTerm struct {
	*lonelySink
	epoch int64
}

func (t *lonelyTerm) Epoch() int64                            { return t.epoch }
func (t *lonelyTerm) RaiseEpoch(context.Context, int64) error { return nil }
func (t *lonelyTerm) Write(ctx context.Context, _ int64, rows []Row) error {
	t.calls.Add(1)
	if t.silent {
		<-ctx.Done()
		return ctx.Err()
	}
	t.wrote.Add(int64(len(rows)))
	return nil
}

// runLonely runs an engine on a database until the test ends it.
func runLonely(t *testing.T, conn lockkeeper.Conn, memory *lockkeepertest.Memory, sink *lonelySink, log *slog.Logger) (stop func()) {
	t.Helper()
	locks, err := lockkeeper.New(memory, lockkeeper.Config{})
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

// TestSilentDatabase: a process whose database does not answer steps down for one that can
// reach it.
func TestSilentDatabase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, memory := lockkeepertest.NewMemory(), lockkeepertest.NewMemory()
		players, err := NewProducer(conn, "", "job")
		require.NoError(t, err)
		require.NoError(t, players.Set(t.Context(), "player:1", "name", "Ann"))
		epochs := new(atomic.Int64)
		silent, good := &lonelySink{silent: true, epochs: epochs}, &lonelySink{epochs: epochs}
		stopSilent := runLonely(t, conn, memory, silent, nil)
		time.Sleep(time.Second) // in the bubble's time
		stopGood := runLonely(t, conn, memory, good, nil)
		time.Sleep(job.WriteTimeout + 5*time.Second)
		if silent.calls.Load() != 1 || good.wrote.Load() != 1 {
			t.Errorf("%d writes that were not answered, %d rows written by the other; want 1 and 1", silent.calls.Load(), good.wrote.Load())
		}
		stopSilent()
		stopGood()
	})
}

// TestSilentDatabaseAndASignal: a database that does not answer can't keep a process from ending.
func TestSilentDatabaseAndASignal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, memory := lockkeepertest.NewMemory(), lockkeepertest.NewMemory()
		players, err := NewProducer(conn, "", "job")
		require.NoError(t, err)
		require.NoError(t, players.Set(t.Context(), "player:1", "name", "Ann"))
		silent := &lonelySink{silent: true, epochs: new(atomic.Int64)}
		stop := runLonely(t, conn, memory, silent, nil)
		time.Sleep(time.Second)
		began := time.Now()
		stop()
		took := time.Since(began)
		assert.Equal(t, silent.calls.Load(), 1)
		assert.GreaterOrEqual(t, took, finishTimeout)
		assert.LessOrEqual(t, took, finishTimeout+time.Second)
	})
}

// TestOutageLog: the log has each cause of an outage once, also if there was nothing to flush, and its end.
func TestOutageLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn, log := lockkeepertest.NewMemory(), new(bytes.Buffer)
		sink := &lonelySink{epochs: new(atomic.Int64)}
		sink.down.Store(true)
		stop := runLonely(t, conn, lockkeepertest.NewMemory(), sink, slog.New(slog.NewTextHandler(log, nil)))
		time.Sleep(time.Minute)
		sink.down.Store(false)
		time.Sleep(time.Minute)
		conn.SetHook(failWith(io.EOF))
		time.Sleep(10 * time.Second)
		conn.SetHook(failWith(context.DeadlineExceeded))
		time.Sleep(30 * time.Second) // the longest pause between two passes
		conn.SetHook(nil)
		time.Sleep(2 * job.ControlInterval) // and no such pause
		stop()
		for text, want := range map[string]int{
			"not ready to become active; trying again": 1, "\"ready to become active": 1,
			"pass failed; trying again": 2, "passes succeed again": 1,
		} {
			assert.Equal(t, strings.Count(log.String(), text), want, text, log)
		}
	})
}

func TestFailedScanLeavesTheStatusWithTheOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := lockkeepertest.NewMemory()
		defer runLonely(t, conn, lockkeepertest.NewMemory(), &lonelySink{epochs: new(atomic.Int64), scan: time.Minute}, nil)()
		time.Sleep(time.Second)
		conn.SetHook(func(ctx context.Context, _ lockkeepertest.Call, _ func() (any, error)) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		time.Sleep(5 * time.Minute)
		conn.SetHook(nil)
		time.Sleep(15 * time.Second) // the requests on their way run out of time
		observer, _ := NewObserver(conn, "", "job")
		status, err := observer.Status(t.Context())
		require.NoError(t, err)
		require.Len(t, status.Members, 1)
		require.Len(t, status.Members[0].Scans, 1)
		assert.Equal(t, status.Members[0].Scans[0].Trouble, "")
	})
}

func TestFailedScanLeavesTheStatusDuringTheNextOne(t *testing.T) {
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
		defer runLonely(t, conn, lockkeepertest.NewMemory(), &lonelySink{epochs: new(atomic.Int64), scan: time.Minute}, nil)()
		observer, _ := NewObserver(conn, "", "job")
		for _, step := range []struct {
			after time.Duration
			scans int
		}{{time.Second / 2, 1}, {2 * time.Second, 0}} {
			time.Sleep(step.after)
			status, err := observer.Status(t.Context())
			require.NoError(t, err)
			assert.Len(t, status.Members[0].Scans, step.scans)
		}
	})
}

// TestIdleWorkerPollsOnce: the passes and the scans of a worker share one read of the hash control each second, and a
// request for a scan is still answered within that second.
func TestIdleWorkerPollsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		conn := lockkeepertest.NewMemory()
		var reads, scans atomic.Int64
		conn.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			reply, err := run()
			if err == nil && slices.Contains(call.Keys, KeysOf("", "job").Control) {
				reads.Add(1)
			}
			if call.Script == "walk" {
				scans.Add(1)
			}
			return reply, err
		})
		defer runLonely(t, conn, lockkeepertest.NewMemory(), &lonelySink{epochs: new(atomic.Int64), scan: time.Hour}, nil)()
		time.Sleep(10*time.Second + time.Second/2)
		reads.Store(0)
		time.Sleep(time.Minute)
		if n := reads.Load(); n > 75 { // a check every 5 s reads it too
			t.Errorf("%d reads in a minute", n)
		}
		scans.Store(0)
		_, err := conn.Eval(t.Context(), "return redis.call('HSET', KEYS[1], 'scan', '1')", []string{KeysOf("", "job").Control}, nil)
		require.NoError(t, err)
		time.Sleep(job.ControlInterval)
		assert.NotEqual(t, scans.Load(), 0, "no scan has begun within a second of the request")
	})
}
