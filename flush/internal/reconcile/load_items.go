package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// createItems creates the items that are missing, and compares the others with their rows.
func (t *tableLoader) createItems(ctx context.Context, units []*unit) error {
	mode := source.RefillMissing
	if t.opts.DryRun {
		mode = source.RefillNone
	}
	found, err := t.restorer.Refill(ctx, itemsOf(units), mode)
	if err != nil {
		return err
	}
	existing := &existingRows{}
	for i, u := range units {
		m := t.route.Mapper
		switch found[i].Type {
		case "": // the item didn't exist
			t.result.Created++
		case m.Type:
			existing.addEntry(t.route, u, &found[i].Item)
		default: // the Redis key exists with another type
			t.refuse(u, "", m.RefuseType(found[i].Type).Reason+": delete or rename it")
		}
	}
	return t.recordConflicts(ctx, existing)
}

// replaceItems gives items the values of their rows.
func (t *tableLoader) replaceItems(ctx context.Context, units []*unit) error {
	_, err := t.restorer.Refill(ctx, itemsOf(units), source.RefillAll)
	return err
}

func itemsOf(units []*unit) []*rows.Item {
	return lists.Map(units, func(u *unit) *rows.Item { return u.item })
}
