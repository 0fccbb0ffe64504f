package meaning_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// viewsBySQL takes a string for each row, and sets the column views to an expression of it.
func viewsBySQL(expression string) flush.Mapping {
	return flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Name: "post",
		Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}},
		SQL:    []string{"UPDATE post SET views = " + expression + " WHERE id = :id"},
	}
}

func TestEditThatChangesAMeaningIsPaused(t *testing.T) {
	t.Parallel()
	totals, increments, lastValues := flushtest.ViewTotals("views:{id}", false, false), flushtest.ViewTotals("views:{id}", true, true), flushtest.ViewTotals("views:{id}", true, false)
	wider := flushtest.ViewTotals("views:{id*}", false, false)
	for name, c := range map[string]struct {
		before, after flush.Mapping
		words         string
		accepted      string // the views of the first post afterwards
	}{
		"take is added":       {totals, increments, "twice", "10"},
		"take is removed":     {increments, totals, "replace the totals", "5"},
		"merge is removed":    {increments, lastValues, "merge: add back", "5"},
		"merge is added":      {lastValues, increments, "would add", "10"},
		"the pattern differs": {increments, wider, "replace the totals", "5"},
		"sql replaces merge":  {increments, viewsBySQL(":n"), "does not seem to add", "5"},
		"sql is removed":      {viewsBySQL("views + :n"), lastValues, "set merge: add", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), c.before).CreatePosts()
			env.Do("SET", "views:1", 5)
			env.RunPass()
			before := flushtest.QueryText(t, env.DB, flushtest.SelectViews)
			env.Do("SET", "views:1", 5)

			env.EditMappings(c.after)
			announced, err := env.NewEngine(env.Conn, nil).PreviewPauses(t.Context())
			require.NoError(t, err)
			require.Len(t, announced, 1)
			assert.Contains(t, announced[0].Reason, c.words)
			env.AssertPauses()
			for _, mappings := range [][]flush.Mapping{{c.after}, {flushtest.Players()}, {flushtest.Players(), c.after}} { // later edits
				env.EditMappings(mappings...)
				env.RunPass()
				env.AssertRows(flushtest.SelectViews, before)
			}
			env.AssertPauses("post*")

			s := env.NewSession()
			env.Resume("post")
			env.RequireNoError(func() error { _, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "post", nil); return err }())
			env.RunPassWith(s)
			env.RunPass()
			env.AssertPauses()
			env.AssertRows(flushtest.SelectViews, c.accepted+";200;300")

			if c.before.SQL != nil || c.after.SQL != nil { // a statement that begins to add is no sign of harm
				return
			}
			env.EditMappings(c.before) // a worker with the old file is left
			env.RunPass()
			env.AssertPauses("post*")
			env.EditMappings(c.after)
			env.RunPass()
			env.AssertPauses()
		})
	}
}

func TestHarmlessEditsPauseNothing(t *testing.T) {
	t.Parallel()
	counter := flushtest.ViewTotals("views:{id}", true, true)
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), counter, flushtest.Players()).CreatePosts()
	env.RunPass()
	renamed, wider, scanned := counter, counter, flushtest.Players()
	renamed.Keys, renamed.Name, renamed.Key = "views:{n}", "counter", []flush.Column{{Name: "id", Field: "n", Type: flush.Int64}}
	wider.Keys = "views:{id*}"
	scanned.Follow, scanned.Columns = true, scanned.Columns[:1]
	updater := flushtest.Players()
	updater.Keys, updater.Write, updater.Create = "rank:{id}", flush.Update, false
	for _, mappings := range [][]flush.Mapping{{scanned, renamed}, {wider}, {flushtest.Players(), updater, counter, flushtest.LogQueue()}, {counter, flushtest.Players()}} {
		env.EditMappings(mappings...)
		env.RunPass()
		env.AssertPauses()
	}
}

func TestAcceptanceIsForOneChange(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
	env.RunPass()
	env.EditMappings(flushtest.ViewTotals("views:{id}", true, false))
	s := env.NewSession()
	env.Do("SET", "views:1", 5)
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
	env.Resume("post") // ends the operator's pause
	env.RunPassWith(s)
	env.AssertPauses("post*")

	env.Resume("post")
	env.EditMappings(flushtest.ViewTotals("views:{id}", false, false))
	env.RunPass()
	env.AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "100;200;300")
}

func playCounter() flush.Mapping {
	return flush.Mapping{
		Keys: "plays:{id}", Source: flush.Strings, Take: true, Table: "player",
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "score", Type: flush.Int64, Merge: flush.Add}},
	}
}

func TestSecondMappingEndsNoDeletes(t *testing.T) {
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
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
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
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players())
	env.EditMappings(updates)
	env.RunPass()
	env.EditMappings(flushtest.Players())
	env.RunPass()
	env.AssertPauses("player*")
}
