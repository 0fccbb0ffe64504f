package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// existingRows holds what Redis currently has for some units, converted as a worker would convert it.
type existingRows struct {
	batch.Batch
	units []*unit // units[i] is the unit of Rows[i]
}

// addKey adds the current value of a unit that is a whole Redis key.
func (e *existingRows) addKey(r *route.Route, u *unit, current *rows.Value) {
	e.AddValue(r, u.key, current)
	e.linkLastAdded(u)
}

// addEntry adds the current value of a unit that is a single item.
func (e *existingRows) addEntry(r *route.Route, u *unit, current *rows.Item) {
	e.AddItem(r, u.key, current, u.item.Name)
	e.linkLastAdded(u)
}

// linkLastAdded links u to the value that was just added. The batch appends a valid value to Rows, and an invalid one
// to Parks. An invalid value can't match the stored rows, so it is a conflict without further comparison.
func (e *existingRows) linkLastAdded(u *unit) {
	if e.hasUnlinkedRow() {
		e.units = append(e.units, u)
		return
	}
	d := describeParking(&e.Parks[len(e.Parks)-1])
	u.difference = &d
}

func (e *existingRows) hasUnlinkedRow() bool { return len(e.Changes) > len(e.units) }

// recordConflicts compares the values that Redis already has with their stored rows. It sets the difference of each
// unit that conflicts, and counts the others as Same. A counter below its stored value is a conflict even with merge:
// max.
func (t *tableLoader) recordConflicts(ctx context.Context, e *existingRows) error {
	stored := lists.Map(e.units, func(u *unit) [][]any { return u.stored })
	if err := t.ignoreFormatting(ctx, t.route.Table, e.Changes, stored); err != nil {
		return err
	}
	for i, u := range e.units {
		differences := compareRows(&e.Changes[i], u.stored, asInRedis)
		if differences == nil {
			t.result.Same++
			continue
		}
		u.difference = &differences[0]
		// The totals help the operator choose a side, so they omit the keys for which that choice is overridden: Redis
		// always wins in a hash slot that kept its data.
		followsOperator := t.preferenceFor(u.key.Key) == t.opts.Prefer
		if followsOperator {
			t.result.addNumbers(differences)
		}
	}
	return nil
}
