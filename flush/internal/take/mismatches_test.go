package take_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestTakeHaltsAfterRestore(t *testing.T) {
	t.Parallel()
	for name, backUp := range map[string]func(env *flushtest.Env) (restore func()){
		"Redis": func(env *flushtest.Env) func() {
			old := env.Do("DUMP", stagingLogKey)
			return func() { env.Do("RESTORE", stagingLogKey, 0, old, "REPLACE") }
		},
		"database": func(env *flushtest.Env) func() {
			old := storetest.QueryValue[string](env.T, env.DB, "SELECT position FROM lockkeeper_taken")
			return func() { storetest.Exec(env.T, env.DB, "UPDATE lockkeeper_taken SET position = ?", old) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue(), flushtest.Players())
			for round := range 2 { // accepting one restore does not accept the next
				env.Do("RPUSH", "log", "a")
				env.RunPass()
				env.Do("RPUSH", "log", "b")
				failPassAt(env, env.NewSession(), beforeTx(1))
				restore := backUp(env)
				env.Do("RPUSH", "log", "c")
				env.RunPass()

				restore()
				env.Do("RPUSH", "log", "d")
				env.SetMarked("player:1", "points", fmt.Sprint(round))
				session := env.NewSession()
				_, err := session.Pass(t.Context())
				require.ErrorIs(t, err, flush.ErrRestored)
				require.False(t, env.ReadStatus().Restored.IsZero(), "the status must report the restore")
				env.AssertReply("[d]", "LRANGE", "log", 0, -1)
				env.AssertRows("SELECT score FROM player", fmt.Sprint(round))

				env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptRestored(t.Context()))
				env.RunPassWith(session)
			}

			env.AssertRows(flushtest.SelectLines, "a;b;c;d;a;b;c;d")
			wantParked := 0
			if name == "Redis" {
				wantParked = 2 // each backup has b in flight
			}
			env.AssertDirtyAndParked(0, wantParked)
		})
	}
}

func TestTakeContinuesAfterAcceptedLoss(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", "a")
	env.RunPass()

	env.Do("FLUSHALL")
	env.Do("CONFIG", "RESETSTAT") // so it could be a restart
	env.Do("RPUSH", "log", "b")
	session := env.NewSession()
	_, err := session.Pass(t.Context())
	require.ErrorIs(t, err, flush.ErrEmptied)

	env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptEmpty(t.Context()))
	env.RunPassWith(session)
	env.AssertRows(flushtest.SelectLines, "a;b")
}
