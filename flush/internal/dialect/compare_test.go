package dialect

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestEncodeKeyDistinguishesTimesAndBools(t *testing.T) {
	p := &plan{tableInfo: &tableInfo{table: &Table{Key: make([]Column, 1)}}}
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	encode := func(v any) string { return p.encodeKey([]any{v}) }

	assert.NotEqual(t, encode(true), encode(false))
	assert.NotEqual(t, encode(noon), encode(noon.Add(time.Microsecond)))
	assert.Equal(t, encode(noon), encode(noon.In(time.FixedZone("", 3600))))
}
