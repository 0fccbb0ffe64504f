package flush_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestStatusReportsBacklogAndEpoch(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		e := env.NewEngine(env.Conn, nil)

		status, err := e.Status(t.Context())
		require.NoError(t, err)
		assert.Equal(t, status.Dirty, 0)
		assert.Equal(t, status.Oldest, 0)
		assert.Equal(t, status.Epoch, 0)
		assert.True(t, status.Members == nil, "want nil members", status.Members)
		assert.True(t, status.Pauses == nil, "want nil pauses", status.Pauses)

		began := time.Now().Truncate(time.Second)
		env.SetMarked("player:1", "name", "Ann")
		<-storetest.After(60)
		env.SetMarked("player:1", "name", "Amy")
		status, err = e.Status(t.Context())
		require.NoError(t, err)
		assert.Equal(t, status.Dirty, 1)
		assert.GreaterOrEqual(t, status.Oldest, 50*time.Millisecond, "the age counts from the first change")
		assert.LessOrEqual(t, status.Oldest, time.Since(began))
		assert.Equal(t, status.Epoch, 0)

		env.NewSession()
		env.NewSession()
		status, err = e.Status(t.Context())
		require.NoError(t, err)
		assert.Equal(t, status.Epoch, 2)
	})
}

func TestRenamedJobHasASuccessor(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]flush.Mapping{"queue": flushtest.LogQueue(), "mirror": flushtest.ScannedPlayers()} {
		t.Run(name, func(t *testing.T) {
			old := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			old.RunPass()

			old.WithJobName("new").RunPass()
			assert.Equal(t, old.ReadStatus().Successor, "new")

			old.SetMarked("player:1", "points", "1")
			assert.Equal(t, old.ReadStatus().Successor, "", "the application still marks keys for the old job")
		})
	}
}
