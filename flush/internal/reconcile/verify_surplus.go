package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// verifySurplus adds a finding for each surplus row of the given Redis keys.
//
// The worker may be about to delete such a row. So a row counts only if it is seen both before and after a moment
// at which its Redis key isn't dirty.
func (v *verifier) verifySurplus(ctx context.Context, keys []string) error {
	before, err := v.findSurplus(ctx, keys)
	if err != nil || len(before) == 0 {
		return err
	}

	overdue := overdueDeletes{rowIDs: make(map[string]bool)}
	for deletes := range slices.Chunk(before, source.MaxKeys) {
		if err := v.tallyDeletes(ctx, deletes, &overdue); err != nil {
			return err
		}
	}

	after, err := v.findSurplus(ctx, overdue.redisKeys)
	if err != nil {
		return err
	}
	for i := range after {
		if overdue.has(&after[i]) {
			v.addSurplusFinding(&after[i])
		}
	}
	return nil
}

// findSurplus returns a delete for each surplus row of the given Redis keys.
func (v *verifier) findSurplus(ctx context.Context, keys []string) (surplus []batch.Change, err error) {
	err = batch.EachSurplus(ctx, v.Job, v.Sink, v.route, lists.Distinct(keys), func(deletes []batch.Change) {
		surplus = append(surplus, deletes...)
	})
	return surplus, err
}

// tallyDeletes counts the deletes that are parked or pending, and adds the others to overdue.
func (v *verifier) tallyDeletes(ctx context.Context, deletes []batch.Change, overdue *overdueDeletes) error {
	states, err := v.Job.Ledger.KeyStates(ctx, redisKeysOf(deletes))
	if err != nil {
		return err
	}
	names := lists.Map(deletes, func(change batch.Change) string { return change.ParkedName() })
	parked, err := v.findParked(ctx, names)
	if err != nil {
		return err
	}

	for i, name := range names {
		switch {
		case parked[name]:
			v.result.Parked++
		case states[i].Marked:
			v.result.Pending++
		default:
			overdue.add(&deletes[i])
		}
	}
	return nil
}

// addSurplusFinding counts a surplus row as one more differing entry of its Redis key.
func (v *verifier) addSurplusFinding(change *batch.Change) {
	f := v.addFinding(change.Mark.Key, Difference{
		Key:      change.Mark.Key,
		Entry:    change.ItemName(),
		Table:    v.route.Name,
		Redis:    "no entry",
		Database: "a row",
	})
	f.differ++
}

// overdueDeletes is a set of deletes that a worker should already have applied.
type overdueDeletes struct {
	redisKeys []string
	rowIDs    map[string]bool
}

func (o *overdueDeletes) add(change *batch.Change) {
	o.redisKeys = append(o.redisKeys, change.Mark.Key)
	o.rowIDs[rows.KeyID(change.Cells)] = true
}

func (o *overdueDeletes) has(change *batch.Change) bool { return o.rowIDs[rows.KeyID(change.Cells)] }
