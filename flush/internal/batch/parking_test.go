package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestParkedKeysRecoverAfterValidWrite(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[0].Required = true
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann", "points", "ten")
		env.SetMarked("player:2", "points", "20")
		env.SetMarked("player:x", "name", "Xi")
		env.SetMarked("team:1", "name", "Reds")
		env.SetMarked("player:3", "name", "Cid")
		_, err := env.Producer.Do(t.Context(), "player:4", "RPUSH", "x")
		require.NoError(t, err)

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 6, Upserts: 1, Parked: 5})
		env.AssertRows(flushtest.SelectPlayers, "3 Cid -")
		env.AssertDirtyAndParked(0, 5)
		env.AssertParked("player:1",
			`"column":"score","reason":"field \"points\": \"ten\" is not a 64-bit integer: correct it, or use the type text"`)
		env.AssertParked("player:2",
			`"column":"name","reason":"field \"name\": it is missing, but the column is required`)
		env.AssertParked("player:x", `"column":"id"`)
		env.AssertParked("team:1", "no mapping matches")
		env.AssertParked("player:4", "the key is a list, not a hash")

		// A new value repairs a key, and so does a delete. A key that is still bad stays parked.
		env.SetMarked("player:1", "points", "10")
		env.SetMarked("player:2", "points", "21")
		env.DeleteMarked("player:4")
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 3, Upserts: 1, Deletes: 1, Parked: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Ann 10;3 Cid -")
		env.AssertDirtyAndParked(0, 3)
	}, m)
}

func TestKeysWithAllFieldsInAnotherSpellingAreParked(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann", "points", "30")
		env.RunPass()

		env.Do("DEL", "player:1")
		env.SetMarked("player:1", `"name"`, `"Ann"`, `"points"`, "31")
		env.SetMarked("player:4", "nickname", "D", "last_name", "E")
		env.DoMarked("events:1", "XADD", "1-1", `"what"`, `"came"`)

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 3, Upserts: 1, Parked: 2})
		env.AssertRows(flushtest.SelectPlayers, "1 Ann 30;4 - -")
		env.AssertParked("player:1", `\\\"name\\\"`)
		env.AssertParked("events:1 entry 1-1", `\\\"what\\\"`)
	}, flushtest.AllSources()...)

	t.Run("without permission for HKEYS", func(t *testing.T) {
		env, session := flushtest.NewEnvWithOnePlayer(t)
		env.Do("ACL", "SETUSER", "default", "-hkeys")
		env.SetMarked("player:2", "Name", "Bob")
		env.SetMarked("player:3", "NAME", "Cid")

		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 2, Parked: 2})
	})
}
