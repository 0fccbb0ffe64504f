package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestParked(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[0].Required = true
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		w.SetMarked("player:1", "name", "Ann", "points", "ten")
		w.SetMarked("player:2", "points", "20")
		w.SetMarked("player:x", "name", "Xi")
		w.SetMarked("team:1", "name", "Reds")
		w.SetMarked("player:3", "name", "Cid")
		_, err := w.Producer.Do(t.Context(), "player:4", "RPUSH", "x")
		require.NoError(t, err)
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 6, Upserts: 1, Parked: 5})
		w.AssertRows(flushtest.SelectPlayers, "3 Cid -")
		w.AssertDirtyAndParked(0, 5)
		w.AssertParked("player:1", `"column":"score","reason":"field \"points\": \"ten\" is not a 64-bit integer: correct it, or use the type text"`)
		w.AssertParked("player:2", `"column":"name","reason":"field \"name\": it is missing, but the column is required`)
		w.AssertParked("player:x", `"column":"id"`)
		w.AssertParked("team:1", "no mapping matches")
		w.AssertParked("player:4", "the key is a list, not a hash")

		// A new value repairs a key, and so does a delete. A key that is still bad stays parked.
		w.SetMarked("player:1", "points", "10")
		w.SetMarked("player:2", "points", "21")
		w.DeleteMarked("player:4")
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 3, Upserts: 1, Deletes: 1, Parked: 1})
		w.AssertRows(flushtest.SelectPlayers, "1 Ann 10;3 Cid -")
		w.AssertDirtyAndParked(0, 3)
	}, m)
}

func TestKeysWithAllFieldsInAnotherSpellingAreParked(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		w.SetMarked("player:1", "name", "Ann", "points", "30")
		w.RunPass()
		w.Do("DEL", "player:1")
		w.SetMarked("player:1", `"name"`, `"Ann"`, `"points"`, "31")
		w.SetMarked("player:4", "nickname", "D", "last_name", "E")
		w.DoMarked("events:1", "XADD", "1-1", `"what"`, `"came"`)
		w.AssertStats(w.RunPass(), flush.Stats{Keys: 3, Upserts: 1, Parked: 2})
		w.AssertRows(flushtest.SelectPlayers, "1 Ann 30;4 - -")
		for key, found := range map[string]string{
			"player:1": `\\\"name\\\"`, "events:1 entry 1-1": `\\\"what\\\"`,
		} {
			w.AssertParked(key, found)
		}
	}, flushtest.AllSources()...)
	t.Run("without the right to HKEYS", func(t *testing.T) {
		w, s := flushtest.NewEnvWithOnePlayer(t)
		w.Do("ACL", "SETUSER", "default", "-hkeys")
		w.SetMarked("player:2", "Name", "Bob")
		w.SetMarked("player:3", "NAME", "Cid")
		w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 2, Parked: 2})
	})
}
