package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPlanIgnoresTheClockOfUnchangedEntries(t *testing.T) {
	t.Parallel()
	now := flush.Now
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{player}"}, Missing: flush.Keep, Table: "scores",
		Key: flushtest.Columns("player text"),
		Columns: []flush.Column{
			{Name: "points", Field: "score", Type: flush.Int64},
			{Name: "updated_at", Type: flush.Timestamp, Default: &now},
		},
	})
	env.Exec("CREATE TABLE scores (player TEXT PRIMARY KEY, points INTEGER, updated_at TEXT DEFAULT '2020-01-01 00:00:00')",
		"INSERT INTO scores (player, points) VALUES ('ann', 1), ('bob', 2), ('cat', 3)")
	env.Do("ZADD", "board", 1, "ann", 2, "bob", 9, "cat")

	plan := env.FirstPlan()

	assert.Equal(t, plan.Update, 1)
	assert.Equal(t, plan.Same, 2)
}
