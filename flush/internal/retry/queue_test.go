package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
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
		"locked row": {
			fail: block, reason: retry.LockedRow, delay: time.Second / 2, backlog: 1,
			afterRequest: retry.LockedRow,
		},
		"missing parent": {
			fail: loseParent, reason: retry.MissingParent, delay: time.Second, backlog: 1,
			afterRequest: retry.LockedRow,
		},
		"rejected": {
			fail: reject, reason: retry.Rejected, delay: time.Second, backlog: 0, afterRequest: retry.Requested,
		},
		"paused mapping": {
			fail: pause, reason: retry.PausedMapping, delay: 0, backlog: 0,
			afterRequest: retry.PausedMapping,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.IgnoresOrder = true
			change := f.consumedRow(1)
			tt.fail(change)

			assert.Equal(t, f.park(change), tt.reason)
			if tt.delay > 0 {
				assert.Len(t, f.nextBatch(tt.delay-time.Millisecond), 0, "due before the delay")
			}
			assert.Len(t, f.nextBatch(time.Millisecond), 1, "due after the delay")
			assert.Equal(t, f.queue.Backlog()["orders"].Entries, tt.backlog)
			assert.Len(t, f.queue.Due(f.now), 0, "due while in flight")

			f.queue.AbandonBatches()
			assert.Len(t, f.queue.Due(f.now), 1, "due after a failed batch")

			f.queue.AddRequest(ledger.Request{ID: entryID(1)})
			assert.Equal(t, f.queue.Get(entryID(1)).Reason, tt.afterRequest, "reason after an operator's request")
		})
	}
}

func TestReloadKeepsMissingParentReason(t *testing.T) {
	f := newFixture()
	change := f.consumedRow(1)
	loseParent(change)
	f.park(change)
	f.nextBatch(0)

	record, _ := change.ParkedEntry()
	f.queue.AddWaiting(&record, "renamed")
	assert.True(t, f.queue.MappingsWith(retry.MissingParent)["renamed"], "waits under the new name")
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
			f.expectParent(orphan)
			f.park(orphan)
			block(next)
			f.park(next)

			assert.Len(t, f.nextBatch(time.Second-time.Millisecond), 0)
			assert.SliceEqual(t, f.nextBatch(time.Millisecond), tc.wantDue)
			assert.SliceEqual(t, f.nextBatch(0), tc.wantDueAfterOrphan)
		})
	}
}

// The row that the entries wait for may be among the new entries, and a large backlog always has some that are due.
func TestRetriesThatKeepWaitingTakeTurnsWithNewEntries(t *testing.T) {
	cases := map[string]struct {
		waitsAgain, hasNewEntries bool
		wantDue                   int
	}{
		"the retry had to wait again": {waitsAgain: true, hasNewEntries: true, wantDue: 0},
		"there are no new entries":    {waitsAgain: true, wantDue: 2},
		"the retry was written":       {hasNewEntries: true, wantDue: 1},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			first, second := f.consumedRow(1), f.consumedRow(2)
			block(first)
			block(second)
			f.park(first)
			f.park(second)
			f.nextBatch(0)
			f.queue.Start(&f.plan, []int64{entryID(1)})
			if tc.waitsAgain {
				f.park(first)
			}
			f.queue.Finish(&f.plan, 0, f.now)
			later := f.now.Add(time.Minute)

			f.queue.BeginTurn(tc.hasNewEntries)

			assert.Len(t, f.queue.Due(later), tc.wantDue)
			f.queue.BeginTurn(tc.hasNewEntries)
			assert.Greater(t, len(f.queue.Due(later)), 0, "the next turn belongs to the retries")
		})
	}
}

// Drains and other jobs use these IDs to tell whether an entry from before their cutoff is still waiting.
func TestBacklogReportsOldestAndNewestEntry(t *testing.T) {
	f := newFixture()
	for n := range int64(3) {
		change := f.consumedRow(n)
		block(change)
		f.park(change)
	}
	f.nextBatch(0)

	assert.Equal(t, f.queue.Backlog()["orders"], ledger.BusyList{Entries: 3, FirstID: entryID(0), LastID: entryID(2)})
}

func TestGraceCoversOnlyTheOrphansOwnWait(t *testing.T) {
	const grace = 5 * time.Minute
	retryOrphan := func(f *fixture) {
		f.nextBatch(retry.MinDelay)
		f.expectParent(f.consumedRow(0))
	}
	cases := map[string]struct {
		then func(*fixture)
		want time.Duration
	}{
		"a reload keeps it": {want: grace, then: func(f *fixture) {
			f.queue.AddWaiting(&dialect.ParkedEntry{ID: entryID(0), Code: batch.CodeBusy}, "orders")
		}},
		"a renewal doesn't extend it": {want: grace, then: func(f *fixture) {
			retryOrphan(f)
			f.plan.GrantGrace(f.consumedRow(0), f.now.Add(grace))
		}},
		"an attempt without a renewal ends it": {want: 0, then: retryOrphan},
		"an entry behind the orphan lags": {want: time.Second, then: func(f *fixture) {
			next := f.consumedRow(time.Second.Microseconds())
			block(next)
			f.park(next)
		}},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			orphan := f.consumedRow(0)
			f.plan.GrantGrace(orphan, start.Add(grace))
			f.expectParent(orphan)
			f.park(orphan)
			f.nextBatch(0)

			tc.then(f)
			f.nextBatch(0)

			assert.Equal(t, f.queue.Backlog()["orders"].Grace, tc.want)
		})
	}
}
