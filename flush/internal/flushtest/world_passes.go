package flushtest

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// These methods drive a worker step by step, without a goroutine. A flush.Session is a worker that has become active. In
// a pass, it writes the keys that are marked as changed.

// Begin makes an engine the active worker, with the next fence. It takes no lock.
func (w *Env) Begin(e *flush.Engine) *flush.Session {
	w.T.Helper()
	s, err := e.Begin(w.T.Context(), storetest.NewHolder(lockkeeper.Fence(w.Fence.Add(1))))
	if err != nil {
		w.T.Fatal(err)
	}
	return s
}

// NewSession makes a new engine the active worker.
func (w *Env) NewSession() *flush.Session {
	w.T.Helper()
	return w.Begin(w.NewEngine(w.Conn, nil))
}

// RunPass makes one pass with a new worker.
func (w *Env) RunPass() flush.Stats {
	w.T.Helper()
	return w.RunPassWith(w.NewSession())
}

// RunPassWith makes one pass with a worker that has begun.
func (w *Env) RunPassWith(s *flush.Session) flush.Stats {
	w.T.Helper()
	stats, err := s.Pass(w.T.Context())
	if err != nil {
		w.T.Fatal(err)
	}
	return stats
}

// PassUntilIdle passes until a pass finds no key, because a pass that reads many bytes leaves some keys.
func (w *Env) PassUntilIdle(s *flush.Session) flush.Stats {
	w.T.Helper()
	var total flush.Stats
	for {
		stats := w.RunPassWith(s)
		if total.Add(stats); stats.Keys == 0 {
			return total
		}
	}
}

// PassUntilFlushed passes until nothing is left to flush. It retries the keys that wait without delay.
func (w *Env) PassUntilFlushed(s *flush.Session) {
	w.T.Helper()
	redistest.WaitFor(w.T, "everything is flushed", func() bool {
		w.SkipRetryDelay()
		w.RunPassWith(s)
		return IsFlushed(w.ReadStatus())
	})
	w.AssertDirtyAndParked(0, len(w.AllParked()))
}

// SkipRetryDelay brings back the marks that wait for another attempt, as a pass does once a second.
func (w *Env) SkipRetryDelay() {
	w.T.Helper()
	for _, mark := range w.Redis.ZPopMin(w.T.Context(), w.Keys().Waiting, 100).Val() {
		w.Do("ZADD", w.Keys().Dirty, mark.Score, mark.Member)
	}
}

// ScanTable scans the keys of one mapping, and marks those that have changed.
func (w *Env) ScanTable(table string) flush.ScanResult {
	w.T.Helper()
	result, err := w.NewEngine(w.Conn, nil).Scan(w.T.Context(), table)
	if err != nil {
		w.T.Fatal(err)
	}
	return result
}

// ScanAndPass scans all mappings, and flushes what the scans have marked.
func (w *Env) ScanAndPass(s *flush.Session) flush.Stats {
	w.T.Helper()
	for i := range w.Config.Mappings {
		w.ScanTable(w.Config.Mappings[i].Table)
	}
	return w.PassUntilIdle(s)
}

// AssertStats compares the counts of a pass.
func (w *Env) AssertStats(got, want flush.Stats) {
	w.T.Helper()
	if repeated := got.Held - want.Held; repeated > 0 && w.Database.Kind != sqlfence.SQLite {
		// The flush also gives way to short locks of a server's own work, such as autovacuum, and reads those keys again.
		got.Keys -= repeated
		got.Held -= repeated
	}
	if got != want {
		w.T.Errorf("the pass did %+v, want %+v", got, want)
	}
}

// RequireHalted checks that a pass refuses to write, and that the status says why.
func (w *Env) RequireHalted(s *flush.Session) {
	w.T.Helper()
	if _, err := s.Pass(w.T.Context()); !errors.Is(err, flush.ErrEmptied) || !errors.Is(err, flush.ErrPaused) {
		w.T.Fatalf("the pass returned %v, want ErrEmptied", err)
	}
	status, err := w.NewEngine(w.Conn, nil).Status(w.T.Context())
	if err != nil {
		w.T.Fatal(err)
	}
	if status.Emptied == nil || status.Pauses != nil {
		w.T.Fatalf("the status is %+v; want a halt and no pause", status)
	}
}

// AssertFenced checks that err is sqlfence.ErrFenced, and that its text contains by.
func AssertFenced(t *testing.T, err error, by string) {
	t.Helper()
	if !errors.Is(err, sqlfence.ErrFenced) || !strings.Contains(err.Error(), by) {
		t.Errorf("%v; want ErrFenced by %s", err, by)
	}
}
