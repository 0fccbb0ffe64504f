package retry_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

func TestRejectedRowsGetMaxAttempts(t *testing.T) {
	f := newFixture()
	f.route.IgnoresOrder = true
	for attempt := 1; attempt <= retry.MaxAttempts; attempt++ {
		want := attempt < retry.MaxAttempts
		check(t, fmt.Sprint("dirty key retried after attempt ", attempt), f.list.CountRejection(f.dirtyRow(2), f.now), want)

		change := f.consumedRow(1)
		reject(change)
		f.park(change)
		check(t, fmt.Sprint("consumed entry retried after attempt ", attempt), len(f.nextBatch(retry.MinDelay)) == 1, want)
	}
}

func TestRejectedEntryStaysParkedIfOrderMatters(t *testing.T) {
	f := newFixture()
	change := f.consumedRow(1)
	reject(change)
	check(t, "reason", f.park(change), retry.None)
}

func TestManyRejectedRowsBackOffAndAreThrottled(t *testing.T) {
	f := newFixture()
	var changes []batch.Change
	for id := range int64(100) {
		changes = append(changes, *f.dirtyRow(id))
	}
	for range 3 {
		for i := range changes {
			f.list.CountRejection(&changes[i], f.now)
		}
	}
	chooseAfter := func(delay time.Duration) []string {
		f.now = f.now.Add(delay)
		return f.list.ChooseRetries(changes, f.now)
	}
	check(t, "retries during the backoff", len(chooseAfter(3*time.Second)), 0)
	names := chooseAfter(time.Second)
	check(t, "retries after the backoff", len(names), 20)
	check(t, "admitted rows", f.admit(changes...), 20)

	f.list.AdjustQuota(f.batch, names, time.Second, f.now)
	check(t, "retries during the cooldown", len(chooseAfter(2*time.Second)), 0)
	names = chooseAfter(time.Second)

	f.list.RecordCommitted(changes[:20], f.now)
	f.list.AdjustQuota(f.batch, names, time.Second, f.now)
	check(t, "retries after a success", len(chooseAfter(time.Second)), 80)
}
