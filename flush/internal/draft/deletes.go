package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// chooseDeletes lets a removed field or member of a copy take its row along, if Redis evidently is the whole truth.
func (d *draft) chooseDeletes(ctx context.Context) {
	isCollection := d.names.Pattern != nil || d.source == rows.List || d.path != ""
	if !isCollection || d.takes() || d.hasSiblings || d.write == update && (len(d.key) == 1 || d.As != Copy) {
		return
	}
	const keeps = "An entry that is removed from Redis keeps its row"
	const choice = ": write missing: delete if an entry that leaves Redis takes its row along, or else missing: keep; flush plan then shows what would be deleted"
	switch others := d.freeColumns().filter(func(c tableColumn) bool { return !d.isClock(c) }); {
	case d.As == Totals:
	case d.As == "":
		d.note(keeps + ". To delete that too, run init with --as copy.")
	case slices.ContainsFunc(d.chosen, func(k Key) bool { return k.Expires }):
		d.note(keeps + ", because the keys expire. With missing: delete, all rows of a key would then be deleted.")
	case d.needsSQL, d.write == update, slices.ContainsFunc(d.parts, d.isLeftOutOfKey):
		d.missing = blank
		d.leaveBlank("this mapping can't delete the row of an entry that leaves Redis: write missing: keep if such rows may stay; " +
			"to delete them, a mapping needs table, write: upsert, every part of the names in key, and a value or default for each required column")
	case len(others) > 0:
		d.missing = blank
		d.leaveBlank("a deleted row would lose its %s, which Redis does not have"+choice, showAll(others.names()))
	case d.hasMoreRows(ctx, d.key, d.stored.found):
		d.missing = blank
		d.leaveBlank("the table %s has rows for which the sample has no entry"+choice, show(d.TableName))
	default:
		d.missing = "delete"
	}
}
