package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestEditedMappingsStrandNoMark: a worker with wrong mappings meets a change and a delete. Then the mappings are
// corrected.
func TestEditedMappingsStrandNoMark(t *testing.T) {
	t.Parallel()
	typo, otherKeys, wide := flushtest.Players(), flushtest.Players(), flushtest.Players()
	typo.Table, otherKeys.Keys = "playr", "gamer:{id}"
	wide.Keys, wide.Table = "p{id*}", "wide"
	for name, tt := range map[string]struct {
		wrong []flush.Mapping
		then  func(w *flushtest.Env)
	}{
		"table":   {wrong: []flush.Mapping{typo}},
		"pattern": {wrong: []flush.Mapping{otherKeys}},
		"pattern, and a write that changes nothing": {[]flush.Mapping{otherKeys}, func(w *flushtest.Env) {
			w.DoMarked("player:1", "HDEL", "name")
			w.WithMappings(otherKeys).RunPass()
			w.DoMarked("player:1", "HDEL", "name")
		}},
		"order":                                  {wrong: []flush.Mapping{wide, flushtest.Players()}},
		"table, resumed with a released version": {[]flush.Mapping{typo}, func(w *flushtest.Env) { w.Do("HDEL", w.Keys().Control, "mappings", "pause:playr") }},
		"pattern, with a released version":       {[]flush.Mapping{otherKeys}, func(w *flushtest.Env) { w.Do("HDEL", w.Keys().Control, "mappings") }},
		"a deleted set of marks":                 {[]flush.Mapping{typo}, func(w *flushtest.Env) { w.Do("DEL", w.Keys().Held("playr")) }},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := flushtest.NewEnvWithOnePlayer(t)
			w.DeleteMarked("player:1")
			w.SetMarked("player:2", "name", "Bob")
			w.WithMappings(tt.wrong...).RunPass()
			if tt.then != nil {
				tt.then(w)
			}
			e := w.NewEngine(w.Conn, nil)
			if s, err := e.Status(t.Context()); err != nil || s.Dirty+s.Parked < 2 {
				t.Errorf("the status is %+v, %v; want two keys that are not flushed", s, err)
			}
			s := w.Begin(e)
			w.RunPassWith(s)
			w.RunPassWith(s)
			w.AssertRows(flushtest.SelectPlayers, "2 Bob -")
			w.AssertDirtyAndParked(0, 0)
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
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	w.Do("HSET", "views", "post_4", 1)
	w.RunPass()
	storetest.Exec(t, w.DB, "INSERT INTO post VALUES (4, 'd', 2, 0)")
	w.Config.Mappings[0].NoRow = flush.NoRowPark
	w.RunPass()
	w.AssertRows(flushtest.SelectViews, "100;200;300;2")
	w.AssertDirtyAndParked(0, 1)
}
