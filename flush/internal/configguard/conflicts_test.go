package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestRenamedJobIsToldOfMissingMerge(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("views:{id}")).CreatePosts()
	old := env.StartWorker("a", env.Sink, nil)
	env.Do("SET", "views:1", 5)
	env.WaitForRows(flushtest.SelectViews, "105;200;300")
	readReason := func() string {
		pauses := deploy(env, "new", flushtest.LatestViews("views:{id}")).ReadStatus().Pauses
		require.Len(t, pauses, 1)
		return pauses[0].Reason
	}

	whileRunning := readReason()
	old.Stop()
	afterStop := readReason()

	assert.Contains(t, whileRunning, "put merge: add back")
	assert.Contains(t, whileRunning, "stop it")
	assert.Contains(t, afterStop, "put merge: add back")
	assert.NotContains(t, afterStop, "stop it")
	deploy(env, "new", flushtest.ViewIncrements("views:{id}")).AssertPauses()
}
