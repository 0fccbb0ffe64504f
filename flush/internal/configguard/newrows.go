package configguard

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file verifies that the entries in Redis have the fields that an edited mapping reads. If the column
// total is renamed to amount while the entries still have total, new rows get NULL, and a take mapping loses
// the value.

// checkNewRows objects to each new field whose column would miss values of the entries.
func (rv *Reviewer) checkNewRows(
	ctx context.Context, r *route.Route, e edit, entries []sampledEntry,
) objection {
	var all objection
	for _, f := range e.added {
		found := e.examine(r, f, entries)
		if !rv.losesValue(ctx, r, e, f, found) {
			continue
		}
		all = all.join(objection{
			id:     fmt.Sprintf(idLoses, r.Mapper.Column(f.ColumnIndex).Name, f.Field),
			reason: describeLostValues(r, f, e.remedyFor(found)),
		})
	}
	return all
}

// losesValue reports whether the entries seem to have the value for the new field f under another name.
func (rv *Reviewer) losesValue(
	ctx context.Context, r *route.Route, e edit, f rows.Fallback, found finding,
) bool {
	if found.hasIntendedName() {
		return true
	}

	// Only a take mapping can wait for later entries to verify a new field. For other mappings, an edit that also
	// removes a field counts as a rename unless an entry has the new field.
	isPresumedRename := !r.Take && e.removesFields() && !found.hasField
	seemsRenamed := found.hasFormerName() || isPresumedRename
	if !seemsRenamed {
		return false
	}

	// A column that holds only NULL or its default in the database was probably added, not renamed.
	return !rv.tables.Samples.IsNewColumn(ctx, r, f)
}

// remedyFor tells the operator how the column gets its values.
func (e edit) remedyFor(found finding) string {
	if found.hasIntendedName() {
		return fmt.Sprintf(`if you meant %s, correct the column's "field:" setting`,
			value.Show(found.intendedName))
	}
	if found.hasFormerName() {
		return adviseFormerField(found.formerName)
	}
	return e.adviseField()
}

func describeLostValues(r *route.Route, f rows.Fallback, remedy string) string {
	column := r.Mapper.Column(f.ColumnIndex).Name
	receiver := fmt.Sprintf("column %s of table %s", column, r.Table.Name)
	if r.IsCustom() {
		receiver = ":" + column + " in the mapping's SQL"
	}
	return fmt.Sprintf("entries in %s have no field %s, so %s would not receive their values; %s",
		r.Mapper.Keys.Text, f.Field, receiver, remedy)
}
