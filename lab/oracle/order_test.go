package oracle

import "testing"

// queued returns the queue position of a waiter that joined at since, and was served at granted.
func queued(who string, since, granted float64) Place {
	return Place{
		Lock: "L", Who: who, Owner: who + ".1",
		Since: ms(since), Joined: ms(since), Granted: ms(granted), Gone: Never,
	}
}

func TestOrderDetectsOvertaking(t *testing.T) {
	unserved := queued("e", 1, 0)
	unserved.Granted = Never
	died := unserved
	died.Gone = ms(10)
	unreachable := unserved
	unreachable.Deaf = true
	otherLock := queued("o", 2, 20)
	otherLock.Lock = "M"
	rejoined := queued("b", 1, 30) // the server lost the queue, and b rejoined at 15
	rejoined.Joined = ms(15)

	for _, tt := range []struct {
		name         string
		places       []Place
		maxOvertakes int
		want         []finding
	}{
		{
			name:   "overtaken once",
			places: []Place{queued("a", 1, 20), queued("b", 2, 10)},
			want:   []finding{{"L", ms(10), "a (owner a.1) waited for L since 0.001000 s"}},
		},
		{
			name:   "overtaken and never served",
			places: []Place{unserved, queued("b", 2, 10)},
			want:   []finding{{"L", ms(10), "b (owner b.1), waiting since 0.002000 s"}},
		},
		{
			name:         "over the limit",
			places:       []Place{unserved, queued("b", 2, 10), queued("c", 3, 11), queued("d", 4, 12)},
			maxOvertakes: 2,
			want:         []finding{{"L", ms(12), "overtaken by 3 later waiters (limit 2)"}},
		},
		{
			name:   "two waiters overtaken",
			places: []Place{queued("a", 1, 20), queued("b", 2, 21), queued("c", 3, 10)},
			want:   []finding{{"L", ms(10), "a (owner"}, {"L", ms(10), "b (owner"}},
		},
		{name: "overtaken before dying", places: []Place{died, queued("b", 2, 9.9)}, want: []finding{{"L", ms(9.9), ""}}},
		{
			name:   "overtaken after rejoining",
			places: []Place{rejoined, queued("c", 2, 16)},
			want:   []finding{{"L", ms(16), ""}},
		},
		{
			name:   "overtaken by a newcomer",
			places: []Place{queued("a", 1, 20), queued("b", 9, 10)},
			want:   []finding{{"L", ms(10), ""}},
		},
		{
			name:   "unsorted input",
			places: []Place{queued("c", 3, 10), queued("b", 2, 30), queued("a", 1, 5)},
			want:   []finding{{"L", ms(10), "b (owner"}},
		},
		{
			name:   "alongside another lock",
			places: []Place{otherLock, unserved, queued("b", 2, 10)},
			want:   []finding{{"L", ms(10), ""}},
		},
		{name: "valid: empty"},
		{name: "valid: in order", places: []Place{queued("a", 1, 10), queued("b", 2, 11), queued("c", 3, 12)}},
		{name: "valid: at the limit", places: []Place{unserved, queued("b", 2, 10), queued("c", 3, 11)}, maxOvertakes: 2},
		{name: "valid: dead waiter", places: []Place{died, queued("b", 2, 10), queued("c", 3, 11)}},
		{name: "valid: unreachable waiter", places: []Place{unreachable, queued("b", 2, 10)}},
		{name: "valid: different locks", places: []Place{unserved, otherLock}},
		{name: "valid: before rejoining", places: []Place{rejoined, queued("c", 2, 10), queued("d", 3, 15)}},
		{name: "valid: joined at the same instant", places: []Place{queued("a", 1, 20), queued("b", 1, 10)}},
		{name: "valid: served at the same instant", places: []Place{queued("a", 1, 10), queued("b", 2, 10)}},
		{
			name: "valid: left immediately",
			places: []Place{
				{Lock: "L", Who: "a", Since: 1, Joined: ms(5), Gone: ms(5), Granted: Never}, queued("b", 2, 10),
			},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assertViolations(t, "O6", Order(tt.places, tt.maxOvertakes), tt.want...)
		})
	}
}
