package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// planSurplus plans the deletes of the rows whose entries are gone.
func (p *planner) planSurplus(ctx context.Context) error {
	for _, r := range p.Job.Routes.Filter(func(r *route.Route) bool { return r.DeletesEntries && p.tables[r.Name].Problem == nil }) {
		t, keys := p.tables[r.Name], p.marked[r.Family[0]]
		if isWalked(r) {
			known, err := batch.KnownKeys(ctx, p.Job, r)
			if err != nil {
				return err
			}
			keys = slices.Concat(keys, known)
		}
		keys = slices.Compact(slices.Sorted(slices.Values(keys)))
		if p.opts.Keys > 0 && len(keys) > p.opts.Keys {
			keys, t.HasMore = keys[:p.opts.Keys], true
		}
		shown := 0
		err := batch.EachSurplus(ctx, p.Job, p.Sink, r, keys, func(deletes []batch.Row) {
			t.Delete += len(deletes)
			for _, row := range deletes[:min(len(deletes), p.opts.Changes-shown)] { // they matter more than the other changes
				t.Changes = slices.Insert(t.Changes, shown, Change{Key: row.Mark.Key, Entry: row.ItemName(), Do: "delete", Row: row.DescribeKey()})
				shown++
			}
		})
		if err != nil {
			return err
		}
		t.Changes = t.Changes[:min(len(t.Changes), p.opts.Changes)]
	}
	return nil
}

// compareSurplus counts the rows of keys whose entries are gone. Such a row counts if it is found before and after a
// moment in which its key has no mark.
func (v *verifier) compareSurplus(ctx context.Context, keys []string) error {
	before, err := v.findSurplus(ctx, keys)
	if err != nil || len(before) == 0 {
		return err
	}
	isSettled := make(map[string]bool)
	keys = nil
	for chunk := range slices.Chunk(before, source.MaxKeys) {
		settled, err := v.selectSettledDeletes(ctx, chunk)
		if err != nil {
			return err
		}
		for _, row := range settled {
			isSettled[rows.KeyID(row.Cells)] = true
			keys = append(keys, row.Mark.Key)
		}
	}
	after, err := v.findSurplus(ctx, keys)
	if err != nil {
		return err
	}
	for _, row := range after {
		if isSettled[rows.KeyID(row.Cells)] {
			v.addFinding(row.Mark.Key, Difference{Key: row.Mark.Key, Entry: row.ItemName(), Table: v.route.Name, Redis: "no entry", Database: "a row"}).differ++
		}
	}
	return nil
}

func (v *verifier) findSurplus(ctx context.Context, keys []string) (surplus []batch.Row, err error) {
	err = batch.EachSurplus(ctx, v.Job, v.Sink, v.route, slices.Compact(slices.Sorted(slices.Values(keys))), func(deletes []batch.Row) {
		surplus = append(surplus, deletes...)
	})
	return surplus, err
}

// selectSettledDeletes returns the deletes that a worker should have made by now, and counts those that are marked or parked.
func (v *verifier) selectSettledDeletes(ctx context.Context, deletes []batch.Row) (settled []batch.Row, err error) {
	keys := lists.Map(deletes, func(row batch.Row) string { return row.Mark.Key })
	names := lists.Map(deletes, func(row batch.Row) string { return row.Name() })
	states, err := v.Job.Ledger.KeyStates(ctx, keys)
	if err != nil {
		return nil, err
	}
	parked, err := v.Job.Ledger.GetParked(ctx, names)
	isParked := make(map[string]bool)
	for _, p := range parked {
		isParked[ledger.ParkedName(p.Key, p.Entry)] = true
	}
	for i := range deletes {
		switch {
		case isParked[names[i]]:
			v.result.Parked++
		case states[i].Marked:
			v.result.Pending++
		default:
			settled = append(settled, deletes[i])
		}
	}
	return settled, err
}
