package rows

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Decoding an escaped member name allocates, so allocations count the passes over the enclosing value on any host.
func TestMissingElementFieldDoesNotReparseEnclosingValue(t *testing.T) {
	const small, growth = 50, 10
	shape, _ := ShapeOf(JSON)
	layout := Layout{Shape: shape, Keys: &Pattern{Literals: []string{"order"}}, IsJSON: true, Path: "items", Limit: small * growth}
	text := value.Type{Kind: value.Text}
	m, err := NewMapper(layout, []Column{{Name: "sku", Type: text}}, []Column{{Name: "note", Type: text}})
	require.NoError(t, err)

	allocations := func(size int) float64 {
		members := strings.Repeat(`"caf\u00e9":1,`, size)
		elements := strings.Repeat(`{"sku":"a"},`, size-1) + `{"sku":"a"}`
		order := &Item{Kind: String, Key: "order", Value: `{` + members + `"items":[` + elements + `]}`}
		return testing.AllocsPerRun(1, func() {
			rows, bad := m.Rows(order)
			assert.Equal(t, bad, nil)
			assert.Len(t, rows, size)
		})
	}

	if got := allocations(small*growth) / allocations(small); got > 2*growth {
		t.Errorf("a value of %d times the size takes %.0f times the allocations, want linear growth", growth, got)
	}
}
