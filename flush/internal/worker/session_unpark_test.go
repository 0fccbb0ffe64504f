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
		{Keys: "fields", Each: &flush.Each{Name: "{id}"}, Table: "fields", Create: true, Key: id, Columns: n},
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
