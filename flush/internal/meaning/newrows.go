package meaning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file verifies that the entries in Redis have the fields that an edited mapping reads. If the column total is renamed
// to amount while the entries still have total, new rows get NULL, and a take mapping loses the value.

// A sampledEntry is an entry from Redis, converted to a row.
type sampledEntry struct {
	cells    []any
	unmapped []string // the fields and paths of the entry that no column reads
}

// has reports whether the entry has a field, which is assumed if its cell differs from the fallback value.
func (entry sampledEntry) has(f rows.Fallback) bool {
	return !batch.IsSameCell(entry.cells[f.ColumnIndex], f.Value)
}

// listEntries returns a sampledEntry for each table row. A mapping with a path builds a row from each element of a JSON
// array, so its unmapped names are made relative to that path: "items.sku" becomes "sku".
func listEntries(r *route.Route, changes []batch.Change) (entries []sampledEntry) {
	for i := range changes {
		var unmapped []string
		if it := changes[i].Item; it != nil {
			for _, name := range r.Mapper.ListUnmapped(it) {
				unmapped = append(unmapped, strings.TrimPrefix(name, r.Mapper.Path+"."))
			}
		}
		for _, cells := range changes[i].TableRows() {
			entries = append(entries, sampledEntry{cells, unmapped})
		}
	}
	return entries
}

// A finding is the result of looking for a new field, such as "amount", in a sample of entries.
type finding struct {
	hasField bool   // at least one entry has the new field
	replaced string // a field that the edit removed, such as "total", found in an entry without the new field
	meant    string // if no entry has the new field, the one that the user probably meant, such as "amuont"
}

func (f finding) hasOtherName() bool { return f.replaced != "" || f.meant != "" }

// mayLoseValues reports whether any entry seems to hold a new field's value under another name.
func (e edit) mayLoseValues(r *route.Route, entries []sampledEntry) bool {
	return slices.ContainsFunc(e.added, func(f rows.Fallback) bool { return e.examine(r, f, entries).hasOtherName() })
}

// examine looks for the new field f in the entries, and for other names that its value may have.
func (e edit) examine(r *route.Route, f rows.Fallback, entries []sampledEntry) (found finding) {
	lacking := slices.DeleteFunc(slices.Clone(entries), func(entry sampledEntry) bool { return entry.has(f) })
	found.hasField = len(lacking) < len(entries)
	found.replaced = e.findReplaced(lacking)
	if !found.hasField {
		found.meant = e.findMeant(r, f, lacking)
	}
	return found
}

// findReplaced returns the first field that the edit has removed and that an entry still has, or "".
func (e edit) findReplaced(entries []sampledEntry) (replaced string) {
	for _, removed := range e.removed {
		// An unmapped object "user" counts as having "user.id". The dots keep it from matching "username".
		isItOrItsParent := func(name string) bool { return strings.HasPrefix(removed+".", name+".") }
		if findUnmapped(entries, isItOrItsParent) != "" {
			replaced = cmp.Or(replaced, removed)
		}
	}
	return replaced
}

// findMeant returns the field that the user probably meant by f: an unmapped field whose name differs by a typo, or
// equals the column's name. It returns "" if there is none.
func (e edit) findMeant(r *route.Route, f rows.Fallback, entries []sampledEntry) string {
	column := r.Mapper.Column(f.ColumnIndex).Name
	hasFieldSetting := f.Field != column
	onlyAddsColumns := e.hadFields && !e.removesFields()
	if onlyAddsColumns && !hasFieldSetting { // nothing was renamed, and there is no setting to misspell
		return ""
	}
	if losesNothingIfMissing(r, f) {
		// Only a typo in an explicit "field" setting counts. A name that is part of the field's name isn't a typo, because
		// a hash often holds a total, such as likes, next to its delta, such as new_likes or _likes.
		return findUnmapped(entries, func(name string) bool {
			return hasFieldSetting && IsMisspelt(f.Field, name) && !strings.Contains(f.Field, name)
		})
	}
	return findUnmapped(entries, func(name string) bool {
		return name != f.Field && (name == column || IsMisspelt(f.Field, name) || isMisspeltStep(f.Field, name))
	})
}

// losesNothingIfMissing reports whether a wrong field name loses nothing: the value stays in Redis, and the column is unchanged.
func losesNothingIfMissing(r *route.Route, f rows.Fallback) bool {
	return keepsColumnIfMissing(r, f) && r.Mapper.LeavesUnmapped(f.ColumnIndex)
}

// checkNewRows objects to each new field whose column would miss values of the entries.
func (rv *Reviewer) checkNewRows(ctx context.Context, r *route.Route, e edit, entries []sampledEntry) (all objection) {
	for _, f := range e.added {
		found := e.examine(r, f, entries)
		if !rv.losesValue(ctx, r, e, f, found) {
			continue
		}
		all = all.join(objection{
			id:     "loses " + r.Mapper.Column(f.ColumnIndex).Name + " " + f.Field,
			reason: describeLostValues(r, f, e.remedyFor(found)),
		})
	}
	return all
}

// losesValue reports whether the entries seem to have the value for the new field f under another name.
func (rv *Reviewer) losesValue(ctx context.Context, r *route.Route, e edit, f rows.Fallback, found finding) bool {
	if found.meant != "" {
		return true
	}
	// Only a take mapping can wait for later entries to verify a new field. For other mappings, an edit that also
	// removes a field counts as a rename unless an entry has the new field.
	isPresumedRename := !r.Take && e.removesFields() && !found.hasField
	seemsRenamed := found.replaced != "" || isPresumedRename
	// A column that holds only NULL or its default in the database was probably added, not renamed.
	return seemsRenamed && !rv.tables.Samples.IsNewColumn(ctx, r, f)
}

// remedyFor tells the operator how the column gets its values.
func (e edit) remedyFor(found finding) string {
	if found.meant != "" {
		return fmt.Sprintf(`if you meant %s, correct the column's "field:" setting`, value.Show(found.meant))
	}
	if found.replaced != "" { // of all removed fields, the advice names this one
		return edit{removed: []string{found.replaced}}.adviseField()
	}
	return e.adviseField()
}

func describeLostValues(r *route.Route, f rows.Fallback, remedy string) string {
	receiver := fmt.Sprintf("column %s of table %s", r.Mapper.Column(f.ColumnIndex).Name, r.Table.Name)
	if r.IsCustom() {
		receiver = ":" + r.Mapper.Column(f.ColumnIndex).Name + " in the mapping's SQL"
	}
	return fmt.Sprintf("entries in %s have no field %s, so %s would not receive their values; %s", r.Mapper.Keys.Text, f.Field, receiver, remedy)
}

// findUnmapped returns the first unmapped name of some entries that matches, or "".
func findUnmapped(entries []sampledEntry, matches func(name string) bool) string {
	for n, entry := range entries {
		if n > 0 && slices.Equal(entry.unmapped, entries[n-1].unmapped) { // most entries have the same fields
			continue
		}
		if i := slices.IndexFunc(entry.unmapped, matches); i >= 0 {
			return entry.unmapped[i]
		}
	}
	return ""
}
