package retry

import (
	"cmp"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestDecide(t *testing.T) {
	newRoute := func(edit func(*route.Route)) *route.Route {
		r := &route.Route{Mapper: &rows.Mapper{}, Table: &dialect.Table{Name: "orders", Key: []dialect.Column{{Name: "id"}}}}
		edit(r)
		return r
	}
	var (
		parks        = newRoute(func(*route.Route) {})
		anyOrder     = newRoute(func(r *route.Route) { r.IgnoresOrder = true })
		wholeList    = newRoute(func(r *route.Route) { r.Table.Key = nil })
		dropsUpdates = newRoute(func(r *route.Route) { r.DropsWithoutRow = true })
		dropsOrphans = newRoute(func(r *route.Route) { r.DropsMissingParents = true })

		consumedAt = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
		written    = batch.Fate{Action: batch.Write}
		invalid    = park(batch.InvalidValue, &rows.BadValue{Reason: "too long"}, "")
	)
	parked := func(why batch.Why) batch.Fate { return batch.Fate{Action: batch.Park, Why: why} }
	const last = MaxAttempts - 1

	cases := map[string]struct {
		event      Event
		route      *route.Route // parks, if nil
		isDirty    bool
		before     batch.Fate
		outlook    batch.Outlook
		facts      Facts
		want       batch.Fate
		wantReason string // part of the stored text
	}{
		"restored Redis":                {event: MayBeWritten, want: parked(batch.InDoubt), wantReason: "given"},
		"restored Redis, invalid value": {event: MayBeWritten, before: invalid, want: parked(batch.InDoubt), wantReason: "given"},
		"requested drop":                {event: DropRequested, want: drop(batch.Requested)},
		"older entry for a shared row":  {event: WouldOvertake, want: wait(batch.BehindEntry)},
		"older entry and missing row":   {event: WouldOvertake, before: drop(batch.MissingRow), want: wait(batch.BehindEntry)},
		"pause":                         {event: MappingPaused, want: wait(batch.PausedMapping)},
		"pause keeps an entry parked":   {event: MappingPaused, before: invalid, want: invalid, wantReason: "too long"},
		"pause keeps a drop":            {event: MappingPaused, before: drop(batch.Requested), want: drop(batch.Requested)},
		"invalid value":                 {event: ValueInvalid, want: parked(batch.InvalidValue), wantReason: "given"},
		"invalid value keeps a drop":    {event: ValueInvalid, before: drop(batch.Requested), want: drop(batch.Requested)},
		"blocked":                       {event: RowBlocked, want: wait(batch.BlockedRow)},
		"written":                       {event: RowWritten, want: written},
		"unchanged":                     {event: RowUnchanged, want: batch.Fate{Action: batch.Write, Why: batch.SameValues}},
		"locked":                        {event: RowLocked, want: wait(batch.LockedRow)},

		"no row": {
			event: RowMissing, facts: Facts{HasFoundRow: true}, want: parked(batch.MissingRow), wantReason: batch.NoRowAdvice,
		},
		"no row, never found one": {
			event: RowMissing, route: dropsUpdates, want: parked(batch.MissingRow), wantReason: "has never found one",
		},
		"no row, has found one": {
			event: RowMissing, route: dropsUpdates, facts: Facts{HasFoundRow: true}, want: drop(batch.MissingRow),
		},
		"no row, within the allowance": {
			event: RowMissing, route: dropsUpdates, outlook: batch.Outlook{MayDrop: true}, want: drop(batch.MissingRow),
		},
		"no row, insert is locked": {
			event: RowMissing, outlook: batch.Outlook{MayDrop: true, IsBehindInsert: true}, want: wait(batch.LockedRow),
		},
		"no row, insert is pending": {
			event: RowMissing, outlook: batch.Outlook{MayDrop: true, Row: batch.RowMayArrive}, want: wait(batch.MissingRow),
		},
		"no row, insert may be parked": {
			event: RowMissing, route: dropsUpdates, outlook: batch.Outlook{MayDrop: true, Row: batch.RowMayBeParked},
			want: parked(batch.MissingRow), wantReason: batch.ReasonParkedParent,
		},

		"some rows":       {event: SomeRowsMissing},
		"some rows, drop": {event: SomeRowsMissing, route: dropsUpdates, want: written},
		"some rows, insert is pending": {
			event: SomeRowsMissing, route: dropsUpdates, outlook: batch.Outlook{Row: batch.RowMayArrive},
		},
		"some rows, insert is locked": {
			event: SomeRowsMissing, route: dropsUpdates, outlook: batch.Outlook{IsBehindInsert: true}, want: wait(batch.LockedRow),
		},

		"rejected entry": {event: WriteRejected, want: parked(batch.Rejected), wantReason: "given"},
		"rejected key":   {event: WriteRejected, isDirty: true, facts: Facts{attempts: last - 1}, want: wait(batch.Rejected)},
		"rejected key, last attempt": {
			event: WriteRejected, isDirty: true, facts: Facts{attempts: last}, want: parked(batch.Rejected), wantReason: "given",
		},

		"parent may arrive": {
			event: ParentMissing, facts: Facts{Parent: batch.RowMayArrive, waitedFor: MissingParent, attempts: 100},
			want: wait(batch.MissingParent),
		},
		"orphan key": {event: ParentMissing, isDirty: true, facts: Facts{attempts: last - 1}, want: wait(batch.MissingParent)},
		"orphan key, last attempt": {
			event: ParentMissing, isDirty: true, facts: Facts{attempts: last}, want: parked(batch.Rejected), wantReason: "given",
		},
		"new orphan": {event: ParentMissing, route: wholeList, want: wait(batch.MissingParent)},
		"orphan that has waited twice": {
			event: ParentMissing, facts: Facts{waitedFor: MissingParent, attempts: 2}, want: wait(batch.MissingParent),
		},
		"orphan that has waited three times": {
			event: ParentMissing, facts: Facts{waitedFor: MissingParent, attempts: 3}, want: parked(batch.Rejected), wantReason: "given",
		},
		"orphan in any order, after a lock": {
			event: ParentMissing, route: anyOrder, facts: Facts{waitedFor: LockedRow}, want: wait(batch.MissingParent),
		},
		"orphan in any order, second wait": {
			event: ParentMissing, route: anyOrder, facts: Facts{waitedFor: MissingParent, attempts: 1},
			want: parked(batch.Rejected), wantReason: "given",
		},
		"orphan ahead of its list, second wait": {
			event: ParentMissing, route: wholeList, facts: Facts{waitedFor: MissingParent, attempts: 1},
			want: parked(batch.Rejected), wantReason: "given",
		},
		"retry of a parked orphan": {
			event: ParentMissing, facts: Facts{waitedFor: Requested}, want: parked(batch.Rejected), wantReason: "given",
		},
		"drop, retry of a parked orphan": {
			event: ParentMissing, route: dropsOrphans, facts: Facts{waitedFor: Rejected, attempts: last, MayDrop: true},
			want: wait(batch.MissingParent),
		},
		"drop, young orphan": {
			event: ParentMissing, route: dropsOrphans,
			facts: Facts{waitedFor: MissingParent, attempts: last - 1, MayDrop: true, RedisTime: consumedAt},
			want:  wait(batch.MissingParent),
		},
		"drop, old orphan": {
			event: ParentMissing, route: dropsOrphans,
			facts: Facts{waitedFor: MissingParent, attempts: 3, MayDrop: true, RedisTime: consumedAt.Add(ParentWait)},
			want:  drop(batch.MissingParent),
		},
		"drop, last attempt": {
			event: ParentMissing, route: dropsOrphans, facts: Facts{waitedFor: MissingParent, attempts: last, MayDrop: true},
			want: drop(batch.MissingParent),
		},
		"drop, parent may be parked": {
			event: ParentMissing, route: dropsOrphans,
			facts: Facts{waitedFor: MissingParent, attempts: last, MayDrop: true, Parent: batch.RowMayBeParked, ParkedBy: "users"},
			want:  parked(batch.MissingParent), wantReason: batch.ReasonParkedParent + "users",
		},
		"drop, never written a row": {
			event: ParentMissing, route: dropsOrphans, facts: Facts{waitedFor: MissingParent, attempts: last},
			want: parked(batch.MissingParent), wantReason: "has never written a row to table orders",
		},
	}

	isCovered := make(map[Event]bool)
	for name, tc := range cases {
		isCovered[tc.event] = true
		t.Run(name, func(t *testing.T) {
			change := &batch.Change{Route: cmp.Or(tc.route, parks), Outlook: tc.outlook}
			if !tc.isDirty {
				change.Taken = &batch.Taken{ID: consumedAt.UnixMicro()}
			}
			change.Assign(tc.before)
			tc.facts.Bad = &rows.BadValue{Reason: "given"}

			got := Decide(change, tc.event, tc.facts)

			assert.Equal(t, got.Action, tc.want.Action, "action")
			assert.Equal(t, got.Why, tc.want.Why, "reason")
			require.Equal(t, got.Cause != nil, tc.wantReason != "", "has a stored cause")
			if got.Cause != nil {
				assert.Contains(t, got.Cause.Reason, tc.wantReason)
			}
		})
	}
	for event := range eventCount {
		assert.True(t, isCovered[event], "a case for event", event)
	}
}
