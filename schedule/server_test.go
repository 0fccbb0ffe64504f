package schedule

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

const testSchedule = "nightly"

// A fakeServer is a server in memory to which each process has its own connection.
type fakeServer struct{ *lockkeepertest.Memory }

func newFakeServer() *fakeServer {
	s := &fakeServer{lockkeepertest.NewMemory()}
	s.SetHook(func(ctx context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
		if c, ok := ctx.Value(connKey{}).(*fakeConn); ok {
			return c.pass(ctx, call.Script, run)
		}
		return run()
	})
	return s
}

// do runs a command like a plain client.
func (s *fakeServer) do(t *testing.T, command, key string, args ...string) {
	t.Helper()
	_, err := s.Eval(t.Context(), "return redis.call('"+command+"', KEYS[1], unpack(ARGV))", []string{key}, args)
	require.NoError(t, err)
}

// checkTTLs fails the test if a key has no TTL.
func (s *fakeServer) checkTTLs(t testing.TB) {
	t.Helper()
	synctest.Wait()
	for _, key := range s.Keys() {
		if s.TTL(key) < 0 {
			t.Errorf("the key %s has no TTL", key)
		}
	}
}

// A fakeConn is the connection of one process. It calls before ahead of each request and after behind it.
// An error of before is a lost request, an error of after a lost reply. For a request for several jobs,
// both get the name of the script for one job.
type fakeConn struct {
	server        *fakeServer
	before, after func(ctx context.Context, name string) error
	listening     func(ctx context.Context) (context.Context, context.CancelFunc) // ends with the connection
}

type connKey struct{}

func (*fakeConn) InProcess() bool { return true }
func (*fakeConn) OneServer() bool { return true }

func (c *fakeConn) pass(ctx context.Context, name string, run func() (any, error)) (any, error) {
	for one, many := range plurals {
		if name == many {
			name = one
		}
	}
	if err := cmp.Or(c.before(ctx, name), ctx.Err()); err != nil {
		return nil, err
	}
	reply, err := run()
	if err := c.after(ctx, name); err != nil {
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
	inner, cancel := c.listening(ctx)
	defer cancel()
	err := c.server.Listen(inner, channel, ready, message)
	if ctx.Err() == nil {
		err = errors.New("the connection is gone")
	}
	return err
}

// plurals are the scripts for several jobs.
var plurals = map[string]string{"join": "joins", "claim": "claims", "finish": "finishes", "look": "looks"}
