package flush_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestManualPauseDefersChangesUntilResume(t *testing.T) {
	t.Parallel()
	const wholeJob = ""
	queues := flushtest.AllSources()[6]
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		e := env.NewEngine(env.Conn, nil)
		s := env.NewSession()
		pause := func(table string) {
			t.Helper()
			require.NoError(t, e.Pause(t.Context(), flush.Pause{Table: table, Reason: "a test", By: "me"}))
		}

		began := time.Now().Truncate(time.Second)
		pause("player")
		env.SetMarked("player:1", "name", "Ann")
		env.DoMarked("queue:1", "RPUSH", "a")
		marked := env.Do("ZSCORE", env.Keys().Dirty, "player:1")
		version := env.Do("HGET", env.Keys().Versions, "player:1")
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Held: 1})
		env.AssertRows(flushtest.SelectPlayers, "")
		env.AssertDirtyAndParked(1, 0)
		env.AssertStats(env.RunPassWith(s), flush.Stats{})

		st, err := e.Status(t.Context())
		require.NoError(t, err)
		require.Len(t, st.Pauses, 1)
		assert.False(t, st.Pauses[0].Auto, "the pause is manual")
		assert.Equal(t, st.Pauses[0].Reason, "a test")
		assert.Equal(t, st.Pauses[0].By, "me")
		assert.GreaterOrEqual(t, st.Pauses[0].Since.Sub(began), 0)

		env.SetMarked("player:2", "name", "Bob") // a change during the pause
		env.RunPassWith(s)
		env.SetMarked("player:2", "name", "Bea")
		env.DeleteMarked("player:3")
		env.RunPassWith(s)
		env.AssertDirtyAndParked(3, 0)
		assert.Equal(t, env.Do("ZSCORE", env.Keys().Held("player"), "player:1"), marked, "the mark keeps its time")
		assert.Equal(t, env.Do("HGET", env.Keys().Versions, "player:1"), version)

		env.Resume("player")
		env.PassUntilFlushed(s)
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bea -")

		pause(wholeJob)
		env.SetMarked("player:1", "name", "Amy")
		_, err = s.Pass(t.Context())
		assert.Equal(t, err, flush.ErrPaused, "a pass of a paused job")
		env.AssertDirtyAndParked(1, 0)

		env.Resume(wholeJob)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})

		err = e.Pause(t.Context(), flush.Pause{Table: "nothing"})
		assert.Error(t, err, "the table has no mapping")
	}, flushtest.Players(), queues)
}

// StepDown also works for callers with their own loop.
func TestStepDownEndsATerm(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	s := env.NewSession()

	require.NoError(t, env.NewEngine(env.Conn, nil).StepDown(t.Context(), s.Epoch()))
	env.SetMarked("player:1", "name", "Ann")
	_, err := s.Pass(t.Context())

	assert.ErrorIs(t, err, flush.ErrSteppedDown)
	env.AssertDirtyAndParked(1, 0)
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
}
