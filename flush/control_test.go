package flush_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestPauseByHand: an operator pauses a mapping, and then the job.
func TestPauseByHand(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		e, s := w.NewEngine(w.Conn, nil), w.NewSession()
		pause := func(table string) {
			t.Helper()
			require.NoError(t, e.Pause(t.Context(), flush.Pause{Table: table, Reason: "a test", By: "me"}))
		}
		began := time.Now().Truncate(time.Second)
		pause("player")
		w.SetMarked("player:1", "name", "Ann")
		w.DoMarked("queue:1", "RPUSH", "a")
		marked := w.Do("ZSCORE", w.Keys().Dirty, "player:1")
		version := w.Do("HGET", w.Keys().Versions, "player:1")
		w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Held: 1})
		w.AssertRows(flushtest.SelectPlayers, "")
		w.AssertDirtyAndParked(1, 0)
		w.AssertStats(w.RunPassWith(s), flush.Stats{})
		st, err := e.Status(t.Context())
		if err != nil || len(st.Pauses) != 1 || st.Pauses[0].Auto || st.Pauses[0].Reason != "a test" || st.Pauses[0].By != "me" || st.Pauses[0].Since.Before(began) {
			t.Errorf("%+v, %v", st.Pauses, err)
		}
		w.SetMarked("player:2", "name", "Bob") // a change during the pause
		w.RunPassWith(s)
		w.SetMarked("player:2", "name", "Bea")
		w.DeleteMarked("player:3")
		w.RunPassWith(s)
		w.AssertDirtyAndParked(3, 0)
		if now := w.Do("ZSCORE", w.Keys().Held("player"), "player:1"); now != marked {
			t.Errorf("put aside with the time %v, but marked at %v", now, marked)
		}
		assert.Equal(t, w.Do("HGET", w.Keys().Versions, "player:1"), version)
		w.Resume("player")
		w.PassUntilFlushed(s)
		w.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bea -")

		pause("")
		w.SetMarked("player:1", "name", "Amy")
		_, err = s.Pass(t.Context())
		assert.Equal(t, err, flush.ErrPaused, "a pass of a paused job")
		w.AssertDirtyAndParked(1, 0)
		w.Resume("")
		w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
		err = e.Pause(t.Context(), flush.Pause{Table: "nothing"})
		assert.Error(t, err, "paused a table without a mapping")
	}, flushtest.Players(), flushtest.AllSources()[6])
}

// TestStepDownEndsATerm: StepDown also works for callers with their own loop.
func TestStepDownEndsATerm(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	s := w.NewSession()
	require.NoError(t, w.NewEngine(w.Conn, nil).StepDown(t.Context(), s.Epoch()))
	w.SetMarked("player:1", "name", "Ann")
	_, err := s.Pass(t.Context())
	assert.ErrorIs(t, err, flush.ErrSteppedDown)
	w.AssertDirtyAndParked(1, 0)
	w.AssertStats(w.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
}
