package dialect

import (
	"testing"
	"time"
)

func TestEncodeKeyDistinguishesTimesAndBools(t *testing.T) {
	p := &plan{tableInfo: &tableInfo{table: &Table{Key: make([]Column, 1)}}}
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		a, b      any
		wantEqual bool
	}{
		{true, false, false},
		{noon, noon.Add(time.Microsecond), false},
		{noon, noon.In(time.FixedZone("", 3600)), true},
	} {
		a, b := p.encodeKey([]any{c.a}), p.encodeKey([]any{c.b})
		if (a == b) != c.wantEqual {
			t.Errorf("%v and %v: got %q and %q, want equal: %t", c.a, c.b, a, b, c.wantEqual)
		}
	}
}
