package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// deploy runs a job with the given mappings, in addition to one that never moves.
func deploy(env *flushtest.Env, jobName string, mappings ...flush.Mapping) *flushtest.Env {
	env.T.Helper()
	permanent := flushtest.Players()
	permanent.Keys = jobName + ":{id}"

	env = env.WithJobName(jobName)
	env.EditMappings(append(mappings, permanent)...)
	env.RunPass()
	env.RunPass() // a second review must reach the same result
	return env
}

func TestMappingThatLeavesItsJobIsChecked(t *testing.T) {
	t.Parallel()
	type mappings = []flush.Mapping
	totals, increments := mirroredViews("views:{id}"), flushtest.ViewIncrements("views:{id}")
	latest := flushtest.LatestViews("views:{id*}")
	latest.Table, latest.Write, latest.Create = "latest", "", true
	copies := func(columns ...string) flush.Mapping {
		return flush.Mapping{
			Keys: "post:{id}", Table: "post", Write: flush.Update, Absent: flush.AbsentNull,
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns(columns...),
		}
	}
	addsViews := copies("views int64")
	addsViews.Take = true
	addsViews.Columns[0].Merge = flush.Add

	for name, tt := range map[string]struct {
		before, left, moved mappings
		pauses              []string
	}{
		"take is added":          {before: mappings{totals}, moved: mappings{increments}, pauses: []string{"post*"}},
		"take is removed":        {before: mappings{increments}, moved: mappings{totals}, pauses: []string{"post*"}},
		"merge is removed":       {before: mappings{increments}, moved: mappings{latest}, pauses: []string{"latest*"}},
		"unchanged with take":    {before: mappings{increments}, moved: mappings{increments}},
		"unchanged without take": {before: mappings{totals}, moved: mappings{totals}},
		"unchanged, overlapping": {before: mappings{increments, latest}, moved: mappings{increments, latest}},
		"another field":          {before: mappings{copies("likes int64")}, moved: mappings{addsViews}},
		"take is added to one field": {
			before: mappings{copies("views int64", "likes int64")},
			left:   mappings{copies("likes int64")},
			moved:  mappings{addsViews},
			pauses: []string{"post*"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t)).CreatePosts()
			deploy(env, "old", tt.before...)
			deploy(env, "old", tt.left...)

			deploy(env, "new", tt.moved...).AssertPauses(tt.pauses...)

			deploy(env, "old", tt.left...).AssertPauses()
		})
	}
}

func TestMovedMappingIsComparedWithItsLatestMeaning(t *testing.T) {
	t.Parallel()
	totals, increments := mirroredViews("views:{id}"), flushtest.ViewIncrements("views:{id}")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t)).CreatePosts()
	env.Do("SET", "views:1", 1000)
	deploy(env, "first", totals)
	deploy(env, "first")

	second := deploy(env, "second", increments)
	env.AssertRows(flushtest.SelectViews, "1000;200;300")

	env.Do("SET", "views:1", 1)
	second.Resume("post")
	deploy(env, "second", increments).AssertPauses()
	deploy(env, "second")
	deploy(env, "third", increments).AssertPauses()
	deploy(env, "third")

	env.Do("SET", "views:1", 1)
	deploy(env, "first", totals).AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "1001;200;300")
}
