package guard_test

import (
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func previewDatabase(env *flushtest.Env) error {
	return env.NewEngine(env.Conn, nil).PreviewDatabase(env.T.Context(), nil)
}

// requireRefusal checks that a worker would refuse env's database, and returns the details.
func requireRefusal(env *flushtest.Env) *flushstate.OtherDatabaseError {
	env.T.Helper()
	err := previewDatabase(env)
	require.ErrorIs(env.T, err, flush.ErrOtherDatabase)
	var other *flushstate.OtherDatabaseError
	require.True(env.T, errors.As(err, &other), err)
	return other
}

func TestPreviewDatabasePredictsARefusalWithoutWriting(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const countClaims = "SELECT count(*) FROM lockkeeper_fence"
		newDatabase := func() storetest.Database { return storetest.NewDatabase(t, env.Database.Kind.String()) }
		other := flushtest.NewEnvOn(t, newDatabase(), env.Redis)
		assert.NoError(t, previewDatabase(other), "the job is not bound yet")

		env.RunPass()
		assert.NoError(t, previewDatabase(env), "the job's own database")

		unrelated := requireRefusal(other)
		assert.NotEqual(t, unrelated.PossibleTrial(), "")
		assert.NotContains(t, unrelated.Error(), unrelated.Previous, "open health checks quote the error")
		other.AssertRows(countClaims, "0")
		assert.NoError(t, other.NewEngine(env.Conn, adoptDatabase).PreviewDatabase(t.Context(), nil), "with AdoptDatabase")

		other.Exec("DROP TABLE lockkeeper_fence")
		assert.Equal(t, requireRefusal(other).PossibleTrial(), unrelated.Previous, "before the migration")

		copied := requireRefusal(copyTo(env, newDatabase()))
		assert.True(t, copied.IsCopy)
		assert.Equal(t, copied.PossibleTrial(), "", "a copy")

		env.Exec("DROP TABLE lockkeeper_fence")
		assert.NoError(t, previewDatabase(env), "the job's own database without its tables")
	})
}

func TestDatabaseIsNoTrialWhileAWorkerUsesIt(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	production := env.StartWorker("production", env.Sink, nil)
	env.WaitForStatus("the worker is active", hasActiveWorker)
	other := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "SQLite"), env.Redis)

	assert.Equal(t, requireRefusal(other).PossibleTrial(), "")

	production.Stop()
	assert.NotEqual(t, requireRefusal(other).PossibleTrial(), "")
}
