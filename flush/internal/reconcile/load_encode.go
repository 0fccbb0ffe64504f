package reconcile

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// encodePage converts a page of stored rows to the units (Redis keys or items) that the load will write. Rows that
// don't belong to the mapping are counted as skipped, and rows that can't be converted as unloadable.
func (t *tableLoader) encodePage(page [][]any) (units []*unit) {
	r := t.route
	t.result.Rows += len(page)
	for len(page) > 0 {
		parent := page[0][:r.Table.ParentWidth]
		u := t.firstUnit(parent, page)
		page = page[len(u.stored):]
		switch {
		case u.isItem() && t.hasNoEntry(u.stored[0]):
			t.result.Skipped++
		case slices.ContainsFunc(parent, isUnreadable):
			// The primary key can't be converted to its mapped type. Skipping the row isn't safe, because the database may
			// consider that key equal to one that a worker writes.
			u.key.Key = r.Mapper.Keys.Text // there is no valid Redis key to report, so show the pattern
			t.refuse(u, "", fmt.Sprintf("primary key %v does not match the mapping's types or formats: map it as text", parent))
		case !t.mapsBackToRows(u):
			t.result.Skipped++
		default:
			if bad := t.encodeUnit(u); bad != nil {
				t.refuse(u, bad.Column, bad.Reason)
			} else {
				units = append(units, u)
			}
		}
	}
	return units
}

// firstUnit returns the unit that starts at the first row of a page. parent is that row's parent key. An item has just
// that row, while a whole Redis key also has the following rows with the same parent key.
func (t *tableLoader) firstUnit(parent []any, page [][]any) *unit {
	mapper := t.route.Mapper
	key := batch.DirtyKey{Mark: ledger.Mark{Key: mapper.KeyName(parent)}}
	if !mapper.ExactKey {
		return &unit{key: key, stored: page[:1], item: mapper.Encode(page[0])}
	}
	end := 1
	for end < len(page) && rows.CompareKeys(parent, page[end]) == 0 {
		end++
	}
	key.Parent = parent
	return &unit{key: key, stored: page[:end]}
}

// hasNoEntry reports whether the mapping can't have written a row, or has written no value to it.
func (t *tableLoader) hasNoEntry(stored []any) bool {
	m := t.route.Mapper
	if !m.HasConstantsOf(stored) { // the mapping sets a primary key column to a constant, and the row has another value
		return true
	}
	// If rows are deleted with their entries, even a row without values shows that its entry exists.
	representsEntry := m.HasValue(stored) || t.route.DeletesEntries
	return !representsEntry
}

// mapsBackToRows reports whether a worker would write a key or item of this name to the unit's rows.
func (t *tableLoader) mapsBackToRows(u *unit) bool {
	r := t.route
	owner, parts := t.Job.Routes.Match(u.key.Key)
	if owner != r.Reader() { // the job routes this Redis key to an unrelated mapping, or to none
		return false
	}
	if u.isItem() {
		return r.WriterOf(u.item.Name) == r
	}
	parent, bad := r.Mapper.ParentKey(parts)
	return bad == nil && rows.CompareKeys(parent, u.key.Parent) == 0
}

// encodeUnit builds u.value if the unit is a whole Redis key, and checks the round trip. It returns the reason if the
// unit can't be loaded, and otherwise nil.
func (t *tableLoader) encodeUnit(u *unit) *rows.BadValue {
	for _, row := range u.stored {
		t.route.Mapper.NormalizeWholeHash(row) // the database may have reformatted a hash that is stored as JSON
		if i := slices.IndexFunc(row, isUnreadable); i >= 0 {
			return &rows.BadValue{Column: t.route.Mapper.Column(i).Name,
				Reason: "the value " + row[i].(dialect.Unreadable).Text + " is invalid for the mapped type: " +
					"fix the row, or change the mapped type to match the column"}
		}
	}
	if u.isItem() {
		return t.checkRoundTrip(u)
	}
	var err error
	u.value, err = t.route.Mapper.EncodeValue(u.stored)
	if err != nil {
		return &rows.BadValue{Reason: err.Error()}
	}
	if u.needsNoKey() {
		return nil
	}
	return t.checkRoundTrip(u)
}

// checkRoundTrip simulates a flush of an encoded unit, which must reproduce the stored rows. Otherwise, loading the
// unit would let the next flush corrupt them.
func (t *tableLoader) checkRoundTrip(u *unit) *rows.BadValue {
	flushed := &t.scratch
	flushed.Changes = flushed.Changes[:0]
	flushed.Parks = nil
	flushed.SimilarFields = nil
	noun := "key"
	if u.isItem() {
		noun = "entry"
		flushed.AddItem(t.route, u.key, u.item, "")
	} else {
		flushed.AddValue(t.route, u.key, &u.value)
	}
	if len(flushed.Parks) > 0 {
		return &rows.BadValue{Column: flushed.Parks[0].Column, Reason: flushed.Parks[0].Reason}
	}
	if changes := compareRows(&flushed.Changes[0], u.stored, asInRedis); changes != nil {
		d := changes[0]
		return &rows.BadValue{
			Column: d.Column,
			Reason: fmt.Sprintf("flushing the loaded %s would change %s to %s", noun, d.Database, d.Redis),
		}
	}
	return nil
}

// refuse counts a unit that can't be loaded.
func (t *tableLoader) refuse(u *unit, column, reason string) {
	t.result.Unloadable++
	d := Difference{Key: u.key.Key, Table: t.route.Name, Column: column, Redis: "not loaded", Database: reason}
	if u.isItem() {
		d.Entry = u.item.Name
	}
	t.addDifference(d)
}
