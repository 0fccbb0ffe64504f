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

// A preview must predict what a worker would do with each entry, without consuming it: write it (Rows), park it
// (Parks), or leave it in Redis (ignored).

// addPage classifies each item of a page as a worker would: it becomes a row, is parked, or is ignored.
func (v *preview) addPage(r *route.Route, page *source.ItemPage) {
	m := ledger.Mark{Key: page.Key}
	keyExists := page.Type != ""
	if keyExists && page.Type != r.Mapper.Type {
		v.Parks = append(v.Parks, batch.NewParking(r.Name, m, "", r.Mapper.RefuseType(page.Type)))
	}
	for i := range page.Items {
		it := &page.Items[i]
		if !r.Take {
			if writer := r.WriterOf(it.Name); writer != nil {
				v.AddItem(writer, batch.DirtyKey{Mark: m}, it, batch.EntryName(it))
				continue
			}
		}
		// Without Take, only a name that no route writes gets here, and TakerOf supplies the reason for ignoring it.
		taker, bad := r.TakerOf(it.Name)
		switch {
		case bad == nil:
			v.addTaken(taker, it)
		case route.IsSerialized(it.Name): // its decoded form might match, so it must be reported
			v.Parks = append(v.Parks, batch.NewParking(r.Name, m, batch.EntryName(it), bad))
		default:
			v.ignore(r, it, bad)
		}
	}
}

// addTaken adds an item that a worker would take, unless it is a hash without a field to take, or a counter at 0.
func (v *preview) addTaken(r *route.Route, it *rows.Item) {
	if it.Kind == rows.Hash && !r.Mapper.ReadsAllFields && !hasTakenField(r, it) {
		v.ignore(r, it, &rows.BadValue{Reason: "the hash has none of the fields that the mapping consumes"})
		return
	}
	if r.Mapper.KeepsKeys { // consumed counters stay in Redis at 0
		isNonzero, bad := r.Mapper.HasNonzeroCounter(it)
		if bad != nil {
			v.Parks = append(v.Parks, batch.NewParking(r.Name, ledger.Mark{Key: it.Key}, "", bad))
		}
		if !isNonzero {
			return
		}
	}
	change := v.EmptyChange(r, ledger.Mark{Key: it.Key}, it)
	if bad := change.Convert(it, nil); bad != nil {
		v.Parks = append(v.Parks, plannedParking(&change, bad))
	} else {
		v.Changes = append(v.Changes, change)
	}
}

func hasTakenField(r *route.Route, it *rows.Item) bool {
	fields, keyFields := r.Mapper.TakenFields()    // the first keyFields only identify the row
	for pair := range slices.Chunk(it.Fields, 2) { // names and values alternate
		if slices.Contains(fields[keyFields:], pair[0]) {
			return true
		}
	}
	return false
}

func (v *preview) ignore(r *route.Route, it *rows.Item, bad *rows.BadValue) {
	p := batch.NewParking(r.Name, ledger.Mark{Key: it.Key}, "", bad)
	p.Field = it.Name
	v.ignored = append(v.ignored, p)
}

// plannedParking describes how a worker would park a row with a bad value. Unlike batch.Row.Parking, it also handles
// entries of take mappings that haven't been consumed yet.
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
	p.Entry = "" // it gets its ID when it is taken
	return p
}
