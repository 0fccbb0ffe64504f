package reconcile

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// encodePage converts a page of stored rows to the units that the load will write. Units that don't belong to
// the mapping are counted as skipped, and those that can't be converted as unloadable.
func (t *tableLoader) encodePage(page [][]any) []*unit {
	t.result.Rows += len(page)

	var units []*unit
	for len(page) > 0 {
		u := t.firstUnit(page)
		page = page[len(u.stored):]

		if !t.belongsToMapping(u) {
			t.result.Skipped++
			continue
		}
		if bad := t.encodeUnit(u); bad != nil {
			t.countUnloadable(u, bad)
			continue
		}
		units = append(units, u)
	}
	return units
}

// firstUnit returns the unit that starts at the first row of a page. For the rows (7, ann), (7, bob) and (8, ann) of
// the sets friends:{id}, that is:
//
//   - With ExactKey, the whole Redis key friends:7, built from the first two rows.
//   - Without it, one item: the member ann of friends:7.
func (t *tableLoader) firstUnit(page [][]any) *unit {
	mapper := t.route.Mapper
	pkPrefix := t.pkPrefixOf(page[0])
	key := batch.DirtyKey{Key: mapper.KeyName(pkPrefix)}
	if !mapper.ExactKey {
		return &unit{key: key, stored: page[:1], item: mapper.Encode(page[0])}
	}

	// CompareKeys ignores the cells of a row that come after the PK prefix.
	rowCount := 1
	for rowCount < len(page) && rows.CompareKeys(pkPrefix, page[rowCount]) == 0 {
		// All unreadable values compare as equal, so an excepted row could otherwise hide an unloadable one.
		if t.route.ExceptsRow(pkPrefix) != t.route.ExceptsRow(page[rowCount]) {
			break
		}
		rowCount++
	}
	key.PKPrefix = pkPrefix
	return &unit{key: key, stored: page[:rowCount]}
}

func (t *tableLoader) pkPrefixOf(row []any) []any { return row[:t.route.Table.PKPrefixWidth] }

// belongsToMapping reports whether the mapping could have written a unit's rows. A table may hold other rows too.
func (t *tableLoader) belongsToMapping(u *unit) bool {
	firstRow := u.stored[0]
	if t.route.ExceptsRow(t.pkPrefixOf(firstRow)) {
		return false
	}
	if u.isItem() && !t.representsEntry(firstRow) {
		return false
	}

	// Even if a primary key can't be converted to its mapped type, the database may consider it equal to one that a
	// worker writes. Keep the unit, so that encodeUnit reports it.
	if slices.ContainsFunc(t.pkPrefixOf(firstRow), isUnreadable) {
		return true
	}
	return t.mapsBackToRows(u)
}

// representsEntry reports whether a stored row shows that the mapping had an entry for it.
func (t *tableLoader) representsEntry(stored []any) bool {
	mapper := t.route.Mapper

	// A mapping that always sets the primary key column kind to "post" can't have written a "video" row.
	if !mapper.HasConstantsOf(stored) {
		return false
	}

	// If rows are deleted with their entries, even a row without values shows that its entry exists.
	return mapper.HasValue(stored) || t.route.DeletesEntries
}

// mapsBackToRows reports whether a worker would flush the unit to the same rows that it was built from.
func (t *tableLoader) mapsBackToRows(u *unit) bool {
	r := t.route

	// If several mappings share a Redis key, Match returns the one that reads it for all of them.
	reader, parts := t.Job.Routes.Match(u.redisKey())
	if reader != r.Reader() {
		return false
	}
	if u.isItem() {
		return r.WriterOf(u.item.Name) == r
	}
	pkPrefix, bad := r.Mapper.PKPrefix(parts)
	return bad == nil && rows.CompareKeys(pkPrefix, u.key.PKPrefix) == 0
}

// encodeUnit prepares a unit for writing. It returns the reason if the unit can't be loaded, and otherwise nil.
func (t *tableLoader) encodeUnit(u *unit) *rows.BadValue {
	mapper := t.route.Mapper
	if pkPrefix := t.pkPrefixOf(u.stored[0]); slices.ContainsFunc(pkPrefix, isUnreadable) {
		// There is no valid Redis key to report, so show the pattern.
		u.key.Key = mapper.Keys.Text
		const format = "primary key %v does not match the mapping's types or formats: map it as text"
		return &rows.BadValue{Reason: fmt.Sprintf(format, pkPrefix)}
	}

	for _, row := range u.stored {
		// The database may have reformatted a hash that is stored as JSON.
		mapper.NormalizeWholeHash(row)
		if bad := t.checkReadable(row); bad != nil {
			return bad
		}
	}

	// firstUnit has already encoded an item.
	if u.isItem() {
		return t.checkRoundTrip(u)
	}
	return t.encodeWholeKey(u)
}

// checkReadable rejects a stored row that has a value which couldn't be converted to its mapped type.
func (t *tableLoader) checkReadable(row []any) *rows.BadValue {
	for i, cell := range row {
		if unreadable, ok := cell.(dialect.Unreadable); ok {
			return &rows.BadValue{
				Column: t.route.Mapper.Column(i).Name,
				Reason: "the value " + unreadable.Text + " is invalid for the mapped type: " +
					"fix the row, or change the mapped type to match the column",
			}
		}
	}
	return nil
}

// encodeWholeKey builds u.value from the unit's rows, and checks the round trip.
func (t *tableLoader) encodeWholeKey(u *unit) *rows.BadValue {
	var err error
	u.value, err = t.route.Mapper.EncodeValue(u.stored)
	if err != nil {
		return &rows.BadValue{Reason: err.Error()}
	}
	if u.needsNoKey() {
		// The row has no value to store in Redis, so there is nothing to flush back.
		return nil
	}
	return t.checkRoundTrip(u)
}

// checkRoundTrip checks that flushing an encoded unit would reproduce the stored rows. Otherwise, loading the
// unit would let the next flush corrupt them.
func (t *tableLoader) checkRoundTrip(u *unit) *rows.BadValue {
	change, bad := t.simulateFlush(u)
	if bad != nil {
		return bad
	}

	// asInRedis requires equal values, regardless of merge rules.
	differences := compareRows(change, u.stored, asInRedis)
	if len(differences) == 0 {
		return nil
	}

	noun := "key"
	if u.isItem() {
		noun = "entry"
	}
	first := differences[0]
	return &rows.BadValue{
		Column: first.Column,
		Reason: fmt.Sprintf("flushing the loaded %s would change %s to %s", noun, first.Database, first.Redis),
	}
}

// simulateFlush returns the change that a worker would build from an encoded unit, or the reason why it would
// park the unit. The change is valid until the next call.
func (t *tableLoader) simulateFlush(u *unit) (*batch.Change, *rows.BadValue) {
	scratch := &t.scratch
	scratch.Changes = scratch.Changes[:0]
	scratch.Parks = nil
	scratch.SimilarFields = nil

	if u.isItem() {
		const noEntryName = "" // nothing is really parked, so the item needs no name
		scratch.AddItem(t.route, u.key, u.item, noEntryName)
	} else {
		scratch.AddValue(t.route, u.key, &u.value)
	}

	if len(scratch.Parks) > 0 {
		parked := &scratch.Parks[0]
		return nil, &rows.BadValue{Column: parked.Column, Reason: parked.Reason}
	}
	return &scratch.Changes[0], nil
}

// countUnloadable counts a unit that can't be loaded, and adds it to the examples.
func (t *tableLoader) countUnloadable(u *unit, bad *rows.BadValue) {
	t.result.Unloadable++

	example := Difference{
		Key:      u.redisKey(),
		Table:    t.route.Name,
		Column:   bad.Column,
		Redis:    "not loaded",
		Database: bad.Reason,
	}
	if u.isItem() {
		example.Entry = u.item.Name
	}
	t.addDifference(example)
}
