package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestQueueSchedulesEachReason(t *testing.T) {
	for name, tt := range map[string]struct {
		fail         func(*batch.Change)
		reason       retry.Reason
		delay        time.Duration
		backlog      int
		afterRequest retry.Reason
	}{
		"locked row":     {(*batch.Change).AwaitRow, retry.LockedRow, time.Second / 2, 1, retry.LockedRow},
		"missing parent": {(*batch.Change).AwaitParent, retry.MissingParent, time.Second, 1, retry.LockedRow},
		"rejected":       {reject, retry.Rejected, time.Second, 0, retry.Requested},
		"paused mapping": {(*batch.Change).AwaitMapping, retry.PausedMapping, 0, 0, retry.PausedMapping},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.IgnoresOrder = true
			change := f.consumedRow(1)
			tt.fail(change)
			check(t, "reason", f.park(change), tt.reason)
			if tt.delay > 0 {
				check(t, "due before the delay", len(f.nextBatch(tt.delay-time.Millisecond)), 0)
			}
			check(t, "due after the delay", len(f.nextBatch(time.Millisecond)), 1)
			check(t, "backlog", f.queue.Backlog()["orders"].Entries, tt.backlog)
			check(t, "due while in flight", len(f.queue.Due(f.now)), 0)

			f.queue.AbandonBatches()
			check(t, "due after a failed batch", len(f.queue.Due(f.now)), 1)

			f.queue.AddRequest(ledger.Request{ID: entryID(1)})
			check(t, "reason after an operator's request", f.queue.Get(entryID(1)).Reason, tt.afterRequest)
		})
	}
}

func TestReloadKeepsMissingParentReason(t *testing.T) {
	f := newFixture()
	change := f.consumedRow(1)
	change.AwaitParent()
	f.park(change)
	f.nextBatch(0)

	record, _ := change.ParkedEntry()
	f.queue.AddWaiting(&record, "renamed")
	check(t, "waits under the new name", f.queue.MappingsWith(retry.MissingParent)["renamed"], true)
}

func TestEntryBehindAnOrphanHasNoRetryOfItsOwn(t *testing.T) {
	cases := map[string]struct {
		sql                []string
		wantDue            []int64
		wantDueAfterOrphan []int64
	}{
		"it joins the orphan's retry": {wantDue: []int64{entryID(1), entryID(2)}},
		"with custom SQL, it doesn't": {
			sql:                []string{"CALL add_order(:id)"},
			wantDue:            []int64{entryID(1)},
			wantDueAfterOrphan: []int64{entryID(2)},
		},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.SQL = tc.sql
			f.route.Mapper = &rows.Mapper{}
			orphan, next := f.consumedRow(1), f.consumedRow(2)
			f.list.PostponeForParent(f.batch, &f.plan, orphan)
			f.park(orphan)
			next.AwaitRow()
			f.park(next)

			assert.Len(t, f.nextBatch(time.Second-time.Millisecond), 0)
			assert.SliceEqual(t, f.nextBatch(time.Millisecond), tc.wantDue)
			assert.SliceEqual(t, f.nextBatch(0), tc.wantDueAfterOrphan)
		})
	}
}
