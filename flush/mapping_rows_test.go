package flush_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func hourlyHits() flush.Mapping {
	return flush.Mapping{
		Keys: "hits:{id}:{hour}", Source: flush.Strings, Scan: time.Hour, Table: "hits", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "hour", Type: flush.Timestamp, StoredIn: "UTC"}},
		Columns: flushtest.Columns("n int64"),
	}
}

func TestTotalWithTimestampKeyIsCopiedButNeverDeleted(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		env.Do("MSET", "hits:7:2026030114", 5, "hits:7:2026-03-01T15", 7)
		env.ScanAndPass(session)

		env.DeleteMarked("hits:7:2026030114")
		env.Do("INCR", "hits:7:2026-03-01T15")
		env.ScanAndPass(session)
		loaded := env.Load(flush.LoadOptions{})

		env.AssertRows("SELECT n FROM hits ORDER BY hour", "5;8")
		assert.NotEqual(t, loaded.Tables[0].Refusal, "")
		env.AssertReply("[hits:7:2026-03-01T15]", "KEYS", "hits:*")
	}, hourlyHits())
}

func TestTimestampKeyIsRejectedIfMappingDeletesRows(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(m *flush.Mapping){
		"missing: delete":     func(m *flush.Mapping) { m.Missing = flush.Delete },
		"a scan's deletes":    func(m *flush.Mapping) { m.ScanDeletes = 0.05 },
		"the mirror of a set": func(m *flush.Mapping) { m.Source, m.Columns = flush.Sets, flushtest.Columns("member text") },
	} {
		t.Run(name, func(t *testing.T) {
			m := hourlyHits()
			change(&m)

			assert.ErrorContains(t, m.Check(), "timestamp has no canonical form")
		})
	}
}
