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

// A meter is a Conn that counts requests. It aborts the run after a sustained outage, during which the lock clients
// would just keep retrying.
type meter struct {
	*cli.Conn
	stop     context.CancelCauseFunc
	closing  atomic.Bool // failures no longer end the run
	requests atomic.Int64
	failed   atomic.Int64
	since    atomic.Int64               // time of the first failure after the last success in ns, or 0
	renewals atomic.Pointer[renewalLog] // set while the client sends only renewals
	nameKey  atomic.Pointer[string]     // the key that the client's shard discovery may have written
}

// maxOutage is how long requests may keep failing before the run is aborted. Shorter stalls count as latency.
const maxOutage = 5 * time.Second

// An outageError reports that Redis gave no usable response for maxOutage.
type outageError struct{ err error }

func (e *outageError) Error() string { return e.err.Error() }
func (e *outageError) Unwrap() error { return e.err }

// EvalSha implements lockkeeper.Conn.
func (m *meter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return m.send(ctx, m.Conn.EvalSha, sha, keys, args)
}

// Eval implements lockkeeper.Conn.
func (m *meter) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	if len(keys) == 2 && strings.HasSuffix(keys[1], ":lk-server") { // shard discovery runs once, and is not measured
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
	case err != nil && isOutage(err):
		m.recordFailure(err, time.Now())
	case m.since.Load() != 0:
		m.since.Store(0)
	}

	return reply, err
}

// recordFailure counts a failed request, and aborts the run if the outage has lasted too long.
func (m *meter) recordFailure(err error, now time.Time) {
	m.failed.Add(1)
	if m.since.CompareAndSwap(0, now.UnixNano()) || m.closing.Load() {
		return
	}

	if since := m.since.Load(); since != 0 && now.Sub(time.Unix(0, since)) >= maxOutage {
		m.stop(&outageError{err})
	}
}

// isOutage reports whether err indicates a server or network problem. That excludes unknown scripts, and missing
// permissions, which the lock client reports itself.
func isOutage(err error) bool {
	if reply, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		return !script.IsScriptUnknown(reply.Message) && reply.Transient()
	}

	return !errors.Is(err, context.Canceled)
}

// A renewalLog times renewal batches, and serializes them to simulate a single connection. A failed batch doesn't
// abort the run, because the client retries.
type renewalLog struct {
	turn chan struct{} // a cancelable mutex for the fields below

	took    histogram     // batch durations
	busy    time.Duration // their sum
	renewed int           // leases
	failed  int           // batches
	err     error         // error of the last failed batch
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
	case errors.As(err, &refused) && (script.IsScriptUnknown(refused.Message) || script.IsCrossSlot(refused.Message)): // the client retries with the script's source, or slot by slot
	default:
		l.failed++
		l.err = err
	}

	return reply, err
}

// read waits for the in-flight batch and returns a snapshot.
func (l *renewalLog) read(ctx context.Context) (*renewalLog, error) {
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-l.turn }()

	return &renewalLog{took: l.took, busy: l.busy, renewed: l.renewed, failed: l.failed, err: l.err}, nil
}
