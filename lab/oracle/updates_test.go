package oracle

import "testing"

func wrote(resource, who string, epoch, base, value int64) Write {
	return Write{Resource: resource, Who: who, Fence: uint64(epoch) * 10, Epoch: epoch, Base: base, Value: value}
}

func TestUpdatesDetectsLostAndStaleWrites(t *testing.T) {
	// final assigns values to the resources r, s and so on.
	final := func(values ...int64) map[string]int64 {
		m := map[string]int64{}
		for i, v := range values {
			m[string(rune('r'+i))] = v
		}
		return m
	}

	for _, tt := range []struct {
		name   string
		writes []Write
		final  map[string]int64
		want   []finding
	}{
		{
			name:   "lost update",
			writes: []Write{wrote("r", "a", 1, 0, 1), wrote("r", "b", 2, 0, 1)},
			final:  final(1),
			want:   []finding{{"r", 0, "computed from 0 when r was 1, set by a (fence 10, epoch 1)"}},
		},
		{
			name:   "lost update with interleaved resources",
			writes: []Write{wrote("r", "a", 1, 0, 1), wrote("s", "b", 1, 0, 1), wrote("r", "c", 2, 0, 7)},
			final:  final(7, 1),
			want:   []finding{{"r", 0, "commit 3 by c"}},
		},
		{
			name:   "base value never existed",
			writes: []Write{wrote("r", "a", 1, 5, 6)},
			final:  final(6),
			want:   []finding{{"r", 0, "was 0, its initial value"}},
		},
		{
			name:   "stale claim",
			writes: []Write{wrote("r", "b", 2, 0, 1), wrote("r", "a", 1, 1, 2)},
			final:  final(2),
			want:   []finding{{"r", 0, "with a stale claim"}},
		},
		{
			name:   "two stale claims",
			writes: []Write{wrote("r", "b", 3, 0, 1), wrote("r", "a", 1, 1, 2), wrote("r", "a", 2, 2, 3)},
			final:  final(3),
			want:   []finding{{"r", 0, "commit 2"}, {"r", 0, "commit 3"}},
		},
		{
			name:   "stale claim after an unclaimed write",
			writes: []Write{wrote("r", "b", 2, 0, 1), wrote("r", "c", 0, 1, 2), wrote("r", "a", 1, 2, 3)},
			final:  final(3),
			want:   []finding{{"r", 0, "with a stale claim"}},
		},
		{
			name:   "wrong final value",
			writes: []Write{wrote("r", "a", 1, 0, 1)},
			final:  final(2),
			want:   []finding{{"r", 0, "r is 2 at the end"}},
		},
		{
			name:   "missing final value",
			writes: []Write{wrote("r", "a", 1, 0, 1)},
			final:  final(),
			want:   []finding{{"r", 0, "r is 0 at the end"}},
		},
		{name: "final value was never written", final: final(0, 4), want: []finding{{"s", 0, "was never written"}}},
		{
			name:   "duplicate commit",
			writes: []Write{wrote("r", "a", 1, 0, 1), wrote("r", "a", 1, 0, 1)},
			final:  final(1),
			want:   []finding{{"r", 0, "computed from 0"}},
		},
		{name: "valid: empty"},
		{
			name:   "valid: consecutive writes",
			writes: []Write{wrote("r", "a", 1, 0, 1), wrote("r", "a", 1, 1, 2), wrote("r", "b", 2, 2, 3)},
			final:  final(3),
		},
		{
			name: "valid: independent resources",
			writes: []Write{
				wrote("r", "a", 9, 0, 1), wrote("s", "b", 1, 0, 5), wrote("r", "a", 9, 1, 2), wrote("s", "b", 2, 5, 3),
			},
			final: final(2, 3),
		},
		{
			name:   "valid: value repeats",
			writes: []Write{wrote("r", "a", 1, 0, 1), wrote("r", "b", 2, 1, 0), wrote("r", "c", 3, 0, 1)},
			final:  final(1),
		},
		{
			name: "valid: token decreases but epoch increases",
			writes: []Write{
				{Resource: "r", Who: "a", Fence: 90, Epoch: 1, Base: 0, Value: 1},
				{Resource: "r", Who: "b", Fence: 10, Epoch: 2, Base: 1, Value: 2},
			},
			final: final(2),
		},
		{
			name:   "valid: without claims",
			writes: []Write{wrote("r", "a", 0, 0, 1), wrote("r", "b", 0, 1, 2)},
			final:  final(2),
		},
		{name: "valid: unwritten resource is zero", final: final(0)},
	} {
		t.Run(tt.name, func(t *testing.T) { assertViolations(t, "O2", Updates(tt.writes, tt.final), tt.want...) })
	}
}
