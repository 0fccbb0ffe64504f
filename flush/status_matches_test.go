package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// startScannedWorker starts a worker, and waits until it has reported a scan of each mapping.
func startScannedWorker(env *flushtest.Env) *flushtest.Worker {
	worker := env.StartWorker("a", env.Sink, nil)
	env.WaitFor("the worker is active", worker.IsActive.Load)
	env.WaitForScans()
	env.WaitForStatus("the scans are reported", func(s flush.Status) bool {
		return len(s.Members) == 1 && len(s.Members[0].Scans) == len(s.Recorded)
	})
	return worker
}

func TestMappingIsNeverMatchedUntilItsFirstKey(t *testing.T) {
	t.Parallel()
	mappings := []flush.Mapping{flushtest.LogQueue(), flushtest.Carts(), flushtest.FollowedPlayers(nil)}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...)
	startScannedWorker(env)
	assert.SliceEqual(t, env.ReadStatus().NeverMatched, []string{"log", "cart", "player"})

	env.Do("RPUSH", "log", "a")
	env.Do("HSET", "player:1", "name", "Ann")
	env.WaitForRows(flushtest.SelectLines, "a")
	env.WaitForRows("SELECT name FROM player", "Ann")
	env.WaitForStatus("the key is flushed", flushtest.IsFlushed)

	assert.SliceEqual(t, env.ReadStatus().NeverMatched, []string{"cart"})
}

func TestMatchesOutliveTheirKeysAndWorker(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue(), flushtest.FollowedPlayers(nil))
	env.Do("RPUSH", "log", "a")
	env.Do("HSET", "player:1", "name", "Ann")
	first := startScannedWorker(env)
	env.WaitForRows(flushtest.SelectLines, "a")
	env.WaitForRows("SELECT name FROM player", "Ann")
	env.Do("DEL", "player:1")
	env.WaitForScans()
	first.Stop()

	startScannedWorker(env)

	assert.Len(t, env.ReadStatus().NeverMatched, 0)
}

func TestKeyInSharedChangedSetMatchesWhicheverMappingConsumesIt(t *testing.T) {
	t.Parallel()
	for _, consumer := range []string{"users", "bios"} {
		t.Run(consumer, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()...)
			env.Do("HSET", "user:1", "name", "Ann") // without a bio, which would leave a row as evidence
			env.Do("SADD", "user:dirty", "1")
			_, err := env.NewEngine(env.Conn, nil).Scan(t.Context(), consumer)
			env.RequireNoError(err)

			startScannedWorker(env)

			assert.Len(t, env.ReadStatus().NeverMatched, 0)
		})
	}
}
