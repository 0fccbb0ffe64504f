package schedule

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

const testSchedule = "nightly"

// startDelay is how long a claim takes to reach the server. Without it, a run would start exactly on its tick, which
// hides code that confuses the two times.
const startDelay = time.Millisecond

// A fakeServer is an in-memory Redis to which each process has its own connection.
type fakeServer struct{ *lockkeepertest.Memory }

func newFakeServer() *fakeServer {
	s := &fakeServer{lockkeepertest.NewMemory()}
	s.SetHook(func(ctx context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
		if c, ok := ctx.Value(connKey{}).(*fakeConn); ok {
			return c.intercept(ctx, call.Script, run)
		}
		return run()
	})
	return s
}

// do runs a Redis command, bypassing all hooks.
func (s *fakeServer) do(t *testing.T, command, key string, args ...string) {
	t.Helper()
	_, err := s.Eval(t.Context(), "return redis.call('"+command+"', KEYS[1], unpack(ARGV))", []string{key}, args)
	require.NoError(t, err)
}

func (s *fakeServer) assertAllKeysExpire(t testing.TB) {
	t.Helper()
	synctest.Wait()
	for _, key := range s.Keys() {
		assert.GreaterOrEqual(t, s.TTL(key), 0, key+" must have a TTL")
	}
}

// A connHook can delay or fail a request. For a batch, it receives the name of the single-job script.
type connHook func(ctx context.Context, script string) error

// A fakeConn is one process's connection, with hooks for injecting faults.
type fakeConn struct {
	server *fakeServer
	before connHook // an error drops the request
	after  connHook // an error drops the reply

	// subscription is called for each new subscription, which breaks when the returned context is canceled.
	subscription func(context.Context) (context.Context, context.CancelFunc)
}

type connKey struct{}

func (*fakeConn) InProcess() bool { return true }
func (*fakeConn) OneServer() bool { return true }

func (c *fakeConn) intercept(ctx context.Context, script string, run func() (any, error)) (any, error) {
	script = cmp.Or(singleJobScripts[script], script)
	if script == "claim" {
		time.Sleep(startDelay)
	}
	if err := cmp.Or(c.before(ctx, script), ctx.Err()); err != nil {
		return nil, err
	}

	reply, err := run()
	if err := c.after(ctx, script); err != nil {
		return nil, err
	}
	return reply, err
}

func (c *fakeConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.server.Eval(context.WithValue(ctx, connKey{}, c), src, keys, args)
}

func (c *fakeConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.server.EvalSha(context.WithValue(ctx, connKey{}, c), sha, keys, args)
}

func (c *fakeConn) Listen(ctx context.Context, channel string, ready func(), message func(string)) error {
	inner, cancel := c.subscription(ctx)
	defer cancel()

	err := c.server.Listen(inner, channel, ready, message)
	if ctx.Err() == nil {
		err = errConnReset
	}
	return err
}

// singleJobScripts maps each batch script to its single-job variant.
var singleJobScripts = map[string]string{"joins": "join", "claims": "claim", "finishes": "finish", "looks": "look"}
