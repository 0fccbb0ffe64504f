package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestMappingsThatCannotBeJudgedOrLoaded(t *testing.T) {
	t.Parallel()
	daily, repeatable := absoluteCounts("views", ""), ownStatement("own", "UPDATE post SET likes = :n WHERE id = :id")
	daily.Keys, repeatable.Take, repeatable.Repeatable = "counts:{day}", false, true
	for reason, mappings := range map[string][]flush.Mapping{
		"lacks the part {day}":           {daily},
		"its own statements":             {repeatable},
		`also writes the column "views"`: {absoluteCounts("views", ""), flushtest.ViewCounts()},
	} {
		env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), append(mappings, flushtest.LogQueue())...).CreatePosts()
		env.RunPass()
		found := env.Verify(flush.VerifyOptions{Repair: true, Deletes: 1})
		env.AssertContains(found[mappings[0].Name].NotCompared, reason)
		env.AssertContains(found["log"].NotCompared, "take")
		env.Do("FLUSHALL")
		result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
		env.AssertContains(result.Tables[0].Refusal, reason)
		assert.False(t, result.HoldEnded, reason)
		assert.SliceEqual(t, result.Unloaded, []string{mappings[0].Name}, reason)
	}
}

// TestExistingElements: elements and entries are compared like the values of a single row.
func TestExistingElements(t *testing.T) {
	ms := []flush.Mapping{flushtest.OneColumnMapping("item", flush.Int64, "price", flush.Float64), flushtest.OneColumnMapping("entry", flush.Int64, "price", flush.Float64)}
	ms[0].Keys, ms[0].Source, ms[0].Columns[0].Field = "item:{id}", flush.Lists, "value"
	ms[0].Columns = append(ms[0].Columns, flush.Column{Name: "place", Field: "position", Type: flush.Int64})
	ms[1].Keys, ms[1].Source = "entry:{id}", flush.Streams
	ms[1].Columns = append(ms[1].Columns, flush.Column{Name: "place", Field: "id", Type: flush.Text})
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, "CREATE TABLE item (id BIGINT, place BIGINT, price DECIMAL(9,2), PRIMARY KEY (id, place)"+flushtest.VersionColumn)
		storetest.Exec(t, env.DB, "CREATE TABLE entry (id BIGINT, place VARCHAR(50), price DECIMAL(9,2), PRIMARY KEY (id, place)"+flushtest.VersionColumn)
		for _, id := range []string{"1", "2"} {
			env.DoMarked("item:"+id, "RPUSH", "1.005", "2.0049")
			env.DoMarked("entry:"+id, "XADD", "1-1", "v", "1.005")
			env.DoMarked("entry:"+id, "XADD", "1-2", "v", "2.0049")
		}
		env.RunPass()
		wantVerified(env, env.Verify(flush.VerifyOptions{}), nil)
		for _, m := range ms {
			storetest.Exec(t, env.DB, "UPDATE "+m.Table+" SET price = 2.01 WHERE id = 2 AND price = 2")
		}
		wantVerified(env, env.Verify(flush.VerifyOptions{}), map[string]flush.Verified{"item": {Keys: 2, Rows: 2, Same: 1, Differ: 1}, "entry": {Keys: 2, Same: 1, Differ: 1}})
	}, ms...)
}
