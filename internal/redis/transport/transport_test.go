package transport

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/tasks"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	ms      = time.Millisecond
	testKey = "a"
)

// A redisError is an error reply.
type redisError string

func (e redisError) Error() string { return string(e) }
func (e redisError) Line() string  { return string(e) }

// A fakeRedis is a Conn without breakers. After a delay, it returns its error, or echoes the arguments.
type fakeRedis struct {
	delay    time.Duration
	err      error
	requests atomic.Int32
}

func (*fakeRedis) InProcess() bool { return true } // so it needs no survey
func (*fakeRedis) OneServer() bool { return true }

func (r *fakeRedis) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return r.EvalSha(ctx, src, keys, args)
}

func (r *fakeRedis) EvalSha(ctx context.Context, _ string, _, args []string) (any, error) {
	r.requests.Add(1)
	if err := cmp.Or(backoff.Sleep(ctx, r.delay, nil), r.err); err != nil {
		return nil, err
	}

	if len(args) == 1 {
		return args[0], nil
	}
	var replies []any
	for _, arg := range args {
		replies = append(replies, arg)
	}
	return replies, nil
}

// runWithFakeClock runs a subtest in a synctest bubble.
func runWithFakeClock(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func newClock() *clock.Clock {
	const isServerInProcess = true // use only Go's clock, which synctest controls
	return clock.New(isServerInProcess)
}

func newTransport(conn script.Runner) *Transport {
	isFailure := func(err error) bool { return script.ErrorText(err) == "" }
	return New(Config{Conn: conn, Clock: newClock(), Tasks: tasks.New(), IsFailure: isFailure})
}

// send sends one request for testKey.
func send(ctx context.Context, tr *Transport, timeout time.Duration) error {
	_, err := tr.Run(ctx, script.Probe, tr.clock.Now().Add(timeout), []string{testKey}, nil)
	return err
}

func TestErrorDistinguishesCallerTimeoutFromRequestTimeout(t *testing.T) {
	for name, tt := range map[string]struct {
		caller, request          time.Duration
		wantExceeded, wantCutOff bool
	}{
		"request times out":        {caller: time.Minute, request: time.Second},
		"caller times out":         {caller: time.Second, request: time.Second, wantExceeded: true},
		"caller allows too little": {caller: 10 * ms, request: 10 * ms, wantExceeded: true, wantCutOff: true},
	} {
		runWithFakeClock(t, name, func(t *testing.T) {
			tr := newTransport(&fakeRedis{delay: time.Hour})
			ctx, cancel := context.WithTimeout(t.Context(), tt.caller)
			defer cancel()

			err := send(ctx, tr, tt.request)

			require.Error(t, err)
			assert.Equal(t, errors.Is(err, context.DeadlineExceeded), tt.wantExceeded, err)
			assert.Equal(t, IsCutOff(err), tt.wantCutOff, err)
			failure := tr.health.FailureSince(testKey, 0)
			assert.Equal(t, failure == nil, tt.wantCutOff, "the server has failed unless it had no time", failure)
		})
	}
}

func TestServerTimeAdvancesWithClientClock(t *testing.T) {
	const unknown, serverMicros = 0, 7_000_000
	tr := newTransport(new(fakeRedis))
	sent := core.Instant(time.Second)

	tr.NoteServerTime(sent, unknown)
	assert.Equal(t, tr.ServerTime(sent), unknown)

	tr.NoteServerTime(sent, serverMicros)
	assert.Equal(t, tr.ServerTime(sent.Add(ms)), serverMicros+ms.Microseconds())
}
