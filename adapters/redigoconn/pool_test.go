package redigoconn

import (
	"context"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// An abandoned request can start after the program has closed its pool. Given a canceled context, the pool may send on
// a channel that Close has closed. See waitVacantConn in https://github.com/gomodule/redigo/blob/v1.9.3/redis/pool.go.
func TestCanceledRequestDoesNotUseAClosedPool(t *testing.T) {
	t.Parallel()
	pool := &redis.Pool{MaxActive: 1, Wait: true}
	conn := New(pool)
	require.NoError(t, pool.Close())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	for range 100 { // the pool's select chooses a case at random
		err := script.Catch(func() error {
			_, err := conn.borrow(ctx)
			return err
		})

		require.ErrorIs(t, err, context.Canceled)
	}
}
