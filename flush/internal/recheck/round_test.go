package recheck

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPartialRoundSearchesForSurplusOnlyAfterRemoval(t *testing.T) {
	const a, b, c = 1, 10, 100
	for name, tt := range map[string]struct {
		old, added  []uint64
		leftSurplus bool
		want        bool
	}{
		"same entries":           {old: []uint64{b, a}},
		"added":                  {old: []uint64{a, b}, added: []uint64{c}},
		"evicted from the cache": {old: []uint64{a}, added: []uint64{b}},
		"removed":                {old: []uint64{a}, want: true},
		"replaced":               {old: []uint64{a}, added: []uint64{c}, want: true},
		"delete was left":        {old: []uint64{a, b}, leftSurplus: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			const isNew = true
			tracker := NewTracker()
			full := tracker.Begin(key, interval, onePage)
			full.AddEntry(a, isNew)
			full.AddEntry(b, isNew)
			if tt.leftSurplus {
				full.LeaveSurplus()
			}
			tracker.Finish(full)

			partial := tracker.Begin(key, interval, onePage)
			for _, identity := range tt.old {
				partial.AddEntry(identity, !isNew)
			}
			for _, identity := range tt.added {
				partial.AddEntry(identity, isNew)
			}

			assert.True(t, full.NeedsSurplusSearch())
			assert.Equal(t, partial.NeedsSurplusSearch(), tt.want)
		})
	}
}
