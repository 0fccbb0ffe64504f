package logging

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/hostcall"
)

const (
	// patience is how long a logger may make no progress before it counts as blocked.
	patience = 2 * time.Second

	// maxPending is how many records are kept for a blocked logger. Later ones are dropped and counted.
	maxPending = 1000
)

// Guard returns a logger that can't hang its caller, which may hold a lock that other processes are waiting for.
//
// Each call waits until target has written its record, and concurrent calls reach target concurrently. While target is
// blocked, calls queue their records and return immediately.
func Guard(target *slog.Logger) *slog.Logger {
	out := &output{logger: target, calls: hostcall.Runner{Patience: patience}}
	return slog.New(guard{out: out, target: target.Handler, waits: true})
}

// NoWait returns a variant of a logger from Guard that always queues its records. Use it while holding a mutex, and in
// goroutines that must never wait.
func NoWait(guarded *slog.Logger) *slog.Logger {
	g := guarded.Handler().(guard)
	g.waits = false
	return slog.New(g)
}

// Flush waits until a logger from Guard has written its queued records, unless it is blocked. It gives up on a blocked
// logger sooner if ctx is done. Any other logger has no queue.
func Flush(ctx context.Context, logger *slog.Logger) {
	if g, ok := logger.Handler().(guard); ok {
		g.out.calls.Flush(ctx)
	}
}

// An output is the state that a guard shares with those derived from it.
type output struct {
	logger     *slog.Logger
	calls      hostcall.Runner
	dropped    atomic.Int64
	wasEnabled sync.Map // maps each slog.Level to the handler's last answer
}

// A guard is a handler that calls its target only through the Runner. That includes Enabled and WithAttrs, which may
// share a mutex with a blocked Handle.
type guard struct {
	out    *output
	target func() slog.Handler
	waits  bool
}

// Enabled leaves the decision to write, except that it keeps disabled levels from filling a blocked logger's queue.
func (g guard) Enabled(_ context.Context, level slog.Level) bool {
	wasEnabled, isKnown := g.out.wasEnabled.Load(level)
	return !isKnown || wasEnabled.(bool) || !g.out.calls.IsBlocked()
}

func (g guard) Handle(ctx context.Context, record slog.Record) error {
	record = record.Clone()
	write := func() { g.write(ctx, record) }
	calls := &g.out.calls
	if g.waits && calls.Run(write) {
		return nil
	}

	if calls.IsBlocked() && calls.Pending() >= maxPending {
		g.out.dropped.Add(1)
		return nil
	}

	calls.Enqueue(write)
	return nil
}

func (g guard) write(ctx context.Context, record slog.Record) {
	target := g.target()
	isEnabled := target.Enabled(ctx, record.Level)
	g.out.wasEnabled.Store(record.Level, isEnabled)
	if isEnabled {
		_ = target.Handle(ctx, record) // slog.Logger ignores this error too
	}

	if dropped := g.out.dropped.Swap(0); dropped > 0 {
		g.out.logger.Warn("log records were dropped because the logger was blocked", "count", dropped)
	}
}

func (g guard) WithAttrs(attrs []slog.Attr) slog.Handler {
	parent := g.target
	g.target = func() slog.Handler { return parent().WithAttrs(slices.Clone(attrs)) } // a handler owns its slice
	return g
}

func (g guard) WithGroup(name string) slog.Handler {
	parent := g.target
	g.target = func() slog.Handler { return parent().WithGroup(name) }
	return g
}
