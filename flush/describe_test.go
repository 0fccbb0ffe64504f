package flush_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestDescribeAllocatesLinearly(t *testing.T) {
	for name, adjust := range map[string]func(m *flush.Mapping, id string){
		"separate tables": func(*flush.Mapping, string) {},
		"one column":      func(m *flush.Mapping, _ string) { m.Table = "t" },
		"one hash": func(m *flush.Mapping, id string) {
			m.Keys = "counters"
			m.Each = &flush.Each{Name: id + ":{id}"}
		},
		"constant keys": func(m *flush.Mapping, id string) {
			m.Table = "t"
			m.Key = append(m.Key, flush.Column{Name: "tenant", Type: flush.Int64, Constant: &id})
		},
	} {
		t.Run(name, func(t *testing.T) {
			allocations := func(n int) float64 {
				mappings := make([]flush.Mapping, n)
				for i := range mappings {
					id := strconv.Itoa(i)
					mappings[i] = flush.Mapping{
						Keys: id + ":{id}", Table: "t" + id,
						Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
					}
					adjust(&mappings[i], id)
				}
				return testing.AllocsPerRun(1, func() {
					if _, err := flush.Describe(mappings); err != nil {
						t.Fatal(err)
					}
				})
			}

			ratio := allocations(200) / allocations(50)

			assert.LessOrEqual(t, ratio, 6, "4 times the mappings should need about 4 times the allocations")
		})
	}
}

func TestDefaultIsAdvisedOnlyForSums(t *testing.T) {
	const upsert = "INSERT INTO t (id, a, b) VALUES (:id, :a, :b) "
	tests := []struct {
		name, sql             string
		wantDefault, wantNull string // the parameters that are told to use default: 0, and COALESCE
	}{
		{name: "sums", sql: "UPDATE t SET a = a - :a, b = :b + b WHERE id = :id", wantDefault: ":a, :b"},
		{name: "fallbacks", sql: "UPDATE t SET a = coalesce(:a, a), b = b + IFNULL(:b, 0) WHERE id = :id"},
		{name: "sum and assignment", sql: "UPDATE t SET a = a + :a, b = :b WHERE id = :id", wantDefault: ":a", wantNull: ":b"},
		{name: "both in one parameter", sql: "UPDATE t SET a = coalesce(:a, a), b = b + :a * coalesce(:b, 1) WHERE id = :id", wantNull: ":a"},
		{name: "factor before a plus", sql: "UPDATE t SET a = a * :a + :b WHERE id = :id", wantDefault: ":b", wantNull: ":a"},
		{name: "upsert", sql: upsert + "ON CONFLICT (id) DO UPDATE SET a = t.a + :a, b = coalesce(:b, t.b)", wantDefault: ":a"},
		{name: "excluded", sql: upsert + "ON CONFLICT (id) DO UPDATE SET a = t.a + excluded.a, b = coalesce(excluded.b, t.b)", wantDefault: ":a"},
		{name: "MySQL upsert", sql: upsert + "ON DUPLICATE KEY UPDATE a = VALUES(a) + a, b = VALUES(b)", wantDefault: ":a", wantNull: ":b"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			descriptions, err := flush.Describe([]flush.Mapping{{
				Name: "edits", Keys: "edit:{id}", Take: true,
				Values: flushtest.Columns("id int64", "a int64", "b int64"), SQL: []string{tt.sql},
			}})
			require.NoError(t, err)

			var gotDefault, gotNull string
			for _, warning := range descriptions[0].Warnings {
				_, consequence, _ := strings.Cut(warning, ", so ")
				parameters, advice, _ := strings.Cut(consequence, " can be NULL")
				if strings.Contains(advice, "default: 0") {
					gotDefault = parameters
				}
				if strings.Contains(advice, "COALESCE") {
					gotNull = parameters
				}
			}
			assert.Equal(t, gotDefault, tt.wantDefault)
			assert.Equal(t, gotNull, tt.wantNull)
		})
	}
}
