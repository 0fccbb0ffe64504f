package flush_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestWorkerReportsMissingColumnBeforeFirstChange(t *testing.T) {
	t.Parallel()
	queue := flush.Mapping{
		Name: "queue", Keys: "queue", Source: flush.Lists, Each: &flush.Each{Value: "json"}, Take: true,
		Values: flushtest.Columns("id int64", "shares int64"),
		SQL:    []string{"INSERT INTO article (id, shares) VALUES (:id, :shares)"},
	}
	copying := withEdit(copyToArticles("shares int64"), func(m *flush.Mapping) { m.Name = "copying" })
	tableless := withEdit(queue, func(m *flush.Mapping) {
		m.Name = "tableless"
		m.Keys = "drafts"
		m.SQL = []string{"INSERT INTO draft (id, shares) VALUES (:id, :shares)"}
	})
	working := withEdit(addToArticles("likes:{id}", "likes"), func(m *flush.Mapping) { m.Name = "working" })

	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		createArticles(env)

		env.StartWorker("a", env.Sink, nil)
		env.WaitForStatus("the mappings are reported", func(s flush.Status) bool {
			return slices.ContainsFunc(s.Members, func(m flush.Member) bool { return len(m.Unwritable) >= 3 })
		})

		status := env.ReadStatus()
		assert.Contains(t, status.Members[0].Unwritable["queue"], "shares")
		assert.Contains(t, status.Members[0].Unwritable["copying"], "shares")
		assert.Contains(t, status.Members[0].Unwritable["tableless"], "draft")
		assert.Equal(t, status.Members[0].Unwritable["working"], "")
		assert.Len(t, status.Pauses, 0)
	}, queue, copying, tableless, working)
}

// PostgreSQL's EXPLAIN checks the privileges of the current role, so the probe rejects a statement that would work:
// https://www.postgresql.org/docs/current/sql-explain.html
func TestMappingThatSwitchesRolesIsNotReported(t *testing.T) {
	t.Parallel()
	switching := flush.Mapping{
		Name: "switching", Keys: "views:{id}", Repeatable: true,
		Values: flushtest.Columns("id int64", "views int64"),
		SQL: []string{
			"SELECT set_config('role', 'none', true)",
			"UPDATE post SET views = :views WHERE id = :id",
		},
	}
	tableless := withEdit(switching, func(m *flush.Mapping) {
		m.Name = "tableless"
		m.Keys = "drafts:{id}"
		m.SQL = []string{"UPDATE draft SET views = :views WHERE id = :id"}
	})

	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Exec("DO $$ BEGIN CREATE ROLE switcher; EXCEPTION WHEN duplicate_object THEN END $$",
			"GRANT ALL ON lockkeeper_fence TO switcher")
		env.DB.SetMaxOpenConns(1) // SET ROLE applies to one connection
		env.Exec("SET ROLE switcher")

		env.StartWorker("a", env.Sink, nil)
		env.WaitForStatus("both mappings have been probed", func(s flush.Status) bool {
			return slices.ContainsFunc(s.Members, func(m flush.Member) bool { return m.Unwritable["tableless"] != "" })
		})

		assert.Equal(t, env.ReadStatus().Members[0].Unwritable["switching"], "")
	}, switching, tableless)
}
