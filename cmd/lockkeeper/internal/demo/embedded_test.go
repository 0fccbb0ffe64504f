package demo_test

import (
	"context"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A lastFenceConn makes each release name a fence, as a release does after several turns in one process.
type lastFenceConn struct{ *redistest.Conn }

const lastFence = "4000000000000000"

func (c lastFenceConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if len(keys) == 4 && len(args) == 2 {
		args[1] = lastFence
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// The Lua of miniredis does not turn digits into a number for string.format, and its INFO names no server.
func TestScriptsOnMiniredis(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	conn := redistest.NewConn(server.Addr())
	defer conn.Close()
	locks, err := lockkeeper.New(lastFenceConn{conn}, lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	defer locks.Close(context.Background())
	err = locks.Mutex("a").Do(t.Context(), func(context.Context, *lockkeeper.Lease) error { return nil })
	counter, _ := server.Get("{lockkeeper:a}:lk-fence")
	require.NoError(t, err)
	assert.GreaterOrEqual(t, counter, lastFence)
	assert.NotEqual(t, script.Number(counter), 0)
	spread, err := script.FindSpread(t.Context(), conn, "lockkeeper:")
	assert.Equal(t, spread, script.OnOneServer, err)
}
