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
	working := withEdit(addToArticles("likes:{id}", "likes"), func(m *flush.Mapping) { m.Name = "working" })

	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		createArticles(env)

		env.StartWorker("a", env.Sink, nil)
		env.WaitForStatus("the mappings are reported", func(s flush.Status) bool {
			return slices.ContainsFunc(s.Members, func(m flush.Member) bool { return len(m.Unwritable) >= 2 })
		})

		status := env.ReadStatus()
		assert.Contains(t, status.Members[0].Unwritable["queue"], "shares")
		assert.Contains(t, status.Members[0].Unwritable["copying"], "shares")
		assert.Equal(t, status.Members[0].Unwritable["working"], "")
		assert.Len(t, status.Pauses, 0)
	}, queue, copying, working)
}
