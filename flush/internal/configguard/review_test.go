package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// mirroredViews copies totals to post.views.
func mirroredViews(keys string) flush.Mapping {
	const takes, adds = false, false
	return flushtest.ViewTotals(keys, takes, adds)
}

// viewsBySQL takes a string for each row, and sets the column views to an expression of it.
func viewsBySQL(expression string) flush.Mapping {
	return flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Name: "post",
		Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}},
		NoRow:  flush.NoRowDrop,
		SQL:    []string{"UPDATE post SET views = " + expression + " WHERE id = :id"},
	}
}

func TestEditThatChangesAMeaningIsPaused(t *testing.T) {
	t.Parallel()
	totals := mirroredViews("views:{id}")
	increments := flushtest.ViewIncrements("views:{id}")
	lastValues := flushtest.LatestViews("views:{id}")
	wider := mirroredViews("views:{id*}")
	for name, tt := range map[string]struct {
		before, after flush.Mapping
		reason        string
		views         string // of the first post, once the edit is accepted
	}{
		"take is added":       {before: totals, after: increments, reason: "twice", views: "10"},
		"take is removed":     {before: increments, after: totals, reason: "replace the totals", views: "5"},
		"merge is removed":    {before: increments, after: lastValues, reason: "merge: add back", views: "5"},
		"merge is added":      {before: lastValues, after: increments, reason: "would add", views: "10"},
		"the pattern differs": {before: increments, after: wider, reason: "replace the totals", views: "5"},
		"sql replaces merge":  {before: increments, after: viewsBySQL(":n"), reason: "does not seem to add", views: "5"},
		"sql is removed": {
			before: viewsBySQL("views + :n"), after: lastValues, reason: "set merge: add", views: "5",
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.before).CreatePosts()
			env.Do("SET", "views:1", 5)
			env.RunPass()
			before := flushtest.QueryText(t, env.DB, flushtest.SelectViews)
			env.Do("SET", "views:1", 5)

			env.EditMappings(tt.after)
			announced, err := env.NewEngine(env.Conn, nil).PreviewPauses(t.Context())
			require.NoError(t, err)
			require.Len(t, announced, 1)
			assert.Contains(t, announced[0].Reason, tt.reason)
			env.AssertPauses()

			laterEdits := [][]flush.Mapping{{tt.after}, {flushtest.Players()}, {flushtest.Players(), tt.after}}
			for _, mappings := range laterEdits {
				env.EditMappings(mappings...)
				env.RunPass()
				env.AssertRows(flushtest.SelectViews, before)
			}
			env.AssertPauses("post*")

			session := env.NewSession()
			env.Resume("post")
			_, err = env.NewEngine(env.Conn, nil).Resync(t.Context(), "post", nil)
			require.NoError(t, err)
			env.RunPassWith(session)
			env.RunPass()
			env.AssertPauses()
			env.AssertRows(flushtest.SelectViews, tt.views+";200;300")

			if tt.before.SQL != nil || tt.after.SQL != nil { // a statement that begins to add is no sign of harm
				return
			}
			env.EditMappings(tt.before) // a worker still has the old config file
			env.RunPass()
			env.AssertPauses("post*")
			env.EditMappings(tt.after)
			env.RunPass()
			env.AssertPauses()
		})
	}
}

func TestHarmlessEditsPauseNothing(t *testing.T) {
	t.Parallel()
	counter := flushtest.ViewIncrements("views:{id}")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), counter, flushtest.Players()).CreatePosts()
	env.RunPass()

	renamed := counter
	renamed.Name = "counter"
	renamed.Keys = "views:{n}"
	renamed.Key = []flush.Column{{Name: "id", Field: "n", Type: flush.Int64}}
	wider := counter
	wider.Keys = "views:{id*}"
	scanned := flushtest.Players()
	scanned.Follow = true
	scanned.Columns = scanned.Columns[:1]
	updater := flushtest.Players()
	updater.Keys = "rank:{id}"
	updater.Write, updater.Create = flush.Update, false
	updater.Absent = flush.AbsentNull

	for _, mappings := range [][]flush.Mapping{
		{scanned, renamed},
		{wider},
		{flushtest.Players(), updater, counter, flushtest.LogQueue()},
		{counter, flushtest.Players()},
	} {
		env.EditMappings(mappings...)
		env.RunPass()
		env.AssertPauses()
	}
}

func TestAcceptanceIsForOneChange(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("views:{id}")).CreatePosts()
	env.RunPass()

	env.EditMappings(flushtest.LatestViews("views:{id}"))
	session := env.NewSession()
	env.Do("SET", "views:1", 5)
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
	env.Resume("post") // ends the operator's pause
	env.RunPassWith(session)
	env.AssertPauses("post*")

	env.Resume("post")
	env.EditMappings(mirroredViews("views:{id}"))
	env.RunPass()
	env.AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "100;200;300")
}

func playCounter() flush.Mapping {
	return flush.Mapping{
		Keys: "plays:{id}", Source: flush.Strings, Take: true, Table: "player",
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "score", Type: flush.Int64, Merge: flush.Add}},
	}
}

func TestSecondMappingThatWouldStopDeletesIsPaused(t *testing.T) {
	t.Parallel()
	mirror := flushtest.Players()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mirror)
	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()

	mirror.Columns = mirror.Columns[:1]
	env.EditMappings(mirror, playCounter())
	env.DeleteMarked("player:1")
	env.RunPass()
	env.AssertPauses("player:1*")

	updater := playCounter() // as the reason advises
	updater.Write = flush.Update
	env.EditMappings(mirror, updater)
	env.PassUntilIdle(env.NewSession())
	env.AssertPauses()
	env.AssertRows(flushtest.SelectPlayers, "")
}

func TestOperatorsPauseOutlastsEdits(t *testing.T) {
	t.Parallel()
	mirror, counter := flushtest.Players(), playCounter()
	counter.Write = flush.Update
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mirror)
	env.RunPass()
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{
		Table: "player", Reason: "a migration",
	}))
	env.SetMarked("player:1", "name", "Ann")

	mirror.Columns = mirror.Columns[:1]
	env.EditMappings(mirror, counter)
	env.RunPass()
	env.AssertPauses("player:1", "player:2")

	env.Resume("player:2")
	env.EditMappings(counter, mirror)
	env.RunPass()
	env.AssertPauses("player:2")

	env.EditMappings(mirror)
	env.RunPass()
	env.AssertPauses("player")
	env.AssertRows(flushtest.SelectPlayers, "")

	env.Resume("player")
	env.RunPass() // brings the marks back
	env.RunPass()
	env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

func TestEditThatStartsDeletingRowsIsPaused(t *testing.T) {
	t.Parallel()
	updates := flushtest.Players()
	updates.Write = flush.Update
	updates.Create = false
	updates.Absent = flush.AbsentNull
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players())
	env.EditMappings(updates)
	env.RunPass()

	env.EditMappings(flushtest.Players())
	env.RunPass()

	env.AssertPauses("player*")
}
