package configguard_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	articleCount = 10
	sumOfViews   = "SELECT sum(views) FROM article"
)

// articleViews consumes a string for each article, and has no merge rule.
func articleViews() flush.Mapping {
	m := flushtest.LatestViews("views:{id}")
	m.Table = "article"
	return m
}

// createArticles creates articles with 1,000 views and 1 like each.
func createArticles(env *flushtest.Env) *flushtest.Env {
	env.Exec("CREATE TABLE article (id bigint PRIMARY KEY, views bigint, likes bigint)")
	for id := range articleCount {
		env.Exec(fmt.Sprintf("INSERT INTO article VALUES (%d, 1000, 1)", id))
	}
	return env
}

func setViews(env *flushtest.Env, views int) {
	env.DoMany(articleCount, func(id int) []any { return []any{"SET", fmt.Sprint("views:", id), views} })
}

func TestCollapsingTotalsPauseNewMapping(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		createArticles(env).RunPass() // a worker that has seen no entries proves nothing
		setViews(env, 3)

		for range 2 { // the second worker must keep the pause
			env.RunPass()

			pauses := env.ReadStatus().Pauses
			require.Len(t, pauses, 1)
			assert.Contains(t, pauses[0].Reason, "1000 with 3")
			assert.Contains(t, pauses[0].Reason, "set merge: add")
			env.AssertRows(sumOfViews, "10000")
			env.AssertReply("3", "GET", "views:7")
		}
	}, articleViews())
}

func TestEachRemedyEndsPauseForCollapsingTotals(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		column  flush.Column
		resumes bool
		want    string
	}{
		"merge: add":     {column: flush.Column{Merge: flush.Add}, want: "10030"},
		"merge: max":     {column: flush.Column{Merge: flush.Max}, want: "10000"},
		"merge: replace": {column: flush.Column{Overwrite: true}, want: "30"},
		"resume":         {resumes: true, want: "30"},
	} {
		t.Run(name, func(t *testing.T) {
			env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t), articleViews()))
			setViews(env, 3)
			env.RunPass()
			env.AssertPauses("article*")

			edited := articleViews()
			edited.Columns[0].Merge = tt.column.Merge
			edited.Columns[0].Overwrite = tt.column.Overwrite
			env.EditMappings(edited)
			if tt.resumes {
				env.Resume("article")
			}
			env.RunPass()

			env.AssertPauses()
			env.AssertRows(sumOfViews, tt.want)
			env.AssertReply("0", "EXISTS", "views:7")
		})
	}
}

func TestPauseForCollapsingTotalsSurvivesRename(t *testing.T) {
	t.Parallel()
	views := articleViews()
	env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t)))
	setViews(env, 3)
	deploy(env, "old", views).AssertPauses("article*")

	deploy(env, "new", views).AssertPauses("article*")
	views.Columns[0].Merge = flush.Add
	deploy(env, "new", views).AssertPauses()

	env.AssertRows(sumOfViews, "10030")
}

func TestCollapsesAddUpAcrossPasses(t *testing.T) {
	t.Parallel()
	env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t), articleViews()))
	session := env.NewSession()

	for id := range articleCount {
		env.Do("SET", fmt.Sprint("views:", id), 3)
		env.RunPassWith(session)
	}
	env.AssertPauses("article*")
	env.AssertRows("SELECT count(*) FROM article WHERE views = 3", "4")

	env.Resume("article")
	env.PassUntilIdle(session)
	env.AssertPauses()
	env.AssertRows(sumOfViews, "30")
}

// The likes are too few to collapse, but they are deltas too.
func TestAllCountersOfPausedMappingMayGetMergeAdd(t *testing.T) {
	t.Parallel()
	stats := articleViews()
	stats.Source = flush.Hashes
	stats.Columns = flushtest.Columns("views int64", "likes int64")
	env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t), stats))
	env.DoMany(articleCount, func(id int) []any { return []any{"HSET", fmt.Sprint("views:", id), "views", 3, "likes", 1} })
	env.RunPass()
	env.AssertPauses("article*")

	stats.Columns[0].Merge = flush.Add
	stats.Columns[1].Merge = flush.Add
	env.EditMappings(stats)
	env.RunPass()

	env.AssertPauses()
	env.AssertRows(sumOfViews, "10030")
	env.AssertRows("SELECT sum(likes) FROM article", "20")
}

func TestNewMappingConsumesAbsoluteValues(t *testing.T) {
	t.Parallel()
	for name, views := range map[string][]int{
		"slightly lower":      {997, 997, 997, 997, 997, 997},
		"reset":               {0, 0, 0, 0, 0, 0},
		"too few to tell":     {3, 3, 3, 3},
		"some are increasing": {3, 3, 3, 3, 3, 2000, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t), articleViews()))
			env.DoMany(len(views), func(id int) []any { return []any{"SET", fmt.Sprint("views:", id), views[id]} })

			env.RunPass()

			env.AssertPauses()
			env.AssertRows("SELECT count(*) FROM article WHERE views <> 1000", fmt.Sprint(len(views)))
		})
	}
}

func TestMappingThatHasRunKeepsOverwriting(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*flushtest.Env){
		"restart": func(*flushtest.Env) {},
		"rename":  func(env *flushtest.Env) { env.Config.Job = "renamed" },
		"emptied Redis": func(env *flushtest.Env) {
			env.Config.AcceptEmpty = true
			env.Do("FLUSHALL")
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := createArticles(flushtest.NewEnv(t, flushtest.StartRedis(t), articleViews()))
			setViews(env, 900)
			env.RunPass()

			event(env)
			setViews(env, 3)
			env.RunPass()

			env.AssertPauses()
			env.AssertRows(sumOfViews, "30")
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
