package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestEntryIsUnparkedWhenItsCauseIsGone(t *testing.T) {
	t.Parallel()
	id, n := flushtest.Columns("id int64"), flushtest.Columns("n int64")
	mappings := []flush.Mapping{
		{Keys: "whole:{id}", Source: flush.Strings, Follow: true, Table: "whole", Create: true, Key: id, Columns: n},
		{Keys: "fields", Each: &flush.Each{Name: "{id}"}, Missing: flush.Keep, Table: "fields", Create: true, Key: id, Columns: n},
		{
			Keys: "members", Source: flush.Sets, Missing: flush.Delete, Table: "members", Create: true,
			Columns: flushtest.Columns("member int64"),
		},
		{
			Keys: "log:{id}", Source: flush.Streams, Follow: true, Table: "log", Create: true,
			Key: id, Columns: append(flushtest.Columns("entry text id"), n...),
		},
		{
			Keys: "kept:{id}", Source: flush.Strings, Take: true, KeepKeys: true, Table: "kept", Create: true,
			Key: id, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
		},
		{Keys: "queue", Source: flush.Lists, Take: true, Table: "queue", Create: true, Columns: n},
	}
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		s := env.NewSession()
		env.Do("RPUSH", "queue", "bad")
		env.Do("SADD", env.Keys().Changed, "typo:1")

		for _, entryID := range []string{"1-1", "2-1"} { // the same values are parked again when they come back
			env.Do("MSET", "whole:1", "bad", "kept:1", "bad")
			env.Do("HSET", "fields", 1, "bad", 2, 2)
			env.Do("SADD", "members", "12.5 %", 1)
			env.Do("XADD", "log:1", entryID, "n", "bad")
			env.RunPassWith(s)
			env.RunPassWith(s)
			env.AssertDirtyAndParked(0, len(mappings)+1) // one entry per mapping, and the typo

			env.Do("DEL", "whole:1")
			env.Do("SET", "kept:1", 3)
			env.Do("HDEL", "fields", 1)
			env.Do("SREM", "members", "12.5 %")
			env.Do("XDEL", "log:1", entryID)
			env.RunPassWith(s)
			env.AssertDirtyAndParked(0, 2) // the consumed entry and the typo
			env.AssertParked("typo:1", "no mapping matches")
		}
	}, mappings...)
}

// An edit puts a broader mapping first, which parks player:1 because "player" is no integer.
func TestDeleteStaysParkedWhileAnotherMappingHidesItsKey(t *testing.T) {
	t.Parallel()
	deletesMissing := flushtest.Players()
	deletesMissing.Missing = flush.Delete
	broad := flush.Mapping{
		Keys: "{shard}:{id}", Table: "shard", Create: true,
		Key: flushtest.Columns("shard int64", "id int64"), Columns: flushtest.Columns("n int64"),
	}
	for _, tt := range []struct {
		name    string
		players flush.Mapping
		remove  func(env *flushtest.Env)
	}{
		{name: "marked as deleted", players: flushtest.Players(), remove: func(env *flushtest.Env) { env.DeleteMarked("player:1") }},
		{name: "emptied", players: deletesMissing, remove: func(env *flushtest.Env) { env.DoMarked("player:1", "HDEL", "name") }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.players, broad)
			env.SetMarked("player:1", "name", "Ann")
			env.RunPass()
			env.AssertRows(flushtest.SelectPlayers, "1 Ann -")

			wrong := env.WithMappings(broad, tt.players)
			s := wrong.NewSession()
			env.SetMarked("player:1", "name", "Anna")
			wrong.RunPassWith(s)
			tt.remove(env)
			wrong.RunPassWith(s)
			wrong.RunPassWith(s) // looks for parked keys that have left Redis
			env.AssertDirtyAndParked(0, 1)
			env.AssertContains(env.AllParked()[0].Reason, "remove it with flush parked drop")

			env.RunPass()
			env.AssertRows(flushtest.SelectPlayers, "")
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

func TestMisnamedKeyIsUnparkedWhenItIsDeleted(t *testing.T) {
	t.Parallel()
	byName := flush.Mapping{
		Keys: "{kind}:{name}", Except: []string{"player:{name}"}, Table: "named", Create: true,
		Key: flushtest.Columns("kind text", "name text"), Columns: flushtest.Columns("n int64"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), byName)
	s := env.NewSession()
	env.SetMarked("player:ann", "name", "Ann")
	env.RunPassWith(s)
	env.AssertDirtyAndParked(0, 1)

	env.DeleteMarked("player:ann")
	env.RunPassWith(s)
	env.RunPassWith(s) // looks for parked keys that have left Redis

	env.AssertDirtyAndParked(0, 0)
}

func TestVanishedParkedValueIsALoss(t *testing.T) {
	t.Parallel()
	id, n := flushtest.Columns("id int64"), flushtest.Columns("n int64")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t),
		flush.Mapping{Keys: "whole:{id}", Source: flush.Strings, Table: "whole", Create: true, Key: id, Columns: n},
		flush.Mapping{
			Keys: "deleted:{id}", Source: flush.Strings, Missing: flush.Delete, Table: "deleted", Create: true,
			Key: id, Columns: n,
		},
		flush.Mapping{
			Keys: "log:{id}", Source: flush.Streams, Table: "log", Create: true,
			Key: id, Columns: append(flushtest.Columns("entry text id"), n...),
		},
	)
	for _, key := range []string{"whole:1", "whole:2", "whole:3", "whole:4", "deleted:1"} {
		env.DoMarked(key, "SET", "bad")
	}
	env.DoMarked("log:1", "XADD", "1-1", "n", "bad")
	s := env.NewSession()
	env.RunPassWith(s)

	env.DeleteMarked("whole:1") // these three lose nothing
	env.DoMarked("whole:2", "SET", "2")
	env.Do("DEL", "deleted:1")
	env.RunPassWith(s)
	env.AssertDirtyAndParked(0, 3)
	env.AssertLosses()

	env.Do("DEL", "whole:3", "whole:4")
	env.Do("SADD", env.Keys().Changed, "whole:4") // as follow marks a key that expires
	env.DoMarked("log:1", "XADD", "MAXLEN", "1", "2-1", "n", "2")
	env.RunPassWith(s)
	env.AssertDirtyAndParked(0, 0)
	env.AssertLosses("unwritten")
	env.AssertContains(env.ReadStatus().Losses, "3 parked keys or entries have left Redis")
}
