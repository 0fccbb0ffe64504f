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
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), c.before).CreatePosts()
			w.Do("SET", "views:1", 5)
			w.RunPass()
			before := flushtest.QueryText(t, w.DB, flushtest.SelectViews)
			w.Do("SET", "views:1", 5)

			w.EditMappings(c.after)
			announced, err := w.NewEngine(w.Conn, nil).PreviewPauses(t.Context())
			require.NoError(t, err)
			require.Len(t, announced, 1)
			assert.Contains(t, announced[0].Reason, c.words)
			w.AssertPauses()
			for _, mappings := range [][]flush.Mapping{{c.after}, {flushtest.Players()}, {flushtest.Players(), c.after}} { // later edits
				w.EditMappings(mappings...)
				w.RunPass()
				w.AssertRows(flushtest.SelectViews, before)
			}
			w.AssertPauses("post*")

			s := w.NewSession()
			w.Resume("post")
			w.RequireNoError(func() error { _, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "post", nil); return err }())
			w.RunPassWith(s)
			w.RunPass()
			w.AssertPauses()
			w.AssertRows(flushtest.SelectViews, c.accepted+";200;300")

			if c.before.SQL != nil || c.after.SQL != nil { // a statement that begins to add is no sign of harm
				return
			}
			w.EditMappings(c.before) // a worker with the old file is left
			w.RunPass()
			w.AssertPauses("post*")
			w.EditMappings(c.after)
			w.RunPass()
			w.AssertPauses()
		})
	}
}

func TestHarmlessEditsPauseNothing(t *testing.T) {
	t.Parallel()
	counter := flushtest.ViewTotals("views:{id}", true, true)
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), counter, flushtest.Players()).CreatePosts()
	w.RunPass()
	renamed, wider, scanned := counter, counter, flushtest.Players()
	renamed.Keys, renamed.Name, renamed.Key = "views:{n}", "counter", []flush.Column{{Name: "id", Field: "n", Type: flush.Int64}}
	wider.Keys = "views:{id*}"
	scanned.Follow, scanned.Columns = true, scanned.Columns[:1]
	updater := flushtest.Players()
	updater.Keys, updater.Write, updater.Create = "rank:{id}", flush.Update, false
	for _, mappings := range [][]flush.Mapping{{scanned, renamed}, {wider}, {flushtest.Players(), updater, counter, flushtest.LogQueue()}, {counter, flushtest.Players()}} {
		w.EditMappings(mappings...)
		w.RunPass()
		w.AssertPauses()
	}
}

func TestAcceptanceIsForOneChange(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
	w.RunPass()
	w.EditMappings(flushtest.ViewTotals("views:{id}", true, false))
	s := w.NewSession()
	w.Do("SET", "views:1", 5)
	w.RequireNoError(w.NewEngine(w.Conn, nil).Pause(t.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
	w.Resume("post") // ends the operator's pause
	w.RunPassWith(s)
	w.AssertPauses("post*")

	w.Resume("post")
	w.EditMappings(flushtest.ViewTotals("views:{id}", false, false))
	w.RunPass()
	w.AssertPauses("post*")
	w.AssertRows(flushtest.SelectViews, "100;200;300")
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
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), mirror)
	w.SetMarked("player:1", "name", "Ann")
	w.RunPass()
	mirror.Columns = mirror.Columns[:1]
	w.EditMappings(mirror, playCounter())
	w.DeleteMarked("player:1")
	w.RunPass()
	w.AssertPauses("player:1*")

	updater := playCounter() // as the reason advises
	updater.Write = flush.Update
	w.EditMappings(mirror, updater)
	w.PassUntilIdle(w.NewSession())
	w.AssertPauses()
	w.AssertRows(flushtest.SelectPlayers, "")
}

func TestOperatorsPauseOutlastsEdits(t *testing.T) {
	t.Parallel()
	mirror, counter := flushtest.Players(), playCounter()
	counter.Write = flush.Update
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), mirror)
	w.RunPass()
	w.RequireNoError(w.NewEngine(w.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
	w.SetMarked("player:1", "name", "Ann")
	mirror.Columns = mirror.Columns[:1]
	w.EditMappings(mirror, counter)
	w.RunPass()
	w.AssertPauses("player:1", "player:2")

	w.Resume("player:2")
	w.EditMappings(counter, mirror)
	w.RunPass()
	w.AssertPauses("player:2")
	w.EditMappings(mirror)
	w.RunPass()
	w.AssertPauses("player")
	w.AssertRows(flushtest.SelectPlayers, "")
	w.Resume("player")
	w.RunPass() // brings the marks back
	w.RunPass()
	w.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

func TestEditThatStartsDeletingRowsIsPaused(t *testing.T) {
	t.Parallel()
	updates := flushtest.Players()
	updates.Write = flush.Update
	updates.Create = false
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players())
	w.EditMappings(updates)
	w.RunPass()
	w.EditMappings(flushtest.Players())
	w.RunPass()
	w.AssertPauses("player*")
}
