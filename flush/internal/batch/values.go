package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A dirty key becomes rows in two steps. ParseKey converts the placeholders in its name, such as 7 in "player:7", and
// AddValue converts its value. Either step parks what it can't convert.

// ParseKey converts the placeholder values in a Redis key's name. If one is invalid, it parks the key and returns false.
func (b *Batch) ParseKey(r *route.Route, m ledger.Mark, parts []string) (key DirtyKey, ok bool) {
	parent, bad := r.Mapper.ParentKey(parts)
	key = DirtyKey{Mark: m, Parent: parent}
	if bad == nil {
		bad = checkOwnerKeys(r, parts)
	}
	if bad != nil {
		b.Parks = append(b.Parks, NewParking(r.Name, m, wholeKey, bad))
		return key, false
	}
	return key, true
}

// checkOwnerKeys validates the placeholder values for each mapping that uses them to find rows to delete.
func checkOwnerKeys(r *route.Route, parts []string) *rows.BadValue {
	for _, member := range r.Family {
		if !member.DeletesEntries {
			continue
		}
		if _, bad := member.Mapper.OwnerKey(parts); bad != nil {
			return bad
		}
	}
	return nil
}

// addValues builds rows for the first len(values) keys, and leaves the rest for the next batch.
func (b *Batch) addValues(r *route.Route, keys []DirtyKey, values []rows.Value) {
	hasDigests := r.HasDigests(b.Control)
	b.Changes = slices.Grow(b.Changes, len(values))
	for i := range values {
		b.AddValue(r, keys[i], &values[i])
		if hasDigests {
			b.addDigest(r, keys[i].Mark, &values[i])
		}
	}
	b.Postpone(keys[len(values):])
}

// AddValue builds the rows for one Redis key, or parks or skips the key.
func (b *Batch) AddValue(r *route.Route, key DirtyKey, v *rows.Value) {
	switch {
	case v.Tail != nil: // a stream
		b.addTail(r, key, v.Tail)
	case v.Type == r.Mapper.Type && r.ReplacesSet:
		b.addSet(r, key, v)
	case v.Type == r.Mapper.Type:
		b.addWholeValue(r, key, v)
	case v.Exists(): // the Redis key has the wrong type; it has no entries, so it doesn't block deletes
		b.Parks = append(b.Parks, NewParking(r.Name, key.Mark, wholeKey, r.Mapper.RefuseType(v.Type)))
	default:
		b.addMissingKey(r, key)
	}
}

// addSet adds a Row that replaces all table rows of a Redis key.
func (b *Batch) addSet(r *route.Route, key DirtyKey, v *rows.Value) {
	set, bad := r.Mapper.CollectionRows(key.Key, v, key.Parent)
	change := Change{Route: r, Mark: key.Mark, Cells: key.Parent, Set: set}
	// Keep a copy without the current time, so that a column such as updated_at doesn't make the rows look changed.
	if ignoresClock(&change) {
		change.WithoutClock, _ = r.Mapper.WithoutClock.CollectionRows(key.Key, v, key.Parent) // both mappers reject the same values
	}
	b.addOrPark(&change, bad)
}

// addWholeValue adds the Row for a Redis key whose value is a single item.
func (b *Batch) addWholeValue(r *route.Route, key DirtyKey, v *rows.Value) {
	change := Change{Route: r, Mark: key.Mark, Cells: key.Parent}
	item, bad := r.Mapper.ValueItem(key.Key, v)
	if bad != nil {
		b.addOrPark(&change, bad)
		return
	}
	change.Cells = newCells(r)
	bad = convertItem(&change, &item, key.Parent)
	if bad == nil && r.DeletesEntries {
		// Treat the value as a single page, so that any stored rows that it does not yield are found to be surplus.
		b.addContents(r, key.Mark, appendPage(nil, r, []rows.Item{item}))
	}
	b.addOrPark(&change, bad)
}

// addMissingKey handles a dirty key that doesn't exist in Redis.
func (b *Batch) addMissingKey(r *route.Route, key DirtyKey) {
	switch {
	case r.Mapper.Type == rows.Stream: // keep the rows, and remove only the cursor
		b.addTail(r, key, &rows.Tail{})
	case r.FamilyDeletesEntries():
		// Treat the key as an empty collection whose last page has been read, which makes all of its rows surplus.
		b.addContents(r, key.Mark, nil)
		b.Pages = append(b.Pages, KeyProgress{StartMark: key.Mark})
	case r.DeletesRowsOf(key.Mark):
		b.Changes = append(b.Changes, Change{Route: r, Mark: key.Mark, Cells: key.Parent, IsDelete: true})
	case r.ParksMissing && !key.IsDelete():
		b.parkMark(r.Name, key.Mark, "the key is gone, and its deletion was not recorded")
	default:
		b.Skips = append(b.Skips, key.Mark)
	}
}

// parkMark parks a Redis key for a reason that applies whether or not the key exists.
func (b *Batch) parkMark(mapping string, m ledger.Mark, reason string) {
	b.Parks = append(b.Parks, Parking{Mark: m, Cause: ledger.Cause{Table: mapping, Reason: reason, Version: m.Version}})
}

// AddItem builds the row for an item that stays in Redis, or parks the item under the name entry.
func (b *Batch) AddItem(r *route.Route, key DirtyKey, it *rows.Item, entry string) {
	change := b.EmptyChange(r, key.Mark, it)
	change.Entry = entry
	b.addOrPark(&change, convertItem(&change, it, key.Parent))
}

// convertItem fills in a row from an item that stays in Redis.
func convertItem(change *Change, it *rows.Item, parent []any) *rows.BadValue {
	if ignoresClock(change) {
		change.WithoutClock = convertWithoutClock(change.Route, it, parent)
	}
	return change.Convert(it, parent)
}

// EmptyChange returns a row for an item, with cells that Row.Convert has yet to fill in.
func (b *Batch) EmptyChange(r *route.Route, m ledger.Mark, it *rows.Item) Change {
	return Change{Route: r, Mark: m, Cells: newCells(r), Item: it}
}

func newCells(r *route.Route) []any { return make([]any, len(r.Table.Key)+len(r.Table.Columns)) }

// addOrPark parks a row if bad rejects it, and otherwise adds it to the batch.
func (b *Batch) addOrPark(change *Change, bad *rows.BadValue) {
	if bad.IsRejected() {
		b.Parks = append(b.Parks, change.Parking(bad))
		return
	}
	b.addChange(change, bad)
}

// addChange adds a row to the batch. A non-nil warning says that a missing field may exist under a similar name.
func (b *Batch) addChange(change *Change, warning *rows.BadValue) {
	b.Changes = append(b.Changes, *change)
	if warning != nil {
		b.SimilarFields = append(b.SimilarFields, change.Parking(warning))
	}
}

// addDigest records the digest with which later scans compare a Redis key. A missing key has no value to hash, so it
// gets a marker that says whether its rows are kept (SumKept) or deleted (SumGone).
func (b *Batch) addDigest(r *route.Route, m ledger.Mark, v *rows.Value) {
	d := ledger.Digest{Key: m.Key, Version: m.Version, Sum: ledger.SumKept}
	if v.Exists() {
		d.Sum = r.Mapper.Digest(v)
	} else if r.DeletesRowsOf(m) {
		d.Sum = ledger.SumGone
	}
	b.Digests[r.Name] = append(b.Digests[r.Name], d)
}
