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

// A lastFenceConn adds a fencing token to each release, as happens after handoffs within one process.
type lastFenceConn struct{ *redistest.Conn }

const lastFence = "4000000000000000"

func (c lastFenceConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if isRelease := len(keys) == 4 && len(args) == 2; isRelease {
		args[1] = lastFence
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// In miniredis, Lua's string.format doesn't convert numeric strings, and INFO doesn't identify the server.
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
