package flushtest

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// These methods drive a worker synchronously. A flush.Session is an active worker, and each pass writes dirty keys.

// Begin makes an engine the active worker with the next fencing token, without acquiring the lock.
func (env *Env) Begin(e *flush.Engine) *flush.Session {
	env.T.Helper()
	s, err := e.Begin(env.T.Context(), storetest.NewHolder(lockkeeper.Fence(env.Fence.Add(1))))
	require.NoError(env.T, err)

	return s
}

// NewSession makes a new engine the active worker.
func (env *Env) NewSession() *flush.Session {
	env.T.Helper()
	return env.Begin(env.NewEngine(env.Conn, nil))
}

// RunPass runs one pass in a new session.
func (env *Env) RunPass() flush.Stats {
	env.T.Helper()
	return env.RunPassWith(env.NewSession())
}

// RunPassWith runs one pass in an existing session.
//
// On MySQL, it repeats a pass that gives up on locked rows. The worker limits its lock waits there with
// MAX_EXECUTION_TIME, so a server that stalls on a busy machine looks like a locked table, and the backoff can outlast
// the pass. To test how long a pass waits for a lock, call Pass directly.
func (env *Env) RunPassWith(s *flush.Session) flush.Stats {
	env.T.Helper()
	var total flush.Stats
	redistest.WaitFor(env.T, "no row is locked", func() bool {
		stats, err := s.Pass(env.T.Context())
		total.Add(stats)
		if errors.Is(err, dialect.ErrBusy) && env.Database.Kind == sqlfence.MySQL {
			return false
		}
		require.NoError(env.T, err)
		return true
	})
	return total
}

// PassUntilIdle runs passes until one finds no keys. A single pass may stop early if it reads a lot of data.
func (env *Env) PassUntilIdle(s *flush.Session) flush.Stats {
	env.T.Helper()
	var total flush.Stats
	for {
		stats := env.RunPassWith(s)
		if total.Add(stats); stats.Keys == 0 {
			return total
		}
	}
}

// PassUntilFlushed runs passes until no keys are dirty, skipping retry delays.
func (env *Env) PassUntilFlushed(s *flush.Session) {
	env.T.Helper()
	redistest.WaitFor(env.T, "everything is flushed", func() bool {
		env.SkipRetryDelay()
		env.RunPassWith(s)
		return IsFlushed(env.ReadStatus())
	})

	env.AssertDirtyAndParked(0, len(env.AllParked()))
}

// SkipRetryDelay requeues the keys that are waiting for a retry, which a pass otherwise does once a second.
func (env *Env) SkipRetryDelay() {
	env.T.Helper()
	for _, mark := range env.Redis.ZPopMin(env.T.Context(), env.Keys().Waiting, 100).Val() {
		env.Do("ZADD", env.Keys().Dirty, mark.Score, mark.Member)
	}
}

// ScanTable scans the keys of one mapping, and marks those that have changed.
func (env *Env) ScanTable(table string) flush.ScanResult {
	env.T.Helper()
	result, err := env.NewEngine(env.Conn, nil).Scan(env.T.Context(), table)
	require.NoError(env.T, err)

	return result
}

// ScanAndPass scans all mappings, and flushes what the scans have marked.
func (env *Env) ScanAndPass(s *flush.Session) flush.Stats {
	env.T.Helper()
	for i := range env.Config.Mappings {
		env.ScanTable(env.Config.Mappings[i].Table)
	}

	return env.PassUntilIdle(s)
}

// AssertStats checks the counts of a pass.
func (env *Env) AssertStats(got, want flush.Stats) {
	env.T.Helper()
	if repeated := got.Held - want.Held; repeated > 0 && env.Database.Kind != sqlfence.SQLite {
		// The flush also yields to brief locks held by background work such as autovacuum, and rereads those keys.
		got.Keys -= repeated
		got.Held -= repeated
	}

	if got != want {
		env.T.Errorf("got pass stats %+v, want %+v", got, want)
	}
}

// RequireHalted checks that a pass refuses to write, and that the status says why.
func (env *Env) RequireHalted(s *flush.Session) {
	env.T.Helper()
	if _, err := s.Pass(env.T.Context()); !errors.Is(err, flush.ErrEmptied) || !errors.Is(err, flush.ErrPaused) {
		env.T.Fatalf("pass: got error %v, want one that matches ErrEmptied and ErrPaused", err)
	}

	status, err := env.NewEngine(env.Conn, nil).Status(env.T.Context())
	require.NoError(env.T, err)

	if status.Emptied == nil || status.Pauses != nil {
		env.T.Fatalf("got status %+v, want a halt and no pauses", status)
	}
}

// AssertFenced checks that err is sqlfence.ErrFenced, and that its text contains by.
func AssertFenced(t *testing.T, err error, by string) {
	t.Helper()
	if !errors.Is(err, sqlfence.ErrFenced) || !strings.Contains(err.Error(), by) {
		t.Errorf("got error %v, want ErrFenced containing %q", err, by)
	}
}
