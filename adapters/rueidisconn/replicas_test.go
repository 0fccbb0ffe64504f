package rueidisconn

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// When a pipelining dedicated client is released, rueidis sends UNSUBSCRIBE and PING, and panics if Redis refuses the
// PING. See CleanSubscriptions and isUnsubReply in https://github.com/redis/rueidis/blob/v1.0.80/pipe.go.
func connectPipelining(t *testing.T, server *redistest.Server) *Conn {
	return New(connect(t, rueidis.ClientOption{InitAddress: []string{server.Addr()}, AlwaysPipelining: true}))
}

func writeAndWait(t *testing.T, conn *Conn) error {
	_, _, err := conn.EvalWait(t.Context(), "return redis.call('INCR', KEYS[1])", []string{"counter"}, nil, 0, time.Second)
	return err
}

// After a failed snapshot, Redis replies MISCONF to writes and to PING. See processCommand in
// https://github.com/redis/redis/blob/7.2/src/server.c.
func TestFailedSnapshotCausesNoPanic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := redistest.Start(t, redistest.DataDir(dir))
	conn := connectPipelining(t, server)
	require.NoError(t, writeAndWait(t, conn))

	server.Do(t, "CONFIG", "SET", "save", "3600 1")
	require.NoError(t, os.RemoveAll(dir))
	server.Do(t, "BGSAVE")
	redistest.WaitFor(t, "the snapshot has failed", func() bool {
		return strings.Contains(server.Do(t, "INFO", "persistence").(string), "rdb_last_bgsave_status:err")
	})

	assert.ErrorContains(t, writeAndWait(t, conn), "MISCONF")
	assert.False(t, conn.closeNext(t.Context()), "the server is still the primary")
}

// Redis can begin to refuse PING at any moment, so even a healthy server must get no cleanup.
func TestWaitReusesConnectionsWithoutCleanup(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *redistest.Server{
		"one server": func(t *testing.T) *redistest.Server { return redistest.Start(t) },
		"cluster":    func(t *testing.T) *redistest.Server { return redistest.StartCluster(t, 1, 0)[0] },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const requests = 20
			server := start(t)
			conn := connectPipelining(t, server)
			require.NoError(t, writeAndWait(t, conn))
			redistest.WaitFor(t, "the slots are known", func() bool { return conn.OneServer() || conn.slots.Load() != nil })
			server.ResetStats(t)

			for range requests {
				require.NoError(t, writeAndWait(t, conn))
			}

			commands := server.Commands(t)
			assert.Equal(t, commands["wait"], requests)
			assert.Equal(t, commands["unsubscribe"], 0)
			assert.Less(t, commands["hello"], requests/2, "new connections")
		})
	}
}
