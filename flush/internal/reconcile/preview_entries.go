package reconcile

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// addWholeKey adds a Redis key whose value was read whole, unless the key doesn't exist.
func (v *preview) addWholeKey(r *route.Route, key *batch.DirtyKey, val *rows.Value) {
	switch {
	case r.Take && val.Type == r.Mapper.Type:
		v.addTaken(r, r.Mapper.ItemOf(key.Key, val))
	case val.Exists():
		// This covers mappings without take, and parks a Redis key of the wrong type for any mapping.
		v.AddValue(r, *key, val)
	}
}

// addPage adds one page of a Redis key's fields, members or elements.
func (v *preview) addPage(r *route.Route, page *source.ItemPage) {
	keyExists := page.Type != ""
	if keyExists && page.Type != r.Mapper.Type {
		v.parkKey(r, page.Key, r.Mapper.RefuseType(page.Type))
	}
	for i := range page.Items {
		v.addPageItem(r, page.Key, &page.Items[i])
	}
}

// addPageItem adds a field, member or element for the mapping that accepts its name. That need not be r: two
// mappings can share a hash, with one writing the fields views:{id} and the other likes:{id}.
func (v *preview) addPageItem(r *route.Route, redisKey string, item *rows.Item) {
	mark := ledger.Mark{Key: redisKey}
	if !r.Take {
		if writer := r.WriterOf(item.Name); writer != nil {
			v.AddItem(writer, batch.DirtyKey{Mark: mark}, item, batch.EntryName(item))
			return
		}
		// No mapping accepts the name. WriterOf doesn't say why, so continue to get the rejection from TakerOf.
	}

	taker, rejection := r.TakerOf(item.Name)
	switch {
	case rejection == nil:
		v.addTaken(taker, item)
	case route.IsSerialized(item.Name):
		// The name might match if it were decoded, so the entry must be reported rather than ignored.
		v.Parks = append(v.Parks, batch.NewParking(r.Name, mark, batch.EntryName(item), rejection))
	default:
		v.ignore(r, item, rejection)
	}
}

// addTaken adds an item of a take mapping.
func (v *preview) addTaken(r *route.Route, item *rows.Item) {
	takesSomeFields := item.Kind == rows.Hash && !r.Mapper.ReadsAllFields
	if takesSomeFields && !hasTakenField(r, item) {
		v.ignore(r, item, &rows.BadValue{Reason: "the hash has none of the fields that the mapping consumes"})
		return
	}

	// With KeepsKeys, a consumed counter is reset instead of deleted, so 0 means that nothing is pending.
	if r.Mapper.KeepsKeys {
		hasDelta, bad := r.Mapper.HasNonzeroCounter(item)
		if bad != nil {
			v.parkKey(r, item.Key, bad)
			return
		}
		if !hasDelta {
			return
		}
	}

	change := batch.EmptyChange(r, ledger.Mark{Key: item.Key}, item)
	if bad := change.Convert(item, nil); bad != nil {
		v.Parks = append(v.Parks, plannedParking(&change, bad))
		return
	}
	v.Changes = append(v.Changes, change)
}

// hasTakenField reports whether a hash has a value to consume. Fields that only identify the row don't count.
func hasTakenField(r *route.Route, hash *rows.Item) bool {
	fields, primaryKeyCount := r.Mapper.TakenFields()
	valueFields := fields[primaryKeyCount:]

	for nameAndValue := range slices.Chunk(hash.Fields, 2) {
		if name := nameAndValue[0]; slices.Contains(valueFields, name) {
			return true
		}
	}
	return false
}

// parkKey records that a worker would park a whole Redis key.
func (v *preview) parkKey(r *route.Route, redisKey string, reason *rows.BadValue) {
	v.Parks = append(v.Parks, batch.NewParking(r.Name, ledger.Mark{Key: redisKey}, "", reason))
}

// ignore records that a worker would leave an item in Redis.
func (v *preview) ignore(r *route.Route, item *rows.Item, reason *rows.BadValue) {
	entry := batch.NewParking(r.Name, ledger.Mark{Key: item.Key}, "", reason)
	entry.Field = item.Name
	v.ignored = append(v.ignored, entry)
}

// plannedParking describes how a worker would park a change with a bad value. Unlike Change.Parking, it also
// handles entries of take mappings that haven't been consumed yet.
func plannedParking(c *batch.Change, bad *rows.BadValue) batch.Parking {
	if !c.Route.Take {
		return c.Parking(bad)
	}

	p := batch.ParkingOf(&dialect.ParkedEntry{
		Mapping: c.Route.Name,
		Key:     c.Item.Key,
		Name:    c.Item.Name,
		Value:   c.Item.Text(),
		Column:  bad.Column,
		Reason:  bad.Reason,
	})
	// An entry has no ID until it is consumed, so clear the one that ParkingOf has filled in.
	p.Entry = ""
	return p
}
