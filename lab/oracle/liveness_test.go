package oracle

import (
	"testing"
	"time"
)

func waited(who string, from, to float64) Wait {
	return Wait{Lock: "L", Who: who, Call: 3, From: ms(from), To: ms(to), Served: true}
}

func TestLivenessDetectsBlockedWaiters(t *testing.T) {
	const limit = 50 * time.Millisecond // for each wait, once the faults have healed
	end := ms(1000)
	blocked := func(from float64) Wait {
		return Wait{Lock: "L", Who: "e", From: ms(from), To: Never}
	}
	gaveUp := waited("a", 90, 160)
	gaveUp.Served = false

	for _, tt := range []struct {
		name   string
		waits  []Wait
		healed Time
		want   []finding
	}{
		{
			name:   "served too late",
			waits:  []Wait{waited("a", 90, 151)},
			healed: ms(100),
			want:   []finding{{"L", ms(150), "served at 0.151000 s, 1ms too late"}},
		},
		{
			name:   "by a nanosecond",
			waits:  []Wait{waited("a", 90, 150.000001)},
			healed: ms(100),
			want:   []finding{{"L", ms(150), "1ns too late"}},
		},
		{
			name:   "gave up too late",
			waits:  []Wait{gaveUp},
			healed: ms(100),
			want:   []finding{{"L", ms(150), "gave up at 0.160000 s, 10ms too late"}},
		},
		{
			name:   "never served",
			waits:  []Wait{blocked(0)},
			healed: ms(100),
			want:   []finding{{"L", ms(150), "still waiting at the end, 850ms too late"}},
		},
		{
			name:   "starts after healing, never served",
			waits:  []Wait{blocked(700)},
			healed: ms(100),
			want:   []finding{{"L", ms(750), "250ms too late"}},
		},
		{
			name:   "starts after healing, served late",
			waits:  []Wait{waited("a", 300, 351)},
			healed: ms(100),
			want:   []finding{{"L", ms(350), "1ms too late"}},
		},
		{
			name:   "served after the history ends",
			waits:  []Wait{waited("a", 300, 2000)},
			healed: ms(100),
			want:   []finding{{"L", ms(350), "still waiting at the end"}},
		},
		{name: "no faults", waits: []Wait{waited("a", 10, 61)}, want: []finding{{"L", ms(60), ""}}},
		{
			name:   "second of two waiters",
			waits:  []Wait{waited("a", 10, 60), waited("b", 10, 151)},
			healed: ms(100),
			want:   []finding{{"L", ms(150), "b call 3"}},
		},
		{name: "valid: empty", healed: ms(100)},
		{name: "valid: at the last instant", waits: []Wait{waited("a", 0, 150), waited("a", 120, 170)}, healed: ms(100)},
		{name: "valid: long wait during a fault", waits: []Wait{waited("a", 0, 99)}, healed: ms(100)},
		{name: "valid: history ends before the limit", waits: []Wait{blocked(960), blocked(950)}, healed: ms(100)},
		{name: "valid: healed too late to check", waits: []Wait{blocked(0)}, healed: ms(950)},
		{name: "valid: never healed", waits: []Wait{blocked(0), waited("a", 0, 900)}, healed: Never},
		{name: "valid: served immediately", waits: []Wait{waited("a", 100, 100)}, healed: ms(100)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assertViolations(t, "O5", Liveness(tt.waits, tt.healed, limit, end), tt.want...)
		})
	}
}
