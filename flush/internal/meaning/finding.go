package meaning

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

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

// mayLoseValues reports whether any entry seems to hold a new field's value under another name.
func (e edit) mayLoseValues(r *route.Route, entries []sampledEntry) bool {
	return slices.ContainsFunc(e.added, func(f rows.Fallback) bool { return e.examine(r, f, entries).hasOtherName() })
}

// canVerifyAnyField reports whether some entries are enough to verify at least one new field.
func (e edit) canVerifyAnyField(r *route.Route, entries []sampledEntry) bool {
	return len(e.findUnverified(r, entries)) < len(e.added)
}

// findUnverified returns the new fields that the entries neither confirm nor show to be wrong.
func (e edit) findUnverified(r *route.Route, entries []sampledEntry) []rows.Fallback {
	return slices.DeleteFunc(slices.Clone(e.added), func(f rows.Fallback) bool { return e.canVerifyField(r, f, entries) })
}

// canVerifyField reports whether some entries are enough to verify the new field f.
func (e edit) canVerifyField(r *route.Route, f rows.Fallback, entries []sampledEntry) bool {
	isNamedLikeColumn := f.Field == r.Mapper.Column(f.ColumnIndex).Name
	switch {
	case len(entries) == 0:
		return false
	case !e.removesFields() && isNamedLikeColumn: // it is neither renamed nor misspelt, so any entry will do
		return true
	case r.Mapper.LeavesUnmapped(f.ColumnIndex): // even with a wrong name, the value would stay in Redis
		return true
	}
	found := e.examine(r, f, entries)
	return found.hasField || found.hasOtherName() // the name is confirmed, or shown to be wrong
}
