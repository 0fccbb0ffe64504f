package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestAwaitScansWorksWithAndWithoutWorker(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.ScannedPlayers())
	e := env.NewEngine(env.Conn, nil)

	// Without a worker, AwaitScans runs the scan itself, but can't apply deletes.
	env.Do("HSET", "player:2", "name", "Bob")
	require.NoError(t, e.AwaitScans(t.Context()))
	env.AssertDirtyAndParked(1, 0)
	env.Do("DEL", "player:1")
	require.ErrorIs(t, e.AwaitScans(t.Context()), flush.ErrScanFailed)

	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the worker has scanned", func(s flush.Status) bool {
		return len(s.Members) == 1 && len(s.Members[0].Scans) == 1 && s.Dirty == 0
	})
	env.Do("RENAME", "player:2", "player:3")
	require.NoError(t, e.AwaitScans(t.Context()))
	env.WaitForRows(flushtest.SelectPlayers, "3 Bob -")

	env.Do("ACL", "SETUSER", "default", "-dbsize")
	require.ErrorIs(t, e.AwaitScans(t.Context()), flush.ErrScanFailed)
}
