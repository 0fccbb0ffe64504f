package monitor

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

var now = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func TestRates(t *testing.T) {
	t.Parallel()
	at := func(seconds, dirty int, flushed ...int) *Flush {
		s := &Flush{At: now.Add(time.Duration(seconds) * time.Second), Dirty: dirty}
		for i, n := range flushed {
			s.Processes = append(s.Processes, FlushProcess{ID: string(rune('A' + i)), Total: flush.Stats{Keys: n + 10, Changed: 10}})
		}
		return s
	}
	m := &Meter{}
	for i, tt := range []struct {
		s    *Flush
		want *Rates
	}{
		{at(0, 100, 1000), nil},
		{at(1, 100, 1000), &Rates{0, 0, -1}},
		{at(2, 80, 1200), &Rates{90, 100, 8}},                // 200 flushed, 180 new in 2 s
		{at(4, 0, 1280, 50), &Rates{57.5, 82.5, 0}},          // another process has started
		{at(6, 300, 1280), &Rates{530.0 / 6, 330.0 / 6, -1}}, // it has ended
		{at(10, 200, 1280), &Rates{43, 33, -1}},              // a long pass reports its keys at its end
		{at(11, 0, 1480), &Rates{43, 53, 0}},                 // and the first second is forgotten
	} {
		got := m.rates(tt.s)
		if (got == nil) != (tt.want == nil) || got != nil && *got != *tt.want {
			t.Errorf("%d: %+v, want %+v", i, got, tt.want)
		}
	}
	got := (&Rates{In: 1234.5, Out: 2000, EmptySeconds: 90}).String()
	assert.Equal(t, got, "in 1,235/s, out 2,000/s, empty in 1m30s")
}
