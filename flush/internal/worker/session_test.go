package worker_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestStaleSession: another worker takes over at each step of a pass.
func TestStaleSession(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		for _, at := range []flushtest.Step{flushtest.StepPage, flushtest.StepRead, flushtest.StepAck} {
			tap := flushtest.NewTap(w)
			stale := w.Begin(w.NewEngine(tap, nil))
			w.SetMarked("player:1", "name", "warm up")
			w.PassOf(stale)

			w.SetMarked("player:1", "name", "old")
			var current *flush.Session
			tap.Before = func(now flushtest.Step, _ []string) error {
				if now == at && current == nil {
					current = w.NewSession()
				}
				return nil
			}
			_, err := stale.Pass(t.Context())
			if at == flushtest.StepAck {
				flushtest.WantFenced(t, err, "Redis has epoch")
				w.WantRows(flushtest.SelectPlayers, "1 old -") // the commit came before the new claim
			} else {
				flushtest.WantFenced(t, err, "is claimed with fence")
				w.WantRows(flushtest.SelectPlayers, "1 warm up -")
			}
			w.WantDirtyAndParked(1, 0) // the mark is left to the new worker
			w.SetMarked("player:1", "name", "new")
			w.WantStats(w.PassOf(current), flush.Stats{Keys: 1, Upserts: 1})
			w.WantRows(flushtest.SelectPlayers, "1 new -")

			w.SetMarked("player:1", "name", "newer")
			_, err = stale.Pass(t.Context())
			flushtest.WantFenced(t, err, "is claimed with fence")

			// Without a row to write, and with a key to park, only Redis can refuse.
			w.PassOf(current)
			w.SetMarked("player:2", "points", "x")
			_, err = stale.Pass(t.Context())
			flushtest.WantFenced(t, err, "Redis has epoch")
			w.WantDirtyAndParked(1, 0)
			w.DeleteMarked("player:1")
			w.DeleteMarked("player:2")
			w.PassOf(current)
		}
	})
}

// TestResurrection: a stale worker has read a value. Before it writes the row, the next worker
// deletes it.
func TestResurrection(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann")
		w.Pass()
		w.SetMarked("player:1", "name", "Amy")
		stale := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
			cfg.Trace.Read = func(int) {
				w.DeleteMarked("player:1")
				w.WantStats(w.Pass(), flush.Stats{Keys: 1, Deletes: 1})
			}
		}))
		_, err := stale.Pass(t.Context())
		flushtest.WantFenced(t, err, "is claimed with fence")
		w.WantRows(flushtest.SelectPlayers, "")
		w.WantDirtyAndParked(0, 0)
	})
}

func TestEpochKeyIsForeign(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	w.Do("SET", w.Keys().Epoch, "x")
	_, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(1))
	if err == nil || errors.Is(err, sqlfence.ErrFenced) || !strings.Contains(err.Error(), w.Keys().Epoch) {
		t.Errorf("%v; want an error with the key", err)
	}
}

// After a database has started to count again, no worker has the epoch of an earlier
// one.
func TestEpochsNeverMeet(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	first := w.NewSession().Epoch()
	if _, err := w.DB.Exec("DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'"); err != nil {
		t.Fatal(err)
	}
	if second := w.NewSession().Epoch(); second <= first {
		t.Errorf("epoch %d after %d", second, first)
	}
}

// TestFenceTableLost: Redis and the database have lost the epoch, and the rows have a later one. The
// worker writes them all the same: the fence decides whether a worker may write, and not the version of
// a row.
func TestFenceTableLost(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.NewSession()
		w.NewSession()
		w.SetMarked("player:1", "name", "Ann")
		w.SetMarked("player:2", "name", "Bob")
		w.Pass() // epoch 3
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'")
		w.Do("DEL", w.Keys().Epoch)

		w.SetMarked("player:1", "name", "Amy")
		w.DeleteMarked("player:2")
		w.WantStats(w.Pass(), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.WantRows(flushtest.SelectPlayers, "1 Amy -")
	})
}

// TestEditedMappingsStrandNoMark: a worker with wrong mappings meets a change and a delete. Then the mappings are
// corrected.
func TestEditedMappingsStrandNoMark(t *testing.T) {
	t.Parallel()
	typo, otherKeys, wide := flushtest.Players(), flushtest.Players(), flushtest.Players()
	typo.Table, otherKeys.Keys = "playr", "gamer:{id}"
	wide.Keys, wide.Table = "p{id*}", "wide"
	for name, tt := range map[string]struct {
		wrong []flush.Mapping
		then  func(w *flushtest.World)
	}{
		"table":   {wrong: []flush.Mapping{typo}},
		"pattern": {wrong: []flush.Mapping{otherKeys}},
		"pattern, and a write that changes nothing": {[]flush.Mapping{otherKeys}, func(w *flushtest.World) {
			w.DoMarked("player:1", "HDEL", "name")
			w.WithMappings(otherKeys).Pass()
			w.DoMarked("player:1", "HDEL", "name")
		}},
		"order":                                  {wrong: []flush.Mapping{wide, flushtest.Players()}},
		"table, resumed with a released version": {[]flush.Mapping{typo}, func(w *flushtest.World) { w.Do("HDEL", w.Keys().Control, "mappings", "pause:playr") }},
		"pattern, with a released version":       {[]flush.Mapping{otherKeys}, func(w *flushtest.World) { w.Do("HDEL", w.Keys().Control, "mappings") }},
		"a deleted set of marks":                 {[]flush.Mapping{typo}, func(w *flushtest.World) { w.Do("DEL", w.Keys().Held("playr")) }},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := flushtest.NewWorldWithAnn(t)
			w.DeleteMarked("player:1")
			w.SetMarked("player:2", "name", "Bob")
			w.WithMappings(tt.wrong...).Pass()
			if tt.then != nil {
				tt.then(w)
			}
			e := w.NewEngine(w.Conn, nil)
			if s, err := e.Status(t.Context()); err != nil || s.Dirty+s.Parked < 2 {
				t.Errorf("the status is %+v, %v; want two keys that are not flushed", s, err)
			}
			s := w.Begin(e)
			w.PassOf(s)
			w.PassOf(s)
			w.WantRows(flushtest.SelectPlayers, "2 Bob -")
			w.WantDirtyAndParked(0, 0)
			if s, err := e.Status(t.Context()); err != nil || s.Pauses != nil || w.Do("EXISTS", w.Keys().Held("playr")) != int64(0) {
				t.Errorf("something of the wrong table is left: %+v, %v", s, err)
			}
		})
	}
}

func TestEditReplaysNoOldValue(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewCounts()
	m.Columns[0].Merge = ""
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m).CreatePosts()
	w.Do("HSET", "views", "post_4", 1)
	w.Pass()
	storetest.Exec(t, w.DB, "INSERT INTO post VALUES (4, 'd', 2, 0)")
	w.Config.Mappings[0].NoRow = flush.NoRowPark
	w.Pass()
	w.WantRows(flushtest.SelectViews, "100;200;300;2")
	w.WantDirtyAndParked(0, 1)
}

func TestMaxBatchMatchesPublicLimit(t *testing.T) {
	if worker.MaxBatch != flush.MaxBatch {
		t.Errorf("worker.MaxBatch is %d, but flush.MaxBatch is %d", worker.MaxBatch, flush.MaxBatch)
	}
}
