package oracle

import "testing"

func fencedHold(lock, who string, fence uint64, from, to float64) Hold {
	h := newHold(lock, who, from, to)
	h.Fence = fence
	return h
}

func TestFencesDetectsNonIncreasingTokens(t *testing.T) {
	for _, tt := range []struct {
		name  string
		holds []Hold
		want  []finding
	}{
		{
			name:  "repeated token",
			holds: []Hold{fencedHold("L", "a", 7, 0, 1), fencedHold("L", "b", 7, 2, 3)},
			want:  []finding{{"L", ms(2), "1 too low"}},
		},
		{
			name:  "lower token",
			holds: []Hold{fencedHold("L", "a", 7, 0, 1), fencedHold("L", "b", 5, 2, 3)},
			want:  []finding{{"L", ms(2), "3 too low"}},
		},
		{
			name:  "first token reused",
			holds: []Hold{fencedHold("L", "a", 1, 0, 1), fencedHold("L", "b", 2, 2, 3), fencedHold("L", "c", 1, 4, 5)},
			want:  []finding{{"L", ms(4), "after b"}},
		},
		{
			name:  "below the highest, above the last",
			holds: []Hold{fencedHold("L", "a", 9, 0, 1), fencedHold("L", "b", 3, 2, 3), fencedHold("L", "c", 4, 4, 5)},
			want:  []finding{{"L", ms(2), "after a"}, {"L", ms(4), "after a"}},
		},
		{name: "missing token", holds: []Hold{fencedHold("L", "a", 0, 0, 1)}, want: []finding{{"L", 0, "has no fencing token"}}},
		{
			name:  "missing token between others",
			holds: []Hold{fencedHold("L", "a", 1, 0, 1), fencedHold("L", "b", 0, 2, 3), fencedHold("L", "c", 2, 4, 5)},
			want:  []finding{{"L", ms(2), "has no fencing token"}},
		},
		{
			name:  "same token at the same instant",
			holds: []Hold{fencedHold("L", "a", 7, 4, 4), fencedHold("L", "b", 7, 4, 4)},
			want:  []finding{{"L", ms(4), "1 too low"}},
		},
		{
			name:  "unsorted input",
			holds: []Hold{fencedHold("L", "b", 1, 2, 3), fencedHold("L", "a", 2, 0, 1)},
			want:  []finding{{"L", ms(2), "b (owner"}},
		},
		{
			name:  "on the second lock",
			holds: []Hold{fencedHold("L", "a", 9, 0, 1), fencedHold("M", "a", 5, 2, 3), fencedHold("M", "b", 5, 4, 5)},
			want:  []finding{{"M", ms(4), ""}},
		},
		{
			name:  "repeated after a local handoff",
			holds: []Hold{fencedHold("L", "a", 9, 0, 1), fencedHold("L", "a", 9, 1, 2)},
			want:  []finding{{"L", ms(1), ""}},
		},
		{name: "valid: empty"},
		{
			name: "valid: increasing",
			holds: []Hold{
				fencedHold("L", "a", 1, 0, 1), fencedHold("L", "b", 2, 2, 3), fencedHold("L", "a", 1<<63, 4, 5),
			},
		},
		{
			name:  "valid: unsorted input",
			holds: []Hold{fencedHold("L", "a", 3, 4, 5), fencedHold("L", "b", 1, 0, 1), fencedHold("L", "c", 2, 2, 3)},
		},
		{
			name:  "valid: different locks",
			holds: []Hold{fencedHold("L", "a", 7, 0, 1), fencedHold("M", "b", 7, 2, 3), fencedHold("K", "b", 1, 4, 5)},
		},
		{
			name:  "valid: any order within an instant",
			holds: []Hold{fencedHold("L", "a", 9, 4, 4), fencedHold("L", "b", 8, 4, 4), fencedHold("L", "c", 7, 4, 4)},
		},
		{
			name:  "valid: late grant is never used",
			holds: []Hold{fencedHold("L", "a", 2, 0, 9), fencedHold("L", "b", 1, 5, 4), fencedHold("L", "c", 3, 9, 10)},
		},
	} {
		t.Run(tt.name, func(t *testing.T) { assertViolations(t, "O3", Fences(tt.holds), tt.want...) })
	}
}
