package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestAwaitScans(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t, flushtest.ScannedPlayers())
	e := env.NewEngine(env.Conn, nil)
	await := func(want error) {
		t.Helper()
		require.ErrorIs(t, e.AwaitScans(t.Context()), want)
	}
	env.Do("HSET", "player:2", "name", "Bob")
	await(nil) // without a worker it scans by itself, but leaves deletes to one
	env.AssertDirtyAndParked(1, 0)
	env.Do("DEL", "player:1")
	await(flush.ErrScanFailed)

	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the worker has scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 1 && s.Dirty == 0 })
	env.Do("RENAME", "player:2", "player:3")
	await(nil)
	env.WaitForRows(flushtest.SelectPlayers, "3 Bob -")
	env.Do("ACL", "SETUSER", "default", "-dbsize")
	await(flush.ErrScanFailed)
}
