package oracle

import (
	"testing"
	"time"
)

func TestExpiriesFollowExtend(t *testing.T) {
	const slack = time.Millisecond
	set := func(from, to, after float64) Expiry {
		return Expiry{From: ms(from), To: ms(to), After: time.Duration(ms(after))}
	}
	acquired, later, earlier := set(0, 0, 100), set(50, 60, 100), set(10, 10, 20)

	for _, tt := range []struct {
		name               string
		expiries           []Expiry
		validTo, expiredBy float64
		want               []finding
	}{
		{name: "released in time", expiries: []Expiry{acquired}, validTo: 40},
		{name: "expires on time", expiries: []Expiry{acquired}, validTo: 100, expiredBy: 100},
		{name: "within the slack", expiries: []Expiry{acquired}, validTo: 101},
		{name: "never expires", expiries: []Expiry{acquired}, validTo: 130, want: []finding{{"L", ms(130), "30ms after"}}},
		{name: "expires early", expiries: []Expiry{acquired}, validTo: 70, expiredBy: 70, want: []finding{{"L", ms(70), "30ms before"}}},
		{name: "moved at the start of the call", expiries: []Expiry{acquired, later}, validTo: 150, expiredBy: 150},
		{name: "moved at the end of the call", expiries: []Expiry{acquired, later}, validTo: 160, expiredBy: 160},
		{name: "not moved later", expiries: []Expiry{acquired, later}, validTo: 100, expiredBy: 100, want: []finding{{"L", ms(100), "50ms before"}}},
		{name: "moved earlier", expiries: []Expiry{acquired, earlier}, validTo: 30, expiredBy: 30},
		{name: "not moved earlier", expiries: []Expiry{acquired, earlier}, validTo: 100, expiredBy: 100, want: []finding{{"L", ms(100), "70ms after"}}},
		{name: "revived", expiries: []Expiry{acquired, set(110, 110, 100)}, validTo: 150, want: []finding{{"L", ms(110), "10ms after"}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			hold := ExpiringHold{Lock: "L", Who: "a", Expiries: tt.expiries, ValidTo: ms(tt.validTo), ExpiredBy: ms(tt.expiredBy)}

			assertViolations(t, "O11", Expiries([]ExpiringHold{hold}, slack), tt.want...)
		})
	}
}
