package worker

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A traffic records consumed entries for ranges of IDs.
type traffic struct {
	history *dropHistory
	now     time.Time
}

func hashOfID(id int) uint64 { return rand.NewPCG(uint64(id), 1).Uint64() }

func (t traffic) find(first, count int) {
	for id := first; id < first+count; id++ {
		t.history.recordFound(hashOfID(id), t.now)
	}
}

func (t traffic) drop(first, count int) {
	for id := first; id < first+count; id++ {
		t.history.recordDrop(hashOfID(id), copiedValue{}, t.now)
	}
}

func TestDropHistoryReportsOnlyLastingLosses(t *testing.T) {
	t.Parallel()
	const never, lastMinute = -1, 90
	steady := func(found, missing int) func(traffic, int) {
		return func(t traffic, _ int) {
			t.find(0, found)
			t.drop(found, missing)
		}
	}
	hiddenAfterStart := func(rows int) func(traffic, int) {
		return func(t traffic, minute int) {
			if minute == 0 {
				t.find(0, rows)
			} else {
				t.drop(0, rows)
			}
		}
	}

	for _, tt := range []struct {
		name       string
		eachMinute func(t traffic, minute int)
		wantMinute int // of the first report
	}{
		{name: "a few rows exist", eachMinute: steady(3, 97), wantMinute: 1},
		{name: "a few rows of a large site exist", eachMinute: steady(3, 10_000), wantMinute: 1},
		{name: "exactly 95% are missing", eachMinute: steady(2, 38), wantMinute: 1},
		{name: "just under 95% are missing", eachMinute: steady(2, 37), wantMinute: never},
		{name: "20 dead links on a quiet site", eachMinute: steady(0, 20), wantMinute: 1},
		{name: "19 dead links on a quiet site", eachMinute: steady(0, 19), wantMinute: never},
		{name: "several rows exist", eachMinute: steady(10, 500), wantMinute: 61},
		{name: "3% of a large site exist", eachMinute: steady(300, 10_000), wantMinute: 61},
		{name: "10% of a large site exist", eachMinute: steady(1000, 9000), wantMinute: never},
		{name: "all rows become hidden", eachMinute: hiddenAfterStart(50), wantMinute: 2},
		{name: "all rows of a large site become hidden", eachMinute: hiddenAfterStart(10_000), wantMinute: 2},
		{name: "a crawler follows redirects", wantMinute: never, eachMinute: func(t traffic, minute int) {
			t.drop(minute*1000, 1000)
			t.now = t.now.Add(9 * time.Second)
			t.drop(minute*1000, 1000)
		}},
		{name: "a crawler repeats a few IDs", wantMinute: never, eachMinute: func(t traffic, minute int) {
			t.drop(minute*1000, 1050)
		}},
		{name: "a client loops for less than an hour", wantMinute: never, eachMinute: func(t traffic, minute int) {
			t.find(0, 20)
			if minute < 40 {
				t.drop(20, 500)
			}
		}},
		{name: "short-lived rows", wantMinute: never, eachMinute: func(t traffic, minute int) {
			t.drop(max(0, minute-5)*30, min(minute, 5)*30)
			t.find(minute*30, 30)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			history := &dropHistory{window: dropWindow}
			start := time.Unix(1_800_000_000, 0)

			got := never
			for minute := 0; minute <= lastMinute && got == never; minute++ {
				now := start.Add(time.Duration(minute) * time.Minute)
				tt.eachMinute(traffic{history: history, now: now}, minute)
				if _, _, areTooMany := history.review(now); areTooMany {
					got = minute
				}
			}

			assert.Equal(t, got, tt.wantMinute)
		})
	}
}

func TestDropHistoryIsBoundedAndRecovers(t *testing.T) {
	t.Parallel()
	const rows = 200_000
	history := &dropHistory{window: 15 * time.Minute}
	start := time.Unix(1_800_000_000, 0)
	at := func(minute int) traffic {
		return traffic{history: history, now: start.Add(time.Duration(minute) * time.Minute)}
	}

	at(0).drop(0, rows)
	at(1).drop(0, rows)
	at(1).find(rows, rows)
	missing, found, _ := history.review(at(1).now)
	assert.Less(t, len(history.dropped.rows)+len(history.found.rows), 4001)
	assert.Less(t, max(missing-rows, rows-missing), rows/10, missing)
	assert.Less(t, max(found-rows, rows-found), rows/10, found)

	_, _, areTooMany := history.review(at(17).now)
	assert.False(t, areTooMany, "an idle mapping")

	at(18).drop(0, 25)
	at(19).drop(0, 25)
	missing, _, _ = history.review(at(19).now)
	assert.Equal(t, missing, 25, "few rows are counted exactly again")
}

// BenchmarkDropWatch measures the time for each committed change of a mapping with no_row: drop.
func BenchmarkDropWatch(b *testing.B) {
	for _, bench := range []struct {
		name string
		rows int
		fate batch.Fate
	}{
		{name: "1000 found", rows: 1000, fate: batch.Fate{Action: batch.Write}},
		{name: "200000 found", rows: 200_000, fate: batch.Fate{Action: batch.Write}},
		{name: "1000 dropped", rows: 1000, fate: batch.Fate{Action: batch.Drop, Why: batch.MissingRow}},
		{name: "200000 dropped", rows: 200_000, fate: batch.Fate{Action: batch.Drop, Why: batch.MissingRow}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			r := &route.Route{DropsWithoutRow: true, Table: &dialect.Table{Key: []dialect.Column{{Name: "id"}}}}
			watch := newDropWatch(&job.Job{Routes: route.Routes{r}}, nil)
			changes := make([]batch.Change, bench.rows)
			for i := range changes {
				cells := []any{int64(i), int64(1)}
				changes[i] = batch.Change{Route: r, Cells: cells, Taken: &batch.Taken{}}
				changes[i].Assign(bench.fate)
			}

			for b.Loop() {
				watch.record(b.Context(), changes, time.Now())
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*bench.rows), "ns/change")
		})
	}
}
