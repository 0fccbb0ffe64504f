package configguard

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// This file looks for an edit's new fields in a sample of entries. A missing field proves little, because it may
// be optional. Its name is considered wrong if the entries have the value under another name: a field that the
// edit has removed, or one with a similar spelling.
//
// Each new field is passed as a rows.Fallback, which holds the field's name, its column, and the value that the column
// gets if the field is missing. A column reads the field with its own name, unless its "field" setting names another.

// A sampledEntry is an entry from Redis, converted to a row.
type sampledEntry struct {
	cells    []any
	unmapped []string // the fields and paths of the entry that no column reads
}

// has reports whether the entry has a field, which is assumed if its cell differs from the fallback value.
func (entry sampledEntry) has(f rows.Fallback) bool {
	return !batch.IsSameCell(entry.cells[f.ColumnIndex], f.Value)
}

// listEntries returns a sampledEntry for each table row that the changes write.
func listEntries(r *route.Route, changes []batch.Change) (entries []sampledEntry) {
	for i := range changes {
		change := &changes[i]
		unmapped := listUnmapped(r, change)
		for _, cells := range change.TableRows() {
			entries = append(entries, sampledEntry{cells: cells, unmapped: unmapped})
		}
	}
	return entries
}

// listUnmapped returns the names in a change's data that no column reads. A mapping with a path builds a row
// from each element of a JSON array, so its names are relative to that path: "items.sku" becomes "sku".
func listUnmapped(r *route.Route, change *batch.Change) (names []string) {
	if change.Item == nil {
		return nil
	}
	for _, name := range r.Mapper.ListUnmapped(change.Item) {
		names = append(names, strings.TrimPrefix(name, r.Mapper.Path+"."))
	}
	return names
}

// A finding is the result of looking for a new field, such as "amount", in a sample of entries.
type finding struct {
	// hasField is set if at least one entry has the new field.
	hasField bool

	// formerName is a removed field, such as "total", that an entry has instead of the new one, if any.
	formerName string

	// intendedName is the field that the user probably meant, such as "amounts", if any.
	intendedName string
}

func (f finding) hasFormerName() bool   { return f.formerName != "" }
func (f finding) hasIntendedName() bool { return f.intendedName != "" }
func (f finding) hasOtherName() bool    { return f.hasFormerName() || f.hasIntendedName() }

// examine looks for the new field f in the entries, and for other names that its value may have.
func (e edit) examine(r *route.Route, f rows.Fallback, entries []sampledEntry) finding {
	var found finding
	lacking := make([]sampledEntry, 0, len(entries))
	for _, entry := range entries {
		if entry.has(f) {
			found.hasField = true
		} else {
			lacking = append(lacking, entry)
		}
	}

	found.formerName = e.findFormerName(lacking)
	if !found.hasField {
		found.intendedName = e.findIntendedName(r, f, lacking)
	}
	return found
}

// findFormerName returns the first field that the edit has removed and that an entry still has, or "".
func (e edit) findFormerName(entries []sampledEntry) string {
	for _, removed := range e.removed {
		// An unmapped object "user" counts as having "user.id". The dots keep it from matching "username".
		isFieldOrParent := func(name string) bool { return strings.HasPrefix(removed+".", name+".") }
		if name := findUnmapped(entries, isFieldOrParent); name != "" {
			return removed
		}
	}
	return ""
}

// findIntendedName returns the unmapped field that the user probably meant by f, or "".
func (e edit) findIntendedName(r *route.Route, f rows.Fallback, entries []sampledEntry) string {
	column := r.Mapper.Column(f.ColumnIndex).Name
	hasFieldSetting := f.Field != column
	// A wrong field name loses nothing if the column is unchanged and the value stays in Redis.
	mistakeIsHarmless := keepsColumnIfMissing(r, f) && r.Mapper.LeavesUnmapped(f.ColumnIndex)
	onlyAddsColumns := e.hadErasingFields && !e.removesFields()

	// Without a "field" setting to misspell, a name is suspect only in a new mapping or after a possible rename, and
	// only if values could be lost.
	if !hasFieldSetting && (onlyAddsColumns || mistakeIsHarmless) {
		return ""
	}
	if mistakeIsHarmless {
		return findUnmapped(entries, func(name string) bool { return isClearTypo(f.Field, name) })
	}

	// For a column total with "field: amuont", the user may have meant either total or amount.
	return findUnmapped(entries, func(name string) bool {
		if name == f.Field {
			return false
		}
		return name == column || IsMisspelt(f.Field, name) || startsWithMisspelling(f.Field, name)
	})
}

// isClearTypo reports whether field is a misspelling of name, and not just name with a prefix or suffix. A hash
// often holds a total, such as likes, next to its delta, such as _likes, and that is no typo.
func isClearTypo(field, name string) bool {
	return IsMisspelt(field, name) && !strings.Contains(field, name)
}

// findUnmapped returns the first unmapped name of some entries that matches, or "".
func findUnmapped(entries []sampledEntry, matches func(name string) bool) string {
	var previous []string
	for _, entry := range entries {
		// Most entries have the same fields, which needn't be tested again.
		if slices.Equal(entry.unmapped, previous) {
			continue
		}
		previous = entry.unmapped

		for _, name := range entry.unmapped {
			if matches(name) {
				return name
			}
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
	return lists.Filter(e.added, func(f rows.Fallback) bool { return !e.canVerifyField(r, f, entries) })
}

// canVerifyField reports whether the entries are enough to decide if the new field f has the right name.
func (e edit) canVerifyField(r *route.Route, f rows.Fallback, entries []sampledEntry) bool {
	if len(entries) == 0 {
		return false
	}

	// Any entry will do if nothing was renamed and there is no "field" setting to misspell.
	hasFieldSetting := f.Field != r.Mapper.Column(f.ColumnIndex).Name
	if !e.removesFields() && !hasFieldSetting {
		return true
	}
	// The same goes for a value that would stay in Redis even if the name were wrong.
	if r.Mapper.LeavesUnmapped(f.ColumnIndex) {
		return true
	}

	found := e.examine(r, f, entries)
	return found.hasField || found.hasOtherName()
}
