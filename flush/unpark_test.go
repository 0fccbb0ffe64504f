package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

func TestParkedEntryGoesWithItsCause(t *testing.T) {
	t.Parallel()
	id, n := columnsOf("id int64"), columnsOf("n int64")
	mappings := []flush.Mapping{
		{Keys: "whole:{id}", Source: flush.Strings, Follow: true, Table: "whole", Create: true, Key: id, Columns: n},
		{Keys: "fields", Each: &flush.Each{Name: "{id}"}, Table: "fields", Create: true, Key: id, Columns: n},
		{Keys: "members", Source: flush.Sets, Missing: flush.Delete, Table: "members", Create: true, Columns: columnsOf("member int64")},
		{Keys: "log:{id}", Source: flush.Streams, Follow: true, Table: "log", Create: true, Key: id, Columns: append(columnsOf("entry text id"), n...)},
		{Keys: "kept:{id}", Source: flush.Strings, Take: true, KeepKeys: true, Table: "kept", Create: true, Key: id, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}}},
		{Keys: "queue", Source: flush.Lists, Take: true, Table: "queue", Create: true, Columns: n},
	}
	eachRedis(t, func(t *testing.T, w *world) {
		s := w.session()
		w.do("RPUSH", "queue", "bad")
		w.do("SADD", w.keys().Changed, "typo:1")
		for _, entryID := range []string{"1-1", "2-1"} { // the same values are parked again when they come back
			w.do("MSET", "whole:1", "bad", "kept:1", "bad")
			w.do("HSET", "fields", 1, "bad", 2, 2)
			w.do("SADD", "members", "12.5 %", 1)
			w.do("XADD", "log:1", entryID, "n", "bad")
			w.passOf(s)
			w.passOf(s)
			w.status(0, 7)

			w.do("DEL", "whole:1")
			w.do("SET", "kept:1", 3)
			w.do("HDEL", "fields", 1)
			w.do("SREM", "members", "12.5 %")
			w.do("XDEL", "log:1", entryID)
			w.passOf(s)
			w.status(0, 2)
			w.parked("typo:1", "no mapping fits")
		}
	}, mappings...)
}

func TestVanishedParkedValueIsALoss(t *testing.T) {
	t.Parallel()
	id, n := columnsOf("id int64"), columnsOf("n int64")
	w := newWorld(t, realRedis(t),
		flush.Mapping{Keys: "whole:{id}", Source: flush.Strings, Table: "whole", Create: true, Key: id, Columns: n},
		flush.Mapping{Keys: "deleted:{id}", Source: flush.Strings, Missing: flush.Delete, Table: "deleted", Create: true, Key: id, Columns: n},
		flush.Mapping{Keys: "log:{id}", Source: flush.Streams, Table: "log", Create: true, Key: id, Columns: append(columnsOf("entry text id"), n...)},
	)
	for _, key := range []string{"whole:1", "whole:2", "whole:3", "whole:4", "deleted:1"} {
		w.change(key, "SET", "bad")
	}
	w.change("log:1", "XADD", "1-1", "n", "bad")
	s := w.session()
	w.passOf(s)
	w.remove("whole:1") // these three lose nothing
	w.change("whole:2", "SET", "2")
	w.do("DEL", "deleted:1")
	w.passOf(s)
	w.status(0, 3)
	w.wantLosses()

	w.do("DEL", "whole:3", "whole:4")
	w.do("SADD", w.keys().Changed, "whole:4") // as follow marks a key that expires
	w.change("log:1", "XADD", "MAXLEN", "1", "2-1", "n", "2")
	w.passOf(s)
	w.status(0, 0)
	w.wantLosses("unwritten")
	w.wantText(w.readStatus().Losses, "3 parked keys or entries have left Redis")
}
