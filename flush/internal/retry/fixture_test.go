package retry_test

import (
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

var start = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// A fixture plays the part of the worker for one mapping, whose table has a single-column primary key.
type fixture struct {
	now   time.Time
	route *route.Route
	queue *retry.Queue
	list  *retry.WaitList
	batch *batch.Batch
	plan  retry.Plan
}

func newFixture() *fixture {
	table := &dialect.Table{Name: "orders", Key: []dialect.Column{{Name: "id"}}}
	return &fixture{
		now:   start,
		route: &route.Route{Name: "orders", Table: table},
		queue: retry.NewQueue(),
		list:  retry.NewWaitList(func(string) bool { return false }),
		batch: batch.New(ledger.Page{}, nil),
	}
}

func (f *fixture) dirtyRow(primaryKey int64) *batch.Change {
	return &batch.Change{Route: f.route, Mark: ledger.Mark{Key: fmt.Sprint("order:", primaryKey)}, Cells: []any{primaryKey}}
}

// entryID returns the ID of the nth consumed entry.
func entryID(n int64) int64 { return start.UnixMicro() + n }

// consumedRow returns the nth consumed entry. All of them change the same table row.
func (f *fixture) consumedRow(n int64) *batch.Change {
	change := f.dirtyRow(1)
	change.Item = &rows.Item{Kind: rows.String, Key: change.Mark.Key}
	change.Taken = &batch.Taken{ID: entryID(n)}
	return change
}

// park commits a transaction that stores the change in lockkeeper_parked.
func (f *fixture) park(change *batch.Change) retry.Reason {
	f.list.RecordCommitted([]batch.Change{*change}, f.now)
	record, _ := change.ParkedEntry()
	return f.list.ScheduleParked(&f.plan, change, &record, f.now)
}

// nextBatch acknowledges the current batch, starts another one after a delay, and returns the IDs that it retries.
func (f *fixture) nextBatch(delay time.Duration) []int64 {
	f.queue.Finish(&f.plan, 0, f.now)
	f.now = f.now.Add(delay)
	f.plan = f.queue.NewPlan(f.now)
	due := f.queue.Due(f.now)
	f.queue.Start(&f.plan, due)
	return due
}

// admit returns how many of the rows the next transaction writes to their table.
func (f *fixture) admit(changes ...batch.Change) (written int) {
	for _, change := range f.list.Admit(f.batch, &f.plan, changes, f.now) {
		if change.IsForTable() {
			written++
		}
	}
	return written
}

// settle reports an event that keeps a change from being written. A missing parent has the given prospect.
func (f *fixture) settle(change *batch.Change, event retry.Event, parent batch.RowProspect) (needsTx bool) {
	facts := retry.Facts{Bad: &rows.BadValue{Reason: "rejected"}, Parent: parent, MayDrop: true, RedisTime: f.now}
	return f.list.Settle(f.batch, &f.plan, change, event, facts, f.now)
}

// waitsAfter settles a copy of a change, and reports whether it gets another attempt.
func (f *fixture) waitsAfter(change *batch.Change, event retry.Event, parent batch.RowProspect) bool {
	attempt := *change
	f.settle(&attempt, event, parent)
	return attempt.Fate().Action == batch.Wait
}

func (f *fixture) expectParent(change *batch.Change) {
	f.settle(change, retry.ParentMissing, batch.RowMayArrive)
}

func reject(change *batch.Change) {
	retry.Apply(change, retry.WriteRejected, retry.Facts{Bad: &rows.BadValue{Reason: "rejected"}})
}

func block(change *batch.Change) { retry.Apply(change, retry.RowBlocked, retry.Facts{}) }

func pause(change *batch.Change) { retry.Apply(change, retry.MappingPaused, retry.Facts{}) }

func loseParent(change *batch.Change) {
	retry.Apply(change, retry.ParentMissing, retry.Facts{Parent: batch.RowMayArrive})
}
