package monitor

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var now = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func TestRatesUseSlidingWindow(t *testing.T) {
	t.Parallel()
	// at returns a job's status at a given time. flushed holds each worker's running total.
	at := func(seconds, dirty int, flushed ...int) *Flush {
		s := &Flush{At: now.Add(time.Duration(seconds) * time.Second), Dirty: dirty}
		for i, n := range flushed {
			total := flush.Stats{Keys: n + 10, Upserts: n + 10, Changed: 10}
			s.Processes = append(s.Processes, FlushProcess{ID: string(rune('A' + i)), Total: total})
		}
		return s
	}

	meter := &Meter{}
	assert.Equal(t, meter.rates(at(0, 100, 1000)), nil, "a rate needs two samples")

	const never = -1
	for _, step := range []struct {
		name string
		job  *Flush
		want Rates
	}{
		{name: "idle", job: at(1, 100, 1000), want: Rates{EmptySeconds: never}},
		{name: "180 in and 200 out in 2 s", job: at(2, 80, 1200), want: Rates{In: 90, Out: 100, EmptySeconds: 8}},
		{name: "second worker starts", job: at(4, 0, 1280, 50), want: Rates{In: 57.5, Out: 82.5}},
		{name: "second worker exits", job: at(6, 300, 1280), want: Rates{In: 530.0 / 6, Out: 330.0 / 6, EmptySeconds: never}},
		{name: "long pass hasn't reported yet", job: at(10, 200, 1280), want: Rates{In: 43, Out: 33, EmptySeconds: never}},
		{name: "first second leaves the window", job: at(11, 0, 1480), want: Rates{In: 43, Out: 53}},
	} {
		got := meter.rates(step.job)
		require.NotEqual(t, got, nil, step.name)
		assert.Equal(t, *got, step.want, step.name)
	}

	got := (&Rates{In: 1234.5, Out: 2000, EmptySeconds: 90}).String()
	assert.Equal(t, got, "in 1,235/s, out 2,000/s, empty in 1m30s")
}

func TestRetriesOfBlockedKeysAreNotFlushedKeys(t *testing.T) {
	for _, tt := range []struct {
		name  string
		total flush.Stats // after one second
		want  float64
	}{
		{name: "all rows are locked", total: flush.Stats{Keys: 60, Held: 60}},
		{name: "some rows are locked", total: flush.Stats{Keys: 65, Held: 60, Upserts: 500}, want: 5},
		{name: "pages of a large key", total: flush.Stats{Keys: 35, Held: 5}},
		{name: "counters", total: flush.Stats{Keys: 120, Changed: 20}},
		{name: "a paused stream", total: flush.Stats{Keys: 1, Held: 1000}},
		{name: "consumed entries", total: flush.Stats{Upserts: 7, Taken: 7}, want: 7},
		{name: "keys without a write", total: flush.Stats{Keys: 3, Deletes: 1, Parked: 1, Missing: 1}, want: 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var meter Meter
			meter.rates(&Flush{At: now, Dirty: 20, Processes: []FlushProcess{{ID: "A"}}})

			got := meter.rates(&Flush{At: now.Add(time.Second), Dirty: 20, Processes: []FlushProcess{{ID: "A", Total: tt.total}}})

			assert.Equal(t, got.Out, tt.want)
		})
	}
}
