package take_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestTakeHoldsAfterARestore(t *testing.T) {
	t.Parallel()
	for name, backUp := range map[string]func(w *flushtest.Env) (restore func()){
		"Redis": func(w *flushtest.Env) func() {
			old := w.Do("DUMP", stagingLogKey)
			return func() { w.Do("RESTORE", stagingLogKey, 0, old, "REPLACE") }
		},
		"database": func(w *flushtest.Env) func() {
			old := storetest.QueryValue[string](w.T, w.DB, "SELECT position FROM lockkeeper_taken")
			return func() { storetest.Exec(w.T, w.DB, "UPDATE lockkeeper_taken SET position = ?", old) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue(), flushtest.Players())
			for round := range 2 { // accepting one restore does not accept the next
				w.Do("RPUSH", "log", "a")
				w.RunPass()
				w.Do("RPUSH", "log", "b")
				failAtGuard(w, w.NewSession(), 1)
				restore := backUp(w)
				w.Do("RPUSH", "log", "c")
				w.RunPass()
				restore()
				w.Do("RPUSH", "log", "d")
				w.SetMarked("player:1", "points", fmt.Sprint(round))
				s := w.NewSession()
				_, err := s.Pass(t.Context())
				require.ErrorIs(t, err, flush.ErrRestored)
				require.False(t, w.ReadStatus().Restored.IsZero())
				w.AssertReply("[d]", "LRANGE", "log", 0, -1)
				w.AssertRows("SELECT score FROM player", fmt.Sprint(round))
				w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
				w.RunPassWith(s)
			}
			w.AssertRows(flushtest.SelectLines, "a;b;c;d;a;b;c;d")
			w.AssertDirtyAndParked(0, map[string]int{"Redis": 2}[name]) // b was on its way in the backup
		})
	}
}

func TestTakeGoesOnAfterAnAcceptedLoss(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.RunPass()
	w.Do("FLUSHALL")
	w.Do("CONFIG", "RESETSTAT") // so it could be a restart
	w.Do("RPUSH", "log", "b")
	s := w.NewSession()
	_, err := s.Pass(t.Context())
	require.ErrorIs(t, err, flush.ErrEmptied)
	w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptEmpty(t.Context()))
	w.RunPassWith(s)
	w.AssertRows(flushtest.SelectLines, "a;b")
}
