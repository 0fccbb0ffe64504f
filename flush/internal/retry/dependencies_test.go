package retry_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestRejectedRowWaitsOnlyForEarlierChanges(t *testing.T) {
	f := newFixture()
	parent := f.dirtyRow(1)
	child := f.dirtyRow(2)
	assert.False(t, f.list.TryWaitForReference(child, f.now), "nothing is locked")

	f.list.RecordLocked(parent, retry.Conflict{}, f.now)
	assert.True(t, f.list.TryWaitForReference(child, f.now), "an earlier change is locked")

	f.now = f.now.Add(time.Second)
	f.list.RecordCommitted([]batch.Change{*parent}, f.now)
	f.list.RecordLocked(f.dirtyRow(3), retry.Conflict{}, f.now)
	assert.False(t, f.list.TryWaitForReference(child, f.now), "only a later change is locked")
}

func TestRejectedRowsDoNotWaitForEachOther(t *testing.T) {
	f := newFixture()
	parent := f.dirtyRow(1)
	f.list.RecordLocked(parent, retry.Conflict{}, f.now)
	require.True(t, f.list.TryWaitForReference(f.dirtyRow(2), f.now))

	f.list.RecordCommitted([]batch.Change{*parent}, f.now)

	assert.False(t, f.list.TryWaitForReference(f.dirtyRow(3), f.now))
	assert.False(t, f.list.TryWaitForUniqueValue(f.dirtyRow(3), f.now))
	assert.True(t, f.list.MayInsertLater(f.route, f.now), "row 2 hasn't been retried yet")
}

func TestRejectedRowWithoutPrimaryKeyDoesNotWait(t *testing.T) {
	f := newFixture()
	f.list.RecordLocked(f.dirtyRow(1), retry.Conflict{}, f.now)
	event := f.dirtyRow(2)
	event.Route = &route.Route{Name: "events", Table: &dialect.Table{Name: "events"}}

	assert.False(t, f.list.TryWaitForReference(event, f.now))
}

func TestLinkedRowGetsTwoExtraAttempts(t *testing.T) {
	f := newFixture()
	locked := f.dirtyRow(1)
	f.list.RecordLocked(locked, retry.Conflict{}, f.now)
	f.list.RecordRejectedCommit(nil, f.now)
	require.True(t, f.list.TryWaitForUniqueValue(f.dirtyRow(2), f.now))

	assert.True(t, f.list.TryWaitForUniqueValue(locked, f.now), "first rejection")
	assert.True(t, f.list.TryWaitForUniqueValue(locked, f.now), "second rejection")
	assert.False(t, f.list.TryWaitForUniqueValue(locked, f.now), "third rejection")
}

func TestUpdateWaitsOnlyIfALockedChangeMayInsertItsRow(t *testing.T) {
	cases := map[string]struct {
		locked dialect.Table
		sql    []string
		delay  time.Duration
		want   bool
	}{
		"upsert":                 {locked: dialect.Table{Name: "orders"}, want: true},
		"table name in capitals": {locked: dialect.Table{Name: "ORDERS"}, want: true},
		"custom SQL":             {sql: []string{"CALL add_order(:id)"}, want: true},
		"update":                 {locked: dialect.Table{Name: "orders", Write: dialect.Update}},
		"another table":          {locked: dialect.Table{Name: "users"}},
		"abandoned upsert":       {locked: dialect.Table{Name: "orders"}, delay: time.Hour},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.route.Table.Write = dialect.Update
			earlier := f.dirtyRow(1)
			earlier.Route = &route.Route{Name: "earlier", Table: &tc.locked, SQL: tc.sql}
			f.list.RecordLocked(earlier, retry.Conflict{}, f.now)

			forTx := f.list.Admit(f.batch, &f.plan, []batch.Change{*f.dirtyRow(1)}, f.now.Add(tc.delay))

			require.Len(t, forTx, 1)
			assert.Equal(t, forTx[0].Outlook.IsBehindInsert, tc.want)
		})
	}
}
