package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// existingValues holds what Redis already has for some units, so that a load can compare it with their rows.
// A batch converts each value as a worker would: a valid one becomes a change, and an invalid one is parked.
type existingValues struct {
	converted  batch.Batch
	validUnits []*unit // the unit of each change in converted, in the same order
}

// addKey adds the current value of a unit that is a whole Redis key.
func (e *existingValues) addKey(r *route.Route, u *unit, current *rows.Value) {
	e.converted.AddValue(r, u.key, current)
	e.recordConversion(u)
}

// addItem adds the current value of a unit that is a single item.
func (e *existingValues) addItem(r *route.Route, u *unit, current *rows.Item) {
	e.converted.AddItem(r, u.key, current, u.item.Name)
	e.recordConversion(u)
}

// recordConversion records what the batch has just made of u's value.
func (e *existingValues) recordConversion(u *unit) {
	becameChange := len(e.converted.Changes) > len(e.validUnits)
	if becameChange {
		e.validUnits = append(e.validUnits, u)
		return
	}

	// The value was parked. It can't match the stored rows, so it is a conflict without further comparison.
	parks := e.converted.Parks
	difference := describeParking(&parks[len(parks)-1])
	u.difference = &difference
}

// recordConflicts compares the valid values with their stored rows. It sets the difference of each unit that
// conflicts, and counts the others as Same. A counter below its stored value conflicts even with merge: max.
func (t *tableLoader) recordConflicts(ctx context.Context, existing *existingValues) error {
	changes := existing.converted.Changes
	stored := lists.Map(existing.validUnits, func(u *unit) [][]any { return u.stored })
	if err := t.ignoreFormatting(ctx, t.route.Table, changes, stored); err != nil {
		return err
	}

	for i, u := range existing.validUnits {
		differences := compareRows(&changes[i], u.stored, asInRedis)
		if len(differences) == 0 {
			t.result.Same++
		} else {
			t.recordValueConflict(u, differences)
		}
	}
	return nil
}

func (t *tableLoader) recordValueConflict(u *unit, differences []Difference) {
	u.difference = &differences[0]

	// The sums of the numeric differences help the operator choose a side. They omit the Redis keys for which
	// that choice is overridden: Redis always wins in a hash slot that kept its data.
	followsOperator := t.preferenceFor(u.redisKey()) == t.opts.Prefer
	if followsOperator {
		t.result.addNumbers(differences)
	}
}
