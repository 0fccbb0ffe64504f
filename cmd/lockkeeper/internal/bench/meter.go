package bench

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A meter is a Conn that counts requests. It ends the run if none gets a usable answer for some time, since
// the locks would only wait and ask again.
type meter struct {
	*cli.Conn
	stop     context.CancelCauseFunc
	closing  atomic.Bool // failures no longer end the run
	requests atomic.Int64
	failed   atomic.Int64
	since    atomic.Int64               // time of the first failure after the last success in ns, or 0
	renewals atomic.Pointer[renewalLog] // set while the client sends only renewals
	nameKey  atomic.Pointer[string]     // the key that the client's search for shards may have written
}

// patience is how long the server may be in trouble before the run ends. Shorter stalls belong to the
// measured times.
const patience = 5 * time.Second

// A troubleError means that the server gave no usable answer for too long.
type troubleError struct{ err error }

func (e *troubleError) Error() string { return e.err.Error() }
func (e *troubleError) Unwrap() error { return e.err }

// EvalSha implements lockkeeper.Conn.
func (m *meter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return m.send(ctx, m.Conn.EvalSha, sha, keys, args)
}

// Eval implements lockkeeper.Conn.
func (m *meter) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	if len(keys) == 2 && strings.HasSuffix(keys[1], ":lk-server") { // the search for shards runs once, and is not measured
		m.nameKey.Store(&keys[1])
		return m.Conn.Eval(ctx, src, keys, args)
	}

	return m.send(ctx, m.Conn.Eval, src, keys, args)
}

type eval func(ctx context.Context, source string, keys, args []string) (any, error)

func (m *meter) send(ctx context.Context, f eval, source string, keys, args []string) (any, error) {
	m.requests.Add(1)
	if log := m.renewals.Load(); log != nil {
		return log.send(ctx, f, source, keys, args)
	}

	reply, err := f(ctx, source, keys, args)
	switch {
	case err != nil && isTrouble(err):
		m.fails(err, time.Now())
	case m.since.Load() != 0:
		m.since.Store(0)
	}

	return reply, err
}

// fails records a request without a usable answer, and ends the run after too long an outage.
func (m *meter) fails(err error, now time.Time) {
	m.failed.Add(1)
	if m.since.CompareAndSwap(0, now.UnixNano()) || m.closing.Load() {
		return
	}

	if since := m.since.Load(); since != 0 && now.Sub(time.Unix(0, since)) >= patience {
		m.stop(&troubleError{err})
	}
}

// isTrouble reports whether an error means that the server or the network is in a bad state. An unknown
// script is no trouble, and neither is a missing right, which the locks report.
func isTrouble(err error) bool {
	var reply *lockkeeper.ReplyError
	if errors.As(err, &reply) {
		return !script.IsScriptUnknown(reply.Message) && reply.Transient()
	}

	return !errors.Is(err, context.Canceled)
}

// A renewalLog sends batches of renewals one after the other, as over one connection, and measures them. A
// failed batch does not end the run, because the client renews the leases again.
type renewalLog struct {
	turn chan struct{} // has room for one; guards the fields below

	took    histogram     // times of the batches
	busy    time.Duration // their sum
	renewed int           // leases
	failed  int           // batches
	err     error         // of the last failed batch
}

func newRenewalLog() *renewalLog { return &renewalLog{turn: make(chan struct{}, 1)} }

func (l *renewalLog) send(ctx context.Context, f eval, source string, keys, args []string) (any, error) {
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	defer func() { <-l.turn }()

	begun := time.Now()
	reply, err := f(ctx, source, keys, args)
	var refused *lockkeeper.ReplyError
	switch {
	case err == nil:
		took := time.Since(begun)
		l.took.add(took)
		l.busy += took
		l.renewed += len(keys)
	case errors.As(err, &refused) && (script.IsScriptUnknown(refused.Message) || script.IsCrossSlot(refused.Message)): // the client sends the batch again, with the whole script or by slot
	default:
		l.failed++
		l.err = err
	}

	return reply, err
}

// read returns a copy of the values. It waits for the current batch.
func (l *renewalLog) read(ctx context.Context) (*renewalLog, error) {
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	defer func() { <-l.turn }()

	return &renewalLog{took: l.took, busy: l.busy, renewed: l.renewed, failed: l.failed, err: l.err}, nil
}
