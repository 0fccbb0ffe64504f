package worker_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestAckLost: after a crash or a broken connection between the commit and the acknowledgement, the marks
// stay, and writing again does no harm.
func TestAckLost(t *testing.T) {
	t.Parallel()
	broken := errors.New("connection reset by test")
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		for _, arrived := range []bool{false, true} {
			tap := flushtest.NewHookConn(w)
			e := w.NewEngine(tap, nil)
			s := w.Begin(e)
			w.SetMarked("player:1", "name", "warm up")
			w.SetMarked("player:2", "name", "Bob")
			w.RunPassWith(s)

			w.SetMarked("player:1", "name", "Ann")
			w.DeleteMarked("player:2")
			w.SetMarked("player:3", "points", "x")
			fail := func(now flushtest.Step) error {
				if now == flushtest.StepAck {
					return broken
				}
				return nil
			}
			if arrived {
				tap.After = fail
			} else {
				tap.Before = func(now flushtest.Step, _ []string) error { return fail(now) }
			}
			_, err := s.Pass(t.Context())
			assert.ErrorIs(t, err, broken, arrived)
			assert.NotErrorIs(t, err, sqlfence.ErrFenced, arrived)
			w.AssertRows(flushtest.SelectPlayers, "1 Ann -") // committed
			tap.Before, tap.After = nil, nil
			if arrived {
				w.AssertDirtyAndParked(0, 1)
			} else {
				w.AssertDirtyAndParked(3, 0)
				w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 1, Deletes: 1, Parked: 1}) // the same worker
			}
			w.AssertRows(flushtest.SelectPlayers, "1 Ann -")
			w.AssertDirtyAndParked(0, 1)

			w.SetMarked("player:3", "points", "3")
			tap.Before = func(now flushtest.Step, _ []string) error { return fail(now) }
			_, err = s.Pass(t.Context())
			assert.ErrorIs(t, err, broken)
			w.AssertStats(w.RunPass(), flush.Stats{Keys: 1, Upserts: 1}) // the next worker
			w.AssertRows(flushtest.SelectPlayers, "1 Ann -;3 - 3")
			w.AssertDirtyAndParked(0, 0)
			w.DeleteMarked("player:1")
			w.DeleteMarked("player:3")
			w.RunPass()
		}
	})
}

// The first acknowledgement arrives only after the next pass has read a newer value.
func TestScanAfterALateAcknowledgement(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.ScannedPlayers())
	conn := &lateAck{HookConn: flushtest.NewHookConn(w)}
	s := w.Begin(w.NewEngine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.arrive() } }))
	w.SetMarked("player:1", "points", "1")
	_, err := s.Pass(t.Context())
	require.Error(t, err, "the acknowledgement was not held up")
	w.Do("HSET", "player:1", "points", 2)
	w.RunPassWith(s)
	w.Do("HSET", "player:1", "points", 1)
	w.ScanAndPass(s)
	w.AssertRows(flushtest.SelectPlayers, "1 Ann 1")
}

// A lateAck fails the first acknowledgement, and sends it when arrive is called.
type lateAck struct {
	*flushtest.HookConn
	send func()
}

func (c *lateAck) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.StepOf(keys, args) != flushtest.StepAck || c.send != nil {
		return c.Conn.EvalSha(ctx, sha, keys, args)
	}
	c.send = func() { _, _ = c.Conn.EvalSha(context.WithoutCancel(ctx), sha, keys, args) }
	return nil, errors.New("no answer")
}

func (c *lateAck) arrive() {
	if c.send != nil {
		c.send()
	}
}

// The acknowledgement that parks an entry arrives only while the next pass writes that entry.
func TestEntryThatIsParkedLate(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.AllSources()...)
	conn := &lateAck{HookConn: flushtest.NewHookConn(w)}
	s := w.Begin(w.NewEngine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.arrive() } }))
	w.Exec("CREATE TRIGGER closed BEFORE INSERT ON event BEGIN SELECT RAISE(ABORT, 'closed'); END")
	w.DoMarked("events:1", "XADD", "1-1", "what", "came")
	_, err := s.Pass(t.Context())
	require.Error(t, err, "the acknowledgement was not held up")
	w.Exec("DROP TRIGGER closed")
	w.RunPassWith(s)
	w.AssertRows("SELECT what FROM event", "came")
	w.AssertDirtyAndParked(0, 0)
}
