package configguard_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

const (
	articleCount = 10
	sumOfViews   = "SELECT sum(views) FROM article"
)

// createArticles creates articles with 1,000 views each.
func createArticles(env *flushtest.Env) *flushtest.Env {
	env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, views bigint)")
	for id := range articleCount {
		env.Exec(fmt.Sprintf("INSERT INTO article VALUES (%d, 1000)", id))
	}
	return env
}

// articleViews consumes a string for each article, with the merge rule of rule.
func articleViews(rule flush.Column) flush.Mapping {
	m := flushtest.ViewIncrements("views:{id}")
	m.Table = "article"
	m.Columns[0].Merge = rule.Merge
	m.Columns[0].Overwrite = rule.Overwrite
	return m
}

// The pause is one that release 0.16 stored, next to a record that says "merge: add".
func TestMappingPausedForCollapsingTotalsContinuesWithAnyMergeRule(t *testing.T) {
	t.Parallel()
	const pause = `{"table":"article","change":"0123456789ab","reason":"the values for column views look like deltas, ` +
		`and would overwrite its totals, such as 1000 with 3 from \"views:7\"; set merge: add"}`

	for name, tt := range map[string]struct {
		rule flush.Column
		want string
	}{
		"merge: add":     {rule: flush.Column{Merge: flush.Add}, want: "10030"},
		"merge: max":     {rule: flush.Column{Merge: flush.Max}, want: "10000"},
		"merge: replace": {rule: flush.Column{Overwrite: true}, want: "30"},
	} {
		t.Run(name, func(t *testing.T) {
			env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t), articleViews(flush.Column{Merge: flush.Add})))
			env.RunPass()
			env.Do("HSET", env.Keys().Control, "pause:article", pause)
			env.DoMany(articleCount, func(id int) []any { return []any{"SET", fmt.Sprint("views:", id), 3} })

			env.EditMappings(articleViews(tt.rule))
			env.RunPass()

			env.AssertPauses()
			env.AssertRows(sumOfViews, tt.want)
			env.AssertReply("0", "EXISTS", "views:7")
		})
	}
}

func TestMergeReplaceDoesNotConfirmRemovalOfMergeAdd(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("views:{id}")).CreatePosts()
	env.RunPass()
	latest := flushtest.LatestViews("views:{id}")
	latest.Columns[0].Overwrite = true
	env.EditMappings(latest)

	env.RunPass()
	env.RunPass()

	env.AssertPauses("post*")
}
