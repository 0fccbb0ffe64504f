package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestConstantsAreComparedInTheirZone(t *testing.T) {
	t.Parallel()
	mapping := func(keys, constant string) flush.Mapping {
		m := flushtest.BannedSet()
		m.Keys = keys
		m.Key = []flush.Column{{Name: "list", Type: flush.Timestamp, Zone: "Asia/Shanghai", Constant: &constant}}
		return m
	}
	local := mapping("a", "2026-01-01 08:00:00")

	assert.Error(t, flush.CheckMappings([]flush.Mapping{local, mapping("b", "2026-01-01T00:00:00Z")}), "same instant")
	assert.NoError(t, flush.CheckMappings([]flush.Mapping{local, mapping("b", "2026-01-02 08:00:00")}), "next day")
}

func TestAdviceOnOneKeyForTwoTables(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		want    string
	}{
		"copied":   {mapping: flushtest.Carts(), want: "move this mapping to a second job"},
		"consumed": {mapping: flushtest.LogQueue(), want: "use a single mapping with a sql statement for each"},
	} {
		t.Run(name, func(t *testing.T) {
			second := tt.mapping
			second.Table = "second"

			err := flush.CheckMappings([]flush.Mapping{tt.mapping, second})

			assert.ErrorContains(t, err, tt.want)
		})
	}
}
