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

// If the worker crashes or disconnects between the commit and the acknowledgment, the keys stay dirty, and
// writing them again is safe.
func TestLostAcknowledgmentIsHarmless(t *testing.T) {
	t.Parallel()
	errReset := errors.New("connection reset by test")
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for _, reachedRedis := range []bool{false, true} {
			conn := flushtest.NewHookConn(env)
			e := env.NewEngine(conn, nil)
			s := env.Begin(e)
			env.SetMarked("player:1", "name", "warm up")
			env.SetMarked("player:2", "name", "Bob")
			env.RunPassWith(s)

			env.SetMarked("player:1", "name", "Ann")
			env.DeleteMarked("player:2")
			env.SetMarked("player:3", "points", "x")
			failAck := func(step flushtest.Step) error {
				if step == flushtest.StepAck {
					return errReset
				}
				return nil
			}
			if reachedRedis {
				conn.After = failAck
			} else {
				conn.Before = func(step flushtest.Step, _ []string) error { return failAck(step) }
			}

			_, err := s.Pass(t.Context())
			assert.ErrorIs(t, err, errReset, "reached Redis:", reachedRedis)
			assert.NotErrorIs(t, err, sqlfence.ErrFenced, "reached Redis:", reachedRedis)
			env.AssertRows(flushtest.SelectPlayers, "1 Ann -") // committed

			conn.Before, conn.After = nil, nil
			if reachedRedis {
				env.AssertDirtyAndParked(0, 1)
			} else {
				env.AssertDirtyAndParked(3, 0)
				env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 1, Deletes: 1, Parked: 1}) // the same worker
			}
			env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
			env.AssertDirtyAndParked(0, 1)

			env.SetMarked("player:3", "points", "3")
			conn.Before = func(step flushtest.Step, _ []string) error { return failAck(step) }
			_, err = s.Pass(t.Context())
			assert.ErrorIs(t, err, errReset)
			env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1}) // the next worker
			env.AssertRows(flushtest.SelectPlayers, "1 Ann -;3 - 3")
			env.AssertDirtyAndParked(0, 0)

			env.DeleteMarked("player:1")
			env.DeleteMarked("player:3")
			env.RunPass()
		}
	})
}

// The first acknowledgment arrives only after the next pass has read a newer value.
func TestScanAfterALateAcknowledgement(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.ScannedPlayers())
	conn := &delayedAckConn{HookConn: flushtest.NewHookConn(env)}
	s := env.Begin(env.NewEngine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.deliver() } }))
	env.SetMarked("player:1", "points", "1")
	_, err := s.Pass(t.Context())
	require.Error(t, err, "the acknowledgment must be delayed")

	env.Do("HSET", "player:1", "points", 2)
	env.RunPassWith(s)
	env.Do("HSET", "player:1", "points", 1)
	env.ScanAndPass(s)

	env.AssertRows(flushtest.SelectPlayers, "1 Ann 1")
}

// A delayedAckConn fails the first acknowledgment, and sends it when deliver is called.
type delayedAckConn struct {
	*flushtest.HookConn
	send func()
}

func (c *delayedAckConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.StepOf(keys, args) != flushtest.StepAck || c.send != nil {
		return c.Conn.EvalSha(ctx, sha, keys, args)
	}
	c.send = func() { _, _ = c.Conn.EvalSha(context.WithoutCancel(ctx), sha, keys, args) }
	return nil, errors.New("no answer")
}

func (c *delayedAckConn) deliver() {
	if c.send != nil {
		c.send()
	}
}

// The acknowledgment that parks an entry arrives only while the next pass writes that entry.
func TestLateAcknowledgmentLeavesNoWrittenEntryParked(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.AllSources()...)
	conn := &delayedAckConn{HookConn: flushtest.NewHookConn(env)}
	s := env.Begin(env.NewEngine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.deliver() } }))
	env.Exec("CREATE TRIGGER closed BEFORE INSERT ON event BEGIN SELECT RAISE(ABORT, 'closed'); END")
	env.DoMarked("events:1", "XADD", "1-1", "what", "came")
	_, err := s.Pass(t.Context())
	require.Error(t, err, "the acknowledgment must be delayed")

	env.Exec("DROP TRIGGER closed")
	env.RunPassWith(s)

	env.AssertRows("SELECT what FROM event", "came")
	env.AssertDirtyAndParked(0, 0)
}
