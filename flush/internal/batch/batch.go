package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// MaxBytes limits the values of any batch, and so its memory.
const MaxBytes = 8 << 20

// A Batch is a page of marks, and what becomes of each. Its methods do no I/O. The zero Batch only takes rows and parkings.
type Batch struct {
	ledger.Page
	Size  int  // how many marks, and how many taken items, it may have
	IsCut bool // some values, or the rest of a stream, are left to the next batch

	Rows          []Row
	Parks         []Parking
	SimilarFields []Parking                  // of rows that lack a field, while their keys have something with a similar name
	Skips         []ledger.Mark              // of missing keys whose rows are kept
	Tails         []Tail                     // of streams
	Deferred      map[string][]ledger.Mark   // marks to put aside, by the sorted set for them
	Digests       map[string][]ledger.Digest // of the values that were read, by table

	Contents []Contents // of the keys whose surplus rows have to be deleted

	Pager       *Pager
	Pages       []KeyPage
	MarksToTake map[*route.Route][]Key

	Committed   []Row             // those of Rows that a transaction has given an outcome
	Forgotten   []*rows.Item      // that the worker has written before, and that wait or lose their rows now
	Waiting     map[string]string // keys with rows that wait; for a stream, with the first entry that waits
	HasBusyRows bool              // another transaction has locked some of these rows

	mayDrop    map[*route.Route]bool // see LimitDrops
	tailsByKey map[string]*Tail      // see tailOf
	hasHolds   bool                  // some entry of a stream waits

	waitingEntries map[string][]string // by their keys
}

// New returns an empty batch for a page of marks.
func New(page ledger.Page, p *Pager) *Batch {
	return &Batch{
		Page: page, Pager: p, Deferred: make(map[string][]ledger.Mark), Digests: make(map[string][]ledger.Digest),
		Waiting: make(map[string]string), MarksToTake: make(map[*route.Route][]Key), waitingEntries: make(map[string][]string),
	}
}

// A Key is a marked key, with the parent key that its name gives if it is exact.
type Key struct {
	ledger.Mark
	Parent []any
}

// KeyNames returns the name of each key.
func KeyNames(keys []Key) []string {
	names := make([]string, len(keys))
	for i := range keys {
		names[i] = keys[i].Key
	}
	return names
}

// A Tail is the part of a stream that a batch has read. Each entry is a Row of its own, and all have the same mark.
type Tail struct {
	Mark    ledger.Mark
	Route   *route.Route
	Before  string // ID of the last entry that was in the database before; "" if there was none
	Last    string // ID of the last entry that was read; "" if the stream is gone
	HasMore bool   // there are probably more entries

	times    WaitTimes
	progress *streamProgress // nil unless an entry of an earlier batch has had to wait
	tried    []string        // the IDs of the entries that have become rows, if there is a progress
	waiting  []rows.Entry    // those that wait
	holds    map[string]hold // of the round so far
}

// ParseKey converts the parts of a key's name, or parks the key.
func (b *Batch) ParseKey(r *route.Route, m ledger.Mark, parts []string) (key Key, ok bool) {
	parent, bad := r.Mapper.ParentKey(parts)
	for _, member := range r.Family {
		if member.DeletesEntries && bad == nil {
			_, bad = member.Mapper.OwnerKey(parts)
		}
	}
	if bad != nil {
		b.Parks = append(b.Parks, NewParking(r.Name, m, "", bad))
	}
	return Key{m, parent}, bad == nil
}

// addValues makes rows of the values of the first keys. It leaves the other keys to the next batch.
func (b *Batch) addValues(r *route.Route, keys []Key, values []rows.Value) {
	hasDigests := r.HasDigests(b.Control)
	b.Rows = slices.Grow(b.Rows, len(values))
	for i := range values {
		b.AddValue(r, keys[i], &values[i])
		if hasDigests {
			b.addDigest(r, keys[i].Mark, &values[i])
		}
	}
	b.Postpone(keys[len(values):])
}

// AddValue decides what becomes of one key.
func (b *Batch) AddValue(r *route.Route, key Key, v *rows.Value) {
	row := Row{Route: r, Mark: key.Mark, Cells: key.Parent}
	var bad *rows.BadValue
	switch {
	case v.Tail != nil:
		b.addTail(r, key, v.Tail)
		return
	case v.Type == r.Mapper.Type && r.ReplacesSet:
		row.Set, bad = r.Mapper.SetRows(key.Key, v, key.Parent)
		if ignoresClock(&row) {
			row.WithoutClock, _ = r.Mapper.WithoutClock.SetRows(key.Key, v, key.Parent) // it refuses the same values
		}
	case v.Type == r.Mapper.Type:
		var it rows.Item
		it, bad = r.Mapper.ValueItem(key.Key, v)
		if bad == nil {
			row.Cells = newCells(r)
			bad = b.convertItem(&row, &it, key.Parent)
		}
		if r.DeletesEntries && bad == nil {
			b.addContents(r, key.Mark, notePage(nil, r, []rows.Item{it}))
		}
	case v.Exists(): // it has no entries, and so holds back no delete
		b.Parks = append(b.Parks, NewParking(r.Name, key.Mark, "", r.Mapper.RefuseType(v.Type)))
		return
	case r.Mapper.Type == rows.Stream: // its rows stay, and only its cursor is removed
		b.addTail(r, key, &rows.Tail{})
		return
	case r.FamilyDeletesEntries():
		b.addContents(r, key.Mark, nil)
		b.Pages = append(b.Pages, KeyPage{Mark: key.Mark})
		return
	case r.DeletesRowsOf(key.Mark):
		row.IsDelete = true
	case r.ParksMissing && !key.IsDelete():
		b.parkMark(r.Name, key.Mark, "the key is gone, and its deletion was not recorded")
		return
	default:
		b.Skips = append(b.Skips, key.Mark)
		return
	}
	b.addOrPark(&row, bad)
}

// parkMark parks a key for a reason that holds whether it exists or not.
func (b *Batch) parkMark(table string, m ledger.Mark, reason string) {
	b.Parks = append(b.Parks, Parking{Mark: m, Cause: ledger.Cause{Table: table, Reason: reason, Version: m.Version}})
}

// AddItem decides what becomes of an item that stays in Redis. entry is its name among the parked ones of its key.
func (b *Batch) AddItem(r *route.Route, key Key, it *rows.Item, entry string) {
	row := b.EmptyRow(r, key.Mark, it)
	row.Entry = entry
	b.addItemRow(&row, key.Parent)
}

func (b *Batch) addItemRow(row *Row, parent []any) {
	b.addOrPark(row, b.convertItem(row, row.Item, parent))
}

// convertItem gives a row the values of an item that stays in Redis. The mapper without the clock refuses the same values.
func (b *Batch) convertItem(row *Row, it *rows.Item, parent []any) *rows.BadValue {
	switch m := row.Route.Mapper; {
	case !ignoresClock(row): // the row needs no second form without the clock
	case row.Route.HasPath:
		row.WithoutClock, _ = m.WithoutClock.Rows(it)
	default:
		row.WithoutClock = [][]any{newCells(row.Route)}
		_ = m.WithoutClock.Row(it, parent, row.WithoutClock[0])
	}
	return row.Convert(it, parent)
}

// ignoresClock reports whether the clock changes a column of the row only together with another one. The application's
// mark is a reason by itself, but not for single entries of its key. A mapping without other columns is there to record
// when its keys or entries change.
func ignoresClock(row *Row) bool {
	m := row.Route.Mapper
	isTouched := row.Item == nil && row.Mark.IsOfApplication()
	return m.WithoutClock != nil && !row.Route.IsCustom() && !isTouched && (row.IsRepeated || !m.HasOnlyClock())
}

// EmptyRow returns the row of an item without its values.
func (b *Batch) EmptyRow(r *route.Route, m ledger.Mark, it *rows.Item) Row {
	return Row{Route: r, Mark: m, Cells: newCells(r), Item: it}
}

func newCells(r *route.Route) []any { return make([]any, len(r.Table.Key)+len(r.Table.Columns)) }

func (b *Batch) addOrPark(row *Row, bad *rows.BadValue) {
	if bad.IsRejected() {
		b.Parks = append(b.Parks, row.Parking(bad))
		return
	}
	b.Rows = append(b.Rows, *row)
	if bad != nil {
		b.SimilarFields = append(b.SimilarFields, row.Parking(bad))
	}
}

// Postpone leaves keys to the next batch.
func (b *Batch) Postpone(unread []Key) {
	if len(unread) > 0 {
		b.IsCut = true
		b.DropMarks(KeyNames(unread))
	}
}

func (b *Batch) addDigest(r *route.Route, m ledger.Mark, v *rows.Value) {
	d := ledger.Digest{Key: m.Key, Version: m.Version, Sum: ledger.SumKept}
	if v.Exists() {
		d.Sum = r.Mapper.Digest(v)
	} else if r.DeletesRowsOf(m) {
		d.Sum = ledger.SumGone
	}
	b.Digests[r.Name] = append(b.Digests[r.Name], d)
}

// DeferMark puts a mark aside into a sorted set.
func (b *Batch) DeferMark(set string, m ledger.Mark) { b.Deferred[set] = append(b.Deferred[set], m) }

// DeferredKeys returns the keys whose marks are put aside.
func (b *Batch) DeferredKeys() map[string]bool {
	keys := make(map[string]bool)
	for _, marks := range b.Deferred {
		for _, m := range marks {
			keys[m.Key] = true
		}
	}
	return keys
}

// NoteCommitted adds the rows of a transaction to Committed, and defers those that have to be written later or again.
func (b *Batch) NoteCommitted(list []Row) {
	for i := range list {
		if row := &list[i]; row.Taken == nil && (row.Result == Waiting || b.holdOn(row) == repeatLater) {
			b.DeferRow(row, row.Result == Waiting)
		}
	}
	if b.Committed == nil {
		b.Committed = slices.Clip(list) // usually these are all
	} else {
		b.Committed = append(b.Committed, list...)
	}
}

// DeferRow notes that a row has to be tried again later, so that its key keeps its mark. isBusy says that it waits for a lock.
func (b *Batch) DeferRow(row *Row, isBusy bool) {
	b.holdEntry(row, isBusy)
	b.waitingEntries[row.Mark.Key] = append(b.waitingEntries[row.Mark.Key], row.Entry)
	if row.IsRepeated {
		b.Forgotten = append(b.Forgotten, row.Item)
	}
	b.HasBusyRows = b.HasBusyRows || isBusy
	first, waits := b.Waiting[row.Mark.Key]
	if !waits || (row.Entry != "" && rows.CompareIDs(row.Entry, first) < 0) {
		b.Waiting[row.Mark.Key] = row.Entry
	}
}
