package oracle

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func newHold(lock, who string, from, to float64) Hold {
	return Hold{Lock: lock, Who: who, Owner: who + ".1", From: ms(from), To: ms(to)}
}

func TestOverlapsDetectsConcurrentHolders(t *testing.T) {
	endless := newHold("L", "a", 0, 0)
	endless.To = Never
	expiredOnArrival := newHold("L", "b", 5, 4)

	for _, tt := range []struct {
		name  string
		holds []Hold
		want  []finding
	}{
		{
			name:  "partial overlap",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 9, 20)},
			want:  []finding{{"L", ms(9), "duration: 1ms"}},
		},
		{
			name:  "by a nanosecond",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 9.999999, 20)},
			want:  []finding{{"L", ms(9.999999), "duration: 1ns"}},
		},
		{
			name:  "nested",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 2, 3)},
			want:  []finding{{"L", ms(2), "duration: 1ms"}},
		},
		{
			name:  "identical times",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 0, 10)},
			want:  []finding{{"L", 0, "duration: 10ms"}},
		},
		{
			name:  "unsorted input",
			holds: []Hold{newHold("L", "b", 9, 20), newHold("L", "a", 0, 10)},
			want:  []finding{{"L", ms(9), "b (owner b.1"}},
		},
		{
			name:  "same process",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "a", 5, 8)},
			want:  []finding{{"L", ms(5), ""}},
		},
		{
			name:  "long hold spans two others",
			holds: []Hold{newHold("L", "a", 0, 30), newHold("L", "b", 5, 6), newHold("L", "c", 20, 21)},
			want:  []finding{{"L", ms(5), ""}, {"L", ms(20), "overlaps a"}},
		},
		{
			name:  "second of two adjacent holds",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 10, 30), newHold("L", "c", 20, 25)},
			want:  []finding{{"L", ms(20), "overlaps b"}},
		},
		{
			name: "on two locks",
			holds: []Hold{
				newHold("M", "a", 0, 9), newHold("L", "a", 0, 9), newHold("M", "b", 8, 9), newHold("L", "b", 7, 9),
			},
			want: []finding{{"L", ms(7), ""}, {"M", ms(8), ""}},
		},
		{
			name:  "one endless hold",
			holds: []Hold{endless, newHold("L", "b", 9, 20)},
			want:  []finding{{"L", ms(9), "duration: 11ms"}},
		},
		{name: "two endless holds", holds: []Hold{endless, endless}, want: []finding{{"L", 0, "duration: unbounded"}}},
		{
			name:  "nested zero-length hold",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 5, 5)},
			want:  []finding{{"L", ms(5), "duration: 0s"}},
		},
		{name: "valid: empty"},
		{name: "valid: single hold", holds: []Hold{endless}},
		{
			name:  "valid: adjacent",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("L", "b", 10, 20), newHold("L", "a", 20, 30)},
		},
		{name: "valid: adjacent and unsorted", holds: []Hold{newHold("L", "b", 10, 20), newHold("L", "a", 0, 10)}},
		{name: "valid: different locks", holds: []Hold{newHold("L", "a", 0, 10), newHold("M", "b", 5, 20)}},
		{
			name: "valid: zero-length holds at a boundary",
			holds: []Hold{
				newHold("L", "a", 0, 10), newHold("L", "b", 10, 10), newHold("L", "c", 10, 10),
				newHold("L", "d", 10, 12),
			},
		},
		{name: "valid: grant expired on arrival", holds: []Hold{newHold("L", "a", 0, 10), expiredOnArrival}},
		{
			name:  "valid: one name is a prefix of the other",
			holds: []Hold{newHold("L", "a", 0, 10), newHold("LL", "b", 0, 10)},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			before := slices.Clone(tt.holds)

			assertViolations(t, "O1", Overlaps(tt.holds), tt.want...)

			sameHold := func(a, b Hold) bool { return a.Who == b.Who && a.From == b.From }
			assert.True(t, slices.EqualFunc(tt.holds, before, sameHold), "the input must keep its order", tt.holds)
		})
	}
}
