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
