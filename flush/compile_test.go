package flush

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCompiledMappingSumsIncrementsOnlyIfNothingIsLost(t *testing.T) {
	const maxInt64 = "9223372036854775807"
	for name, tt := range map[string]struct {
		older, newer, newerKey string
		tracksPeak             bool
		want                   string // empty if the increments must stay separate
	}{
		"same row":            {older: "2", newer: "3", newerKey: "views:1", want: "5"},
		"different rows":      {older: "2", newer: "3", newerKey: "views:2"},
		"invalid older value": {older: "x", newer: "3", newerKey: "views:1"},
		"invalid newer value": {older: "2", newer: "x", newerKey: "views:1"},
		"overflow":            {older: maxInt64, newer: "3", newerKey: "views:1"},
		"conflicting merges":  {older: "2", newer: "3", newerKey: "views:1", tracksPeak: true},
	} {
		t.Run(name, func(t *testing.T) {
			views := droppedViews()
			if tt.tracksPeak {
				views.Columns = append(views.Columns, Column{Name: "peak", Type: Int64, Merge: Max})
			}
			r := compileMappings([]Mapping{views})[0]
			older := batch.ItemOf(&dialect.ParkedEntry{Kind: "string", Key: "views:1", Value: tt.older})
			newer := batch.ItemOf(&dialect.ParkedEntry{Kind: "string", Key: tt.newerKey, Value: tt.newer})

			sum, ok := batch.SumItems(r, older, newer)

			require.Equal(t, ok, tt.want != "")
			if ok {
				assert.Equal(t, sum.Text(), tt.want)
			}
		})
	}
}
