package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestVerifyAndLoadExplainUnsupportedMappings(t *testing.T) {
	t.Parallel()
	daily := absoluteCounts("views", "")
	daily.Keys = "counts:{day}"
	repeatable := customSQL("own", "UPDATE post SET likes = :n WHERE id = :id")
	repeatable.Take, repeatable.Repeatable = false, true
	for reason, mappings := range map[string][]flush.Mapping{
		"lacks the part {day}":           {daily},
		"its own statements":             {repeatable},
		`also writes the column "views"`: {absoluteCounts("views", ""), flushtest.ViewCounts()},
	} {
		t.Run(reason, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), append(mappings, flushtest.LogQueue())...).CreatePosts()
			env.RunPass()

			found := env.Verify(flush.VerifyOptions{Repair: true, Deletes: 1})
			env.AssertContains(found[mappings[0].Name].NotCompared, reason)
			env.AssertContains(found["log"].NotCompared, "take")

			env.Do("FLUSHALL")
			result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
			env.AssertContains(result.Tables[0].Refusal, reason)
			assert.False(t, result.HoldEnded, "the job must stay halted")
			assert.SliceEqual(t, result.Unloaded, []string{mappings[0].Name})
		})
	}
}

// List elements and stream entries are compared like the values of a single row.
func TestVerifyRoundsElementsLikeTheirColumn(t *testing.T) {
	list := flushtest.OneColumnMapping("item", flush.Int64, "price", flush.Float64)
	list.Keys, list.Source = "item:{id}", flush.Lists
	list.Columns[0].Field = "value"
	list.Columns = append(list.Columns, flush.Column{Name: "place", Field: "position", Type: flush.Int64})
	stream := flushtest.OneColumnMapping("entry", flush.Int64, "price", flush.Float64)
	stream.Keys, stream.Source = "entry:{id}", flush.Streams
	stream.Columns = append(stream.Columns, flush.Column{Name: "place", Field: "id", Type: flush.Text})
	mappings := []flush.Mapping{list, stream}

	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		rest := "price DECIMAL(9,2), PRIMARY KEY (id, place)" + flushtest.VersionColumn
		env.Exec("CREATE TABLE item (id BIGINT, place BIGINT, " + rest)
		env.Exec("CREATE TABLE entry (id BIGINT, place VARCHAR(50), " + rest)
		for _, id := range []string{"1", "2"} {
			env.DoMarked("item:"+id, "RPUSH", "1.005", "2.0049")
			env.DoMarked("entry:"+id, "XADD", "1-1", "v", "1.005")
			env.DoMarked("entry:"+id, "XADD", "1-2", "v", "2.0049")
		}

		env.RunPass()
		assertVerified(env, env.Verify(flush.VerifyOptions{}), nil)

		for _, m := range mappings {
			env.Exec("UPDATE " + m.Table + " SET price = 2.01 WHERE id = 2 AND price = 2")
		}
		assertVerified(env, env.Verify(flush.VerifyOptions{}), map[string]flush.Verified{
			"item":  {Keys: 2, Rows: 2, Same: 1, Differ: 1},
			"entry": {Keys: 2, Same: 1, Differ: 1},
		})
	}, mappings...)
}
