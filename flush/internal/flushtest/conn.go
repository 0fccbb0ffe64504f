package flushtest

import (
	"context"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A NoDeadlineConn ignores request deadlines, so that a slow host isn't mistaken for an unresponsive Redis.
type NoDeadlineConn struct{ *goredisconn.Conn }

// InProcess claims that the server is in this process, so that an engine skips its check for a proxy that shards.
func (NoDeadlineConn) InProcess() bool { return true }

func (c NoDeadlineConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.Conn.EvalSha(redistest.WithoutDeadline(ctx), sha, keys, args)
}

func (c NoDeadlineConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.Conn.Eval(redistest.WithoutDeadline(ctx), src, keys, args)
}

func (c NoDeadlineConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return c.Conn.Command(redistest.WithoutDeadline(ctx), name, key, args...)
}

func (c NoDeadlineConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	return c.Conn.Pipeline(redistest.WithoutDeadline(ctx), commands)
}

// A CheckingConn passes each request's keys to Check, which can reject it. Unlike a [HookConn], it works on a
// cluster.
type CheckingConn struct {
	NoDeadlineConn
	Check func(keys []string) error
}

func (c CheckingConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if err := c.Check(keys); err != nil {
		return nil, err
	}

	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

func (c CheckingConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	for _, command := range commands {
		if err := c.Check([]string{command.Key}); err != nil {
			return nil, err
		}
	}

	return c.NoDeadlineConn.Pipeline(ctx, commands)
}
