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

const ms = time.Millisecond

// A serverError is an error line of Redis.
type serverError string

func (e serverError) Error() string { return string(e) }
func (e serverError) Line() string  { return string(e) }

// A fakeServer is a Conn without breakers. After a delay, it returns its error, or the arguments of the request.
type fakeServer struct {
	delay    time.Duration
	err      error
	requests atomic.Int32
}

func (*fakeServer) InProcess() bool { return true } // so it needs no survey
func (*fakeServer) OneServer() bool { return true }

func (s *fakeServer) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return s.EvalSha(ctx, src, keys, args)
}

func (s *fakeServer) EvalSha(ctx context.Context, _ string, _, args []string) (any, error) {
	s.requests.Add(1)
	if err := cmp.Or(backoff.Sleep(ctx, s.delay, nil), s.err); err != nil {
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

func newTransport(conn script.Runner) *Transport {
	isFailure := func(err error) bool { return script.ErrorText(err) == "" }
	return New(Config{Conn: conn, Clock: clock.New(true), Tasks: tasks.New(), IsFailure: isFailure})
}

// send sends one request for the key "a".
func send(ctx context.Context, tr *Transport, limit time.Duration) error {
	_, err := tr.Run(ctx, script.Probe, tr.clock.Now().Add(limit), []string{"a"}, nil)
	return err
}

func TestErrorSaysWhoseTimeHasRunOut(t *testing.T) {
	for name, c := range map[string]struct {
		caller, request     time.Duration
		isCallers, isCutOff bool
	}{
		"the request's":                        {caller: time.Minute, request: time.Second},
		"the caller's, after a long silence":   {caller: time.Second, request: time.Second, isCallers: true},
		"the caller's, too soon for an answer": {caller: 10 * ms, request: 10 * ms, isCallers: true, isCutOff: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			tr := newTransport(&fakeServer{delay: time.Hour})
			ctx, cancel := context.WithTimeout(t.Context(), c.caller)
			defer cancel()
			err := send(ctx, tr, c.request)
			require.Error(t, err, name)
			assert.Equal(t, errors.Is(err, context.DeadlineExceeded), c.isCallers, name)
			assert.Equal(t, IsCutOff(err), c.isCutOff, name)
			if failure := tr.health.FailureSince("a", 0); (failure == nil) != c.isCutOff {
				t.Errorf("%s: the server's failure is %v", name, failure)
			}
		})
	}
}

func TestServerTimeFollowsTheClientsClock(t *testing.T) {
	tr := newTransport(new(fakeServer))
	sent := core.Instant(time.Second)
	tr.NoteServerTime(sent, 0) // a reply without a time
	assert.Equal(t, tr.ServerTime(sent), 0)
	tr.NoteServerTime(sent, 7_000_000)
	if got := tr.ServerTime(sent.Add(ms)); got != 7_001_000 {
		t.Errorf("a millisecond later, the time is %d", got)
	}
}
