package retry_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRejectedRowsGetMaxAttempts(t *testing.T) {
	f := newFixture()
	f.route.IgnoresOrder = true
	for attempt := 1; attempt <= retry.MaxAttempts; attempt++ {
		want := attempt < retry.MaxAttempts
		retried := f.waitsAfter(f.dirtyRow(2), retry.WriteRejected, batch.RowIsGone)
		assert.Equal(t, retried, want, fmt.Sprint("dirty key retried after attempt ", attempt))

		change := f.consumedRow(1)
		reject(change)
		f.park(change)
		due := f.nextBatch(retry.MinDelay)
		assert.Equal(t, len(due) == 1, want, fmt.Sprint("consumed entry retried after attempt ", attempt))
	}
}

func TestWaitingOppositeEndsTheRetriesOfAParkedEntry(t *testing.T) {
	tests := []struct {
		name         string
		deletedRow   int64
		arrivesAfter int // attempts of the insert
		wantAttempts int
	}{
		{name: "before the entry is parked", deletedRow: 1, arrivesAfter: 0, wantAttempts: 2},
		{name: "after some retries", deletedRow: 1, arrivesAfter: 3, wantAttempts: 4},
		{name: "for another row", deletedRow: 2, arrivesAfter: 3, wantAttempts: retry.MaxAttempts},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture()
			key := []route.OpposedKey{{Name: "orders id", Cells: []int{0}}}
			deleter := &route.Route{
				Name: "cancellations", Table: f.route.Table, SQL: []string{"DELETE FROM orders WHERE id = :id"},
				Opposites: route.Routes{f.route}, OpposedKeys: key,
			}
			f.route.IgnoresOrder = true
			f.route.Opposites = route.Routes{deleter}
			f.route.OpposedKeys = key
			newDelete := func() *batch.Change {
				change := f.consumedRow(2)
				change.Route = deleter
				change.Cells = []any{tt.deletedRow}
				return change
			}

			attempts := 0
			for {
				if attempts == tt.arrivesAfter {
					waiting := newDelete()
					retry.Apply(waiting, retry.WouldOvertake, retry.Facts{})
					f.list.RecordCommitted([]batch.Change{*waiting}, f.now)
				}
				insert := f.consumedRow(1)
				reject(insert)
				attempts++
				if f.park(insert) == retry.None {
					break
				}
				if isBehind := tt.deletedRow == 1 && attempts > tt.arrivesAfter; isBehind {
					assert.Equal(t, f.admit(*newDelete()), 0, "deletes written before the last attempt")
				}
				f.nextBatch(retry.MinDelay)
			}

			assert.Equal(t, attempts, tt.wantAttempts)
			assert.Equal(t, f.admit(*newDelete()), 1, "deletes written after the last attempt")
		})
	}
}

func TestRejectedEntryStaysParkedIfOrderMatters(t *testing.T) {
	f := newFixture()
	change := f.consumedRow(1)
	reject(change)

	assert.Equal(t, f.park(change), retry.None)
}

func TestManyRejectedRowsBackOffAndAreThrottled(t *testing.T) {
	const total, quota = 100, 20
	f := newFixture()
	var changes []batch.Change
	for id := range int64(total) {
		changes = append(changes, *f.dirtyRow(id))
	}
	for range 3 {
		for i := range changes {
			f.waitsAfter(&changes[i], retry.WriteRejected, batch.RowIsGone)
		}
	}
	chooseAfter := func(delay time.Duration) []string {
		f.now = f.now.Add(delay)
		return f.list.ChooseRetries(changes, f.now)
	}

	assert.Len(t, chooseAfter(3*time.Second), 0, "retries during the backoff")
	names := chooseAfter(time.Second)
	assert.Len(t, names, quota, "retries after the backoff")
	assert.Equal(t, f.admit(changes...), quota, "admitted rows")

	f.list.AdjustQuota(f.batch, names, time.Second, f.now)
	assert.Len(t, chooseAfter(2*time.Second), 0, "retries during the cooldown")
	names = chooseAfter(time.Second)

	f.list.RecordCommitted(changes[:quota], f.now)
	f.list.AdjustQuota(f.batch, names, time.Second, f.now)
	assert.Len(t, chooseAfter(time.Second), total-quota, "retries after a success")
}
