package hosttest

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A Gate blocks the goroutines that pass it between Block and Unblock.
type Gate struct {
	isBlocking atomic.Bool
	blocked    atomic.Int32
	unblock    sync.Once
	unblocked  chan struct{}
}

// NewGate returns an open gate that is unblocked at the end of the test.
func NewGate(t testing.TB) *Gate {
	g := &Gate{unblocked: make(chan struct{})}
	t.Cleanup(g.Unblock)
	return g
}

// Block makes later calls of Pass wait.
func (g *Gate) Block() { g.isBlocking.Store(true) }

// Unblock opens the gate permanently.
func (g *Gate) Unblock() { g.unblock.Do(func() { close(g.unblocked) }) }

// Blocked returns the number of goroutines that are waiting in Pass.
func (g *Gate) Blocked() int { return int(g.blocked.Load()) }

// Pass waits while the gate is blocked.
func (g *Gate) Pass() {
	if g.isBlocking.Load() {
		g.blocked.Add(1)
		<-g.unblocked
		g.blocked.Add(-1)
	}
}

// Logger returns a logger whose handler passes the gate in every method, and discards its records.
func (g *Gate) Logger() *slog.Logger { return slog.New(handler{g}) }

type handler struct{ gate *Gate }

func (h handler) Enabled(context.Context, slog.Level) bool  { h.gate.Pass(); return true }
func (h handler) Handle(context.Context, slog.Record) error { h.gate.Pass(); return nil }
func (h handler) WithAttrs([]slog.Attr) slog.Handler        { h.gate.Pass(); return h }
func (h handler) WithGroup(string) slog.Handler             { h.gate.Pass(); return h }

// Contexts has a constructor for each way in which package context attaches a child to a custom parent. The contexts
// pass the gate in every method.
var Contexts = map[string]func(context.Context, *Gate) context.Context{
	"wrapper":     func(ctx context.Context, g *Gate) context.Context { return Intercept(ctx, g.Pass) },
	"own channel": func(ctx context.Context, g *Gate) context.Context { return Intercept(opaque{ctx}, g.Pass) },
	"AfterFunc": func(ctx context.Context, g *Gate) context.Context {
		return afterFuncer{intercepted{opaque{ctx}, g.Pass}}
	},
}

// Intercept returns a context that calls before in each of its methods.
func Intercept(ctx context.Context, before func()) context.Context { return intercepted{ctx, before} }

type intercepted struct {
	ctx    context.Context
	before func()
}

func (c intercepted) Deadline() (time.Time, bool) { c.before(); return c.ctx.Deadline() }
func (c intercepted) Done() <-chan struct{}       { c.before(); return c.ctx.Done() }
func (c intercepted) Err() error                  { c.before(); return c.ctx.Err() }
func (c intercepted) Value(key any) any           { c.before(); return c.ctx.Value(key) }

// An opaque context has no values, so package context can't find its cancelable ancestor.
type opaque struct{ context.Context }

func (opaque) Value(any) any { return nil }

type afterFuncer struct{ intercepted }

func (c afterFuncer) AfterFunc(f func()) func() bool {
	c.before()
	stop := context.AfterFunc(c.ctx, f)
	return func() bool { c.before(); return stop() }
}
