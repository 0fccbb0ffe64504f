package flush_test

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestDescribeAllocatesLinearly(t *testing.T) {
	for name, adjust := range map[string]func(m *flush.Mapping, id string){
		"separate tables": func(*flush.Mapping, string) {},
		"one column":      func(m *flush.Mapping, _ string) { m.Table = "t" },
		"one hash": func(m *flush.Mapping, id string) {
			m.Keys = "counters"
			m.Missing = flush.Keep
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
