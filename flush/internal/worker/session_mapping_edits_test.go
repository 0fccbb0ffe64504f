package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A worker with wrong mappings encounters an update and a delete. Both are flushed once the mappings are corrected.
func TestEditedMappingsStrandNoMark(t *testing.T) {
	t.Parallel()
	typo, otherKeys, wide := flushtest.Players(), flushtest.Players(), flushtest.Players()
	typo.Table = "playr"
	otherKeys.Keys = "gamer:{id}"
	wide.Keys, wide.Table = "p{id*}", "wide"
	for name, tt := range map[string]struct {
		wrong []flush.Mapping
		then  func(env *flushtest.Env)
	}{
		"table":   {wrong: []flush.Mapping{typo}},
		"pattern": {wrong: []flush.Mapping{otherKeys}},
		"pattern, and a write that changes nothing": {wrong: []flush.Mapping{otherKeys}, then: func(env *flushtest.Env) {
			env.DoMarked("player:1", "HDEL", "name")
			env.WithMappings(otherKeys).RunPass()
			env.DoMarked("player:1", "HDEL", "name")
		}},
		"order": {wrong: []flush.Mapping{wide, flushtest.Players()}},
		"table, resumed with a released version": {
			wrong: []flush.Mapping{typo},
			then:  func(env *flushtest.Env) { env.Do("HDEL", env.Keys().Control, "mappings", "pause:playr") },
		},
		"pattern, with a released version": {
			wrong: []flush.Mapping{otherKeys},
			then:  func(env *flushtest.Env) { env.Do("HDEL", env.Keys().Control, "mappings") },
		},
		"a deleted set of marks": {
			wrong: []flush.Mapping{typo},
			then:  func(env *flushtest.Env) { env.Do("DEL", env.Keys().Held("playr")) },
		},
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
			status, err := e.Status(t.Context())
			assert.NoError(t, err)
			assert.GreaterOrEqual(t, status.Dirty+status.Parked, 2, "both keys must count as unflushed")

			s := env.Begin(e)
			env.RunPassWith(s)
			env.RunPassWith(s)

			env.AssertRows(flushtest.SelectPlayers, "2 Bob -")
			env.AssertDirtyAndParked(0, 0)
			status, err = e.Status(t.Context())
			assert.NoError(t, err)
			assert.True(t, status.Pauses == nil, "the wrong table's pause must be gone", status.Pauses)
			env.AssertReply("0", "EXISTS", env.Keys().Held("playr"))
		})
	}
}

func TestEditReplaysNoOldValue(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewCounts()
	m.Columns[0].Merge = ""
	m.Columns[0].Overwrite = true
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	env.Do("HSET", "views", "post_4", 1)
	env.RunPass()

	env.Exec("INSERT INTO post VALUES (4, 'd', 2, 0)")
	env.Config.Mappings[0].NoRow = flush.NoRowPark
	env.RunPass()

	env.AssertRows(flushtest.SelectViews, "100;200;300;2")
	env.AssertDirtyAndParked(0, 1)
}
