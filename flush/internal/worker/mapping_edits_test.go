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
		then  func(env *flushtest.Env)
	}{
		"table":   {wrong: []flush.Mapping{typo}},
		"pattern": {wrong: []flush.Mapping{otherKeys}},
		"pattern, and a write that changes nothing": {[]flush.Mapping{otherKeys}, func(env *flushtest.Env) {
			env.DoMarked("player:1", "HDEL", "name")
			env.WithMappings(otherKeys).RunPass()
			env.DoMarked("player:1", "HDEL", "name")
		}},
		"order":                                  {wrong: []flush.Mapping{wide, flushtest.Players()}},
		"table, resumed with a released version": {[]flush.Mapping{typo}, func(env *flushtest.Env) { env.Do("HDEL", env.Keys().Control, "mappings", "pause:playr") }},
		"pattern, with a released version":       {[]flush.Mapping{otherKeys}, func(env *flushtest.Env) { env.Do("HDEL", env.Keys().Control, "mappings") }},
		"a deleted set of marks":                 {[]flush.Mapping{typo}, func(env *flushtest.Env) { env.Do("DEL", env.Keys().Held("playr")) }},
	} {
		t.Run(name, func(t *testing.T) {
			env, _ := flushtest.NewEnvWithOnePlayer(t)
			env.DeleteMarked("player:1")
			env.SetMarked("player:2", "name", "Bob")
			env.WithMappings(tt.wrong...).RunPass()
			if tt.then != nil {
				tt.then(env)
			}
			e := env.NewEngine(env.Conn, nil)
			if s, err := e.Status(t.Context()); err != nil || s.Dirty+s.Parked < 2 {
				t.Errorf("the status is %+v, %v; want two keys that are not flushed", s, err)
			}
			s := env.Begin(e)
			env.RunPassWith(s)
			env.RunPassWith(s)
			env.AssertRows(flushtest.SelectPlayers, "2 Bob -")
			env.AssertDirtyAndParked(0, 0)
			if s, err := e.Status(t.Context()); err != nil || s.Pauses != nil || env.Do("EXISTS", env.Keys().Held("playr")) != int64(0) {
				t.Errorf("something of the wrong table is left: %+v, %v", s, err)
			}
		})
	}
}

func TestEditReplaysNoOldValue(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewCounts()
	m.Columns[0].Merge = ""
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	env.Do("HSET", "views", "post_4", 1)
	env.RunPass()
	storetest.Exec(t, env.DB, "INSERT INTO post VALUES (4, 'd', 2, 0)")
	env.Config.Mappings[0].NoRow = flush.NoRowPark
	env.RunPass()
	env.AssertRows(flushtest.SelectViews, "100;200;300;2")
	env.AssertDirtyAndParked(0, 1)
}
