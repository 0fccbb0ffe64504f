package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The worker treats the changes of a cycle as orphans once all of them have been tried again.
func TestDirtyChildIsUntriedFromItsReadUntilItsAttempt(t *testing.T) {
	f := newFixture()
	child := f.dirtyRow(1)
	f.plan.ReadAt = start
	f.list.RecordChild(&f.plan, child, "7")
	f.waitsAfter(child, retry.WriteRejected, batch.RowIsGone)
	retriesBegan := start.Add(time.Second)
	f.plan.ReadAt = retriesBegan.Add(time.Second)

	_, allTried := f.list.CountChildren(f.route, start, retriesBegan)
	assert.True(t, allTried, "a key that isn't read again may have been deleted")

	f.list.ChooseRetries([]batch.Change{*child}, f.plan.ReadAt)
	_, allTried = f.list.CountChildren(f.route, start, retriesBegan)
	assert.False(t, allTried, "after the read")

	f.list.RecordChild(&f.plan, child, "7")
	_, allTried = f.list.CountChildren(f.route, start, retriesBegan)
	assert.True(t, allTried, "after the attempt")
}

func TestCountChildrenSelectsByMappingAndFirstRead(t *testing.T) {
	f := newFixture()
	older, newer, unrelated := f.dirtyRow(1), f.dirtyRow(2), f.dirtyRow(3)
	unrelated.Route = &route.Route{Name: "replies"}
	f.plan.ReadAt = start
	f.list.RecordChild(&f.plan, older, "7")
	f.list.RecordChild(&f.plan, unrelated, "7")
	f.plan.ReadAt = start.Add(time.Second)
	f.list.RecordChild(&f.plan, newer, "7")

	count, _ := f.list.CountChildren(f.route, start, start)
	assert.Equal(t, count, 1)

	f.list.RecordCommitted([]batch.Change{*older}, f.now)
	count, _ = f.list.CountChildren(f.route, start, start)
	assert.Equal(t, count, 0, "after the write")
}

func TestCountWaitingSelectsByMappingAndID(t *testing.T) {
	before := start.Add(-time.Second)
	cases := map[string]struct {
		mapping      string
		lastID       int64
		triedAfter   time.Time
		wantCount    int
		wantAllTried bool
	}{
		"tried again":     {mapping: "orders", lastID: entryID(1), triedAfter: before, wantCount: 1, wantAllTried: true},
		"not tried again": {mapping: "orders", lastID: entryID(1), triedAfter: start, wantCount: 1},
		"consumed later":  {mapping: "orders", lastID: entryID(0), triedAfter: start, wantAllTried: true},
		"another mapping": {mapping: "replies", lastID: entryID(1), triedAfter: start, wantAllTried: true},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.plan.ReadAt = start
			change := f.consumedRow(1)
			loseParent(change)
			f.park(change)
			f.nextBatch(0)

			count, allTried := f.queue.CountWaiting(tc.mapping, tc.lastID, tc.triedAfter)

			assert.Equal(t, count, tc.wantCount)
			assert.Equal(t, allTried, tc.wantAllTried)
		})
	}
}
