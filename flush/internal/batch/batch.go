package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// MaxBytes limits the total size of a batch's values, which bounds its memory.
const MaxBytes = 8 << 20

// A Batch is a page of dirty keys and the rows built from them. The zero Batch can only collect Rows and Parks.
type Batch struct {
	ledger.Page
	Size      int  // the limit for dirty keys and, separately, for consumed entries
	Truncated bool // some values, or the rest of a stream, are left for the next batch

	Rows          []Row
	Parks         []Parking
	SimilarFields []Parking                  // warnings about missing fields that may exist under a similar name
	Skips         []ledger.Mark              // missing Redis keys whose rows are kept
	Tails         []Tail                     // the parts of streams that were read
	Deferred      map[string][]ledger.Mark   // marks to set aside, by destination sorted set
	Digests       map[string][]ledger.Digest // digests of the values that were read, by mapping

	Contents []Contents // Redis keys whose surplus rows must be deleted

	Pager       *Pager
	Pages       []KeyPage              // the pages that Pager has read for this batch
	MarksToTake map[*route.Route][]Key // dirty keys of take mappings, which package take consumes

	Committed     []Row             // the rows whose transactions have committed
	Forgotten     []*rows.Item      // items to evict from the pager's cache, because their rows are deferred or deleted
	Waiting       map[string]string // Redis keys with deferred rows; for a stream, the value is the first deferred ID
	HasLockedRows bool              // some of the deferred rows are locked by another transaction

	mayDrop    map[*route.Route]bool // whether a mapping may drop updates that find no row; set by LimitDrops
	tailsByKey map[string]*Tail      // index of Tails, built on first use
	hasHolds   bool                  // a stream entry is deferred

	waitingEntries map[string][]string // names of the deferred entries, by Redis key
}

// New returns an empty batch for a page of dirty keys.
func New(page ledger.Page, pager *Pager) *Batch {
	return &Batch{
		Page:           page,
		Pager:          pager,
		Deferred:       make(map[string][]ledger.Mark),
		Digests:        make(map[string][]ledger.Digest),
		Waiting:        make(map[string]string),
		MarksToTake:    make(map[*route.Route][]Key),
		waitingEntries: make(map[string][]string),
	}
}

// A Key is a dirty Redis key.
type Key struct {
	ledger.Mark
	Parent []any // the primary key columns parsed from its name, if the mapper has ExactKey
}

// KeyNames returns the name of each key.
func KeyNames(keys []Key) []string {
	names := make([]string, len(keys))
	for i := range keys {
		names[i] = keys[i].Key
	}
	return names
}

// ParseKey converts the placeholder values in a Redis key's name. If one is invalid, it parks the key and returns false.
func (b *Batch) ParseKey(r *route.Route, m ledger.Mark, parts []string) (key Key, ok bool) {
	parent, bad := r.Mapper.ParentKey(parts)
	key = Key{Mark: m, Parent: parent}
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

// AddValue builds the rows for one Redis key, or parks or skips the key.
func (b *Batch) AddValue(r *route.Route, key Key, v *rows.Value) {
	switch {
	case v.Tail != nil:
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
func (b *Batch) addSet(r *route.Route, key Key, v *rows.Value) {
	set, bad := r.Mapper.SetRows(key.Key, v, key.Parent)
	row := Row{Route: r, Mark: key.Mark, Cells: key.Parent, Set: set}
	if ignoresClock(&row) {
		row.WithoutClock, _ = r.Mapper.WithoutClock.SetRows(key.Key, v, key.Parent) // both mappers reject the same values
	}
	b.addOrPark(&row, bad)
}

// addWholeValue adds the Row for a Redis key whose value is a single item.
func (b *Batch) addWholeValue(r *route.Route, key Key, v *rows.Value) {
	row := Row{Route: r, Mark: key.Mark, Cells: key.Parent}
	item, bad := r.Mapper.ValueItem(key.Key, v)
	if bad != nil {
		b.addOrPark(&row, bad)
		return
	}
	row.Cells = newCells(r)
	bad = convertItem(&row, &item, key.Parent)
	if bad == nil && r.DeletesEntries {
		b.addContents(r, key.Mark, appendPage(nil, r, []rows.Item{item}))
	}
	b.addOrPark(&row, bad)
}

// addMissingKey handles a dirty key that doesn't exist in Redis.
func (b *Batch) addMissingKey(r *route.Route, key Key) {
	switch {
	case r.Mapper.Type == rows.Stream: // keep the rows, and remove only the cursor
		b.addTail(r, key, &rows.Tail{})
	case r.FamilyDeletesEntries():
		b.addContents(r, key.Mark, nil)
		b.Pages = append(b.Pages, KeyPage{Mark: key.Mark})
	case r.DeletesRowsOf(key.Mark):
		b.Rows = append(b.Rows, Row{Route: r, Mark: key.Mark, Cells: key.Parent, IsDelete: true})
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
func (b *Batch) AddItem(r *route.Route, key Key, it *rows.Item, entry string) {
	row := b.EmptyRow(r, key.Mark, it)
	row.Entry = entry
	b.addItemRow(&row, key.Parent)
}

func (b *Batch) addItemRow(row *Row, parent []any) {
	b.addOrPark(row, convertItem(row, row.Item, parent))
}

// convertItem fills in a row from an item that stays in Redis.
func convertItem(row *Row, it *rows.Item, parent []any) *rows.BadValue {
	if ignoresClock(row) {
		row.WithoutClock = convertWithoutClock(row.Route, it, parent)
	}
	return row.Convert(it, parent)
}

// convertWithoutClock converts an item to table rows that omit the current time, for use as Row.WithoutClock. It
// ignores bad values, because Row.Convert reports them.
func convertWithoutClock(r *route.Route, it *rows.Item, parent []any) [][]any {
	if r.HasPath {
		set, _ := r.Mapper.WithoutClock.Rows(it)
		return set
	}
	cells := newCells(r)
	_ = r.Mapper.WithoutClock.Row(it, parent, cells)
	return [][]any{cells}
}

// ignoresClock reports whether columns that store the current time, such as updated_at, are left out when the row is
// compared with the stored one. They are then updated only if another column has changed.
func ignoresClock(row *Row) bool {
	mapper := row.Route.Mapper
	if mapper.WithoutClock == nil || row.Route.IsCustom() {
		return false
	}
	if row.Item == nil && row.Mark.IsFromApplication() {
		return false // the application's mark counts as a change of the whole key, but not of each entry
	}
	if mapper.HasOnlyClock() {
		// The mapping only records when its keys or entries change, so the time must be written unless the item is
		// known to be unchanged.
		return row.IsRepeated
	}
	return true
}

// EmptyRow returns a row for an item, with cells that Row.Convert has yet to fill in.
func (b *Batch) EmptyRow(r *route.Route, m ledger.Mark, it *rows.Item) Row {
	return Row{Route: r, Mark: m, Cells: newCells(r), Item: it}
}

func newCells(r *route.Route) []any { return make([]any, len(r.Table.Key)+len(r.Table.Columns)) }

// addOrPark parks a row if bad rejects it. Otherwise it adds the row, and keeps a non-nil bad as a warning.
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

// Postpone leaves unread keys for the next batch.
func (b *Batch) Postpone(unread []Key) {
	if len(unread) > 0 {
		b.Truncated = true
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

// DeferMark sets a mark aside in the given sorted set.
func (b *Batch) DeferMark(set string, m ledger.Mark) { b.Deferred[set] = append(b.Deferred[set], m) }

// DeferredKeys returns the Redis keys whose marks are set aside.
func (b *Batch) DeferredKeys() map[string]bool {
	keys := make(map[string]bool)
	for _, marks := range b.Deferred {
		for _, m := range marks {
			keys[m.Key] = true
		}
	}
	return keys
}

// NoteCommitted adds the rows of a transaction to Committed, and defers those that must be written later or again.
func (b *Batch) NoteCommitted(list []Row) {
	for i := range list {
		row := &list[i]
		if row.Taken != nil {
			continue
		}
		if row.Result == Waiting {
			b.DeferLockedRow(row)
		} else if b.holdOn(row) == writeAgain {
			b.DeferRow(row)
		}
	}
	if b.Committed == nil {
		b.Committed = slices.Clip(list) // most batches have one transaction, so avoid the copy
	} else {
		b.Committed = append(b.Committed, list...)
	}
}

// DeferRow leaves a row for a later batch, so its Redis key stays dirty. Later stream entries don't wait for it.
func (b *Batch) DeferRow(row *Row) {
	r := row.Route
	orderMatters := !r.IsCustom() && !r.IgnoresOrder && len(r.Table.Key) > 0
	if orderMatters {
		b.holdEntry(row, writeAgain)
	} else {
		b.holdEntry(row, noHold)
	}
	b.keepDirty(row)
}

// DeferLockedRow is like DeferRow, but later stream entries for the same table row wait behind this one.
func (b *Batch) DeferLockedRow(row *Row) {
	b.HasLockedRows = true
	b.holdEntry(row, waitBehind)
	b.keepDirty(row)
}

// keepDirty records that a row is deferred, so that the acknowledgment doesn't clear the mark of its Redis key.
func (b *Batch) keepDirty(row *Row) {
	key := row.Mark.Key
	b.waitingEntries[key] = append(b.waitingEntries[key], row.Entry)
	if row.IsRepeated {
		b.Forgotten = append(b.Forgotten, row.Item)
	}
	first, ok := b.Waiting[key]
	if !ok || (row.Entry != wholeKey && rows.CompareIDs(row.Entry, first) < 0) {
		b.Waiting[key] = row.Entry
	}
}
