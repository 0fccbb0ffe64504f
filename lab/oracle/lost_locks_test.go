package oracle

import (
	"testing"
	"time"
)

func TestLostLocksRejectsWaiterThatOverlapsHolder(t *testing.T) {
	loss := LostLock{Lock: "L", At: ms(100), Holder: "a.1", Waiter: "b.1", TTL: time.Second}

	for _, tt := range []struct {
		name               string
		holderTo, nextFrom float64
		nextOwner          string
		want               []finding
	}{
		{name: "the waiter overlaps", holderTo: 500, nextFrom: 200, nextOwner: "b.1", want: []finding{{"L", ms(200), "was waiting"}}},
		{name: "the holder has stopped", holderTo: 500, nextFrom: 500, nextOwner: "b.1"},
		{name: "the TTL that the waiter saw has passed", holderTo: 5000, nextFrom: 1100, nextOwner: "b.1"},
		{name: "a newcomer overlaps", holderTo: 500, nextFrom: 200, nextOwner: "c.1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			holds := []Hold{
				{Lock: "L", Who: "a", Owner: "a.1", From: ms(0), To: ms(tt.holderTo)},
				{Lock: "L", Who: "b", Owner: tt.nextOwner, From: ms(tt.nextFrom), To: ms(tt.nextFrom + 50)},
			}

			assertViolations(t, "O12", LostLocks([]LostLock{loss}, holds), tt.want...)
		})
	}
}
