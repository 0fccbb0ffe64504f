package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// TestEditedMappingsStrandNoMark: a worker with wrong mappings meets a change and a delete. Then the mappings are
// corrected.
func TestEditedMappingsStrandNoMark(t *testing.T) {
	t.Parallel()
	typo, otherKeys, wide := players(), players(), players()
	typo.Table, otherKeys.Keys = "playr", "gamer:{id}"
	wide.Keys, wide.Table = "p{id*}", "wide"
	for name, tt := range map[string]struct {
		wrong []flush.Mapping
		then  func(w *world)
	}{
		"table":   {wrong: []flush.Mapping{typo}},
		"pattern": {wrong: []flush.Mapping{otherKeys}},
		"pattern, and a write that changes nothing": {[]flush.Mapping{otherKeys}, func(w *world) {
			w.change("player:1", "HDEL", "name")
			w.withMappings(otherKeys).pass()
			w.change("player:1", "HDEL", "name")
		}},
		"order":                                  {wrong: []flush.Mapping{wide, players()}},
		"table, resumed with a released version": {[]flush.Mapping{typo}, func(w *world) { w.do("HDEL", w.keys().Control, "mappings", "pause:playr") }},
		"pattern, with a released version":       {[]flush.Mapping{otherKeys}, func(w *world) { w.do("HDEL", w.keys().Control, "mappings") }},
		"a deleted set of marks":                 {[]flush.Mapping{typo}, func(w *world) { w.do("DEL", w.keys().Held("playr")) }},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := flushedAnn(t)
			w.remove("player:1")
			w.set("player:2", "name", "Bob")
			w.withMappings(tt.wrong...).pass()
			if tt.then != nil {
				tt.then(w)
			}
			e := w.engine(w.conn, nil)
			if s, err := e.Status(t.Context()); err != nil || s.Dirty+s.Parked < 2 {
				t.Errorf("the status is %+v, %v; want two keys that are not flushed", s, err)
			}
			s := w.begin(e)
			w.passOf(s)
			w.passOf(s)
			w.rows(allPlayers, "2 Bob -")
			w.status(0, 0)
			if s, err := e.Status(t.Context()); err != nil || s.Pauses != nil || w.do("EXISTS", w.keys().Held("playr")) != int64(0) {
				t.Errorf("something of the wrong table is left: %+v, %v", s, err)
			}
		})
	}
}

// withMappings returns the same world with an edited file. It creates no table.
func (w *world) withMappings(mappings ...flush.Mapping) *world {
	edited := *w
	edited.cfg.Mappings = mappings
	edited.sink = edited.newSink(w.db)
	return &edited
}

// The digests of a table can have keys of its former pattern. Their rows are not this scan's to delete.
func TestScanAfterAnEditedPattern(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t, scannedPlayers())
	w.do("RENAME", "player:1", "gamer:1")
	m := scannedPlayers()
	m.Keys = "gamer:{id}"
	w = w.withMappings(m)
	w.want(w.scanAndPass(w.session()), flush.Stats{Keys: 1, Upserts: 1})
	w.rows(allPlayers, "1 Ann 1000")
}

// The value of the key is the same as before, so its digest alone would not bring the row up to date.
func TestScanAfterAnEditedColumn(t *testing.T) {
	t.Parallel()
	wrong := scannedPlayers()
	wrong.Columns[0].Nulls = []string{"Ann"}
	w, _ := flushedAnn(t, wrong)
	w.rows(allPlayers, "1 - 1000")
	w = w.withMappings(scannedPlayers())
	w.scanAndPass(w.session())
	w.rows(allPlayers, "1 Ann 1000")
}
