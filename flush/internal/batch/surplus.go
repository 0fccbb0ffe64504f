package batch

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A mapping with Route.DeletesEntries notes the key of each row while it reads a Redis key. After the last page, the
// table's other rows of that Redis key are its surplus. An entry that comes meanwhile has marked the key again, or has
// changed its digest, so its row is written afterwards.

// Contents are the rows that one mapping has for a whole Redis key.
type Contents struct {
	Route    *route.Route
	Mark     ledger.Mark
	Owner    []any   // what the keys of its rows begin with
	Keys     [][]any // of the rows
	HasPages bool    // they were read with several requests
}

// A seenPage has the keys of the rows for one page, by mapping. It never changes, because a later page may be read again.
type seenPage struct {
	before    *seenPage
	keys      map[*route.Route][][]any
	isUnknown map[*route.Route]bool // a bad entry hides which rows it has
	hiding    map[string]bool       // the names of these entries
}

// notePage returns the pages of a key with one more. The result is nil if no mapping of the family needs them.
func notePage(before *seenPage, r *route.Route, items []rows.Item) *seenPage {
	if !r.FamilyDeletesEntries() {
		return nil
	}
	page := &seenPage{before: before, keys: make(map[*route.Route][][]any), isUnknown: make(map[*route.Route]bool), hiding: make(map[string]bool)}
	for i := range items {
		name := items[i].Name
		writer := r.WriterOf(name)
		if writer != nil && route.IsSerialized(name) && writer.Mapper.CheckName(name) != nil {
			page.hiding[name] = true
			for _, member := range r.Family { // the name also hides which mapping it belongs to
				page.isUnknown[member] = true
			}
		}
		if writer != nil && writer.DeletesEntries {
			keys, areKnown := writer.Mapper.RowKeys(&items[i])
			page.keys[writer] = append(page.keys[writer], keys...)
			if !areKnown {
				page.isUnknown[writer] = true
				page.hiding[name] = true
			}
		}
	}
	return page
}

// holdsDeletes reports whether an entry of the page keeps its key from deleting rows. page may be nil.
func (page *seenPage) holdsDeletes(it *rows.Item) bool { return page != nil && page.hiding[it.Name] }

// addContents notes the contents of a key that was read to its end. last is nil if the key does not exist.
func (b *Batch) addContents(r *route.Route, m ledger.Mark, last *seenPage) {
	for _, member := range r.Family {
		if !member.DeletesEntries {
			continue
		}
		parts, _ := r.Match(m.Key)
		c := Contents{Route: member, Mark: m, HasPages: last != nil && last.before != nil}
		c.Owner, _ = member.Mapper.OwnerKey(parts) // ParseKey has checked it
		isUnknown := false
		for page := last; page != nil; page = page.before {
			c.Keys = append(c.Keys, page.keys[member]...)
			isUnknown = isUnknown || page.isUnknown[member]
		}
		if !isUnknown {
			b.Contents = append(b.Contents, c)
		}
	}
}

// A RowFinder looks at the tables of mappings with Route.DeletesEntries.
type RowFinder interface {
	// FindSurplus returns for each of some contents of one mapping the keys of the rows that they do not have.
	FindSurplus(ctx context.Context, contents []Contents) ([][][]any, error)

	// CountRows counts the rows that the keys of a mapping can own, but may stop at enough.
	CountRows(ctx context.Context, r *route.Route, enough int) (int, error)
}

// EachSurplus reads keys of a mapping, whether they exist or not, and calls f with the rows that a flush would delete.
func EachSurplus(ctx context.Context, j *job.Job, db RowFinder, r *route.Route, keys []string, f func(deletes []Row)) error {
	pager := NewPager(ledger.Control{})
	for chunk := range slices.Chunk(keys, source.MaxKeys) {
		unread := ledger.Page{}
		for _, key := range chunk {
			unread.Marks = append(unread.Marks, ledger.Mark{Key: key})
		}
		for len(unread.Marks) > 0 {
			b := New(ledger.Page{Marks: slices.Clone(unread.Marks)}, pager)
			if err := Fill(ctx, j, b); err != nil {
				return err
			}
			deletes, err := findDeletes(ctx, db, b.ContentsOf(r))
			if err != nil {
				return err
			}
			f(deletes)
			pager.Advance(b.Pages, nil, nil)
			unread.DropMarks(slices.DeleteFunc(b.Keys(), func(key string) bool { return pager.last[key].Next != "" }))
		}
	}
	return nil
}

// ContentsOf returns the contents that the batch has for one mapping.
func (b *Batch) ContentsOf(r *route.Route) []Contents {
	return slices.DeleteFunc(slices.Clone(b.Contents), func(c Contents) bool { return c.Route != r })
}

// findDeletes returns a row for each row of the surplus.
func findDeletes(ctx context.Context, db RowFinder, contents []Contents) (deletes []Row, err error) {
	if len(contents) == 0 {
		return nil, nil
	}
	surplus, err := db.FindSurplus(ctx, contents)
	for i, keys := range surplus {
		c := &contents[i]
		for _, key := range keys {
			it := &rows.Item{Kind: c.Route.Mapper.Kind(), Key: c.Mark.Key, Name: c.Route.Mapper.EntryOf(key)}
			deletes = append(deletes, Row{Route: c.Route, Mark: c.Mark, Entry: EntryName(it), Cells: key, IsDelete: true, Item: it})
		}
	}
	return deletes, err
}

// AddDeletes adds the surplus of a mapping to a batch, before its other rows.
func AddDeletes(ctx context.Context, j *job.Job, db RowFinder, b *Batch, r *route.Route) error {
	contents := b.ContentsOf(r)
	deletes, err := findDeletes(ctx, db, contents)
	for i := 0; i < len(contents) && err == nil; i++ {
		if contents[i].HasPages {
			deletes, err = b.confirmDeletes(ctx, j, db, &contents[i], deletes)
		}
	}
	if err != nil {
		return err
	}
	for i := range deletes {
		b.Forgotten = append(b.Forgotten, deletes[i].Item)
	}
	at := slices.IndexFunc(b.Rows, func(row Row) bool { return row.Taken != nil || row.Route.Rank >= r.Rank })
	if at < 0 {
		at = len(b.Rows)
	}
	b.Rows = slices.Insert(b.Rows, at, deletes...)
	return nil
}

// confirmDeletes reads a key of several pages once more, and keeps only the deletes that both reads ask for. Pages can miss
// an entry if it moves within its list, or if another server takes over between them.
func (b *Batch) confirmDeletes(ctx context.Context, j *job.Job, db RowFinder, c *Contents, deletes []Row) ([]Row, error) {
	isOfKey := func(row Row) bool { return row.Mark.Key == c.Mark.Key }
	if !slices.ContainsFunc(deletes, isOfKey) {
		return deletes, nil
	}
	isConfirmed := make(map[string]bool)
	err := EachSurplus(ctx, j, db, c.Route, []string{c.Mark.Key}, func(again []Row) {
		for i := range again {
			isConfirmed[rows.KeyID(again[i].Cells)] = true
		}
	})
	before := len(deletes)
	deletes = slices.DeleteFunc(deletes, func(row Row) bool { return isOfKey(row) && !isConfirmed[rows.KeyID(row.Cells)] })
	digests := b.Digests[c.Route.Family[0].Name]
	for i := range digests {
		if digests[i].Key == c.Mark.Key && len(deletes) < before {
			digests[i].Sum += "-" // the rows do not have what was read, so the next scan has to mark the key
		}
	}
	return deletes, err
}

// KnownKeys returns the keys of a mapping that exist, and those whose disappearance the worker would notice.
func KnownKeys(ctx context.Context, j *job.Job, r *route.Route) ([]string, error) {
	reader := r.Family[0]
	if reader.Mapper.Keys.IsFixed() {
		return []string{reader.Mapper.Keys.Key(nil)}, nil
	}
	var keys []string
	err := j.WalkKeys(ctx, route.Routes{reader}, func(_ int, found []string, _ float64) error {
		keys = append(keys, found...)
		return nil
	})
	if err == nil {
		err = j.Ledger.EachDigest(ctx, reader.Name, func(scanned, _ []string) error {
			keys = append(keys, scanned...)
			return nil
		})
	}
	slices.Sort(keys)
	return slices.Compact(keys), err
}

// findDueKeys returns the keys of a mapping that are listed or marked, whether they exist or not. It looks in the order in
// which a key moves, and so may return one twice.
func findDueKeys(ctx context.Context, j *job.Job, r *route.Route) (due []string, err error) {
	reader := r.Family[0]
	add := func(keys []string) {
		for _, key := range keys {
			if owner, _ := j.Routes.Match(key); owner == reader {
				due = append(due, key)
			}
		}
	}
	if reader.Mapper.Keys.IsFixed() {
		return nil, nil // it is among the known keys
	}
	if reader.Changed != "" {
		err = j.WalkListed(ctx, reader.Changed, func(listed job.Listed) error {
			add(listed.Keys)
			return nil
		})
		if err == nil {
			err = j.Ledger.EachLeftListed(ctx, reader.Changed, add)
		}
	}
	if err == nil {
		err = j.Ledger.EachMarked(ctx, add)
	}
	return due, err
}

// CountDeletes returns how many rows a flush of all keys would delete. It counts the mapping's rows only up to twice that.
func CountDeletes(ctx context.Context, j *job.Job, db RowFinder, r *route.Route) (deleted, stored int, err error) {
	stored, err = db.CountRows(ctx, r, 1)
	if err != nil || stored == 0 {
		return 0, 0, err
	}
	due, err := findDueKeys(ctx, j, r)
	if err != nil {
		return 0, 0, err
	}
	keys, err := KnownKeys(ctx, j, r)
	if err == nil {
		keys = slices.Compact(slices.Sorted(slices.Values(append(keys, due...))))
		err = EachSurplus(ctx, j, db, r, keys, func(deletes []Row) { deleted += len(deletes) })
	}
	if err == nil && deleted > 0 {
		stored, err = db.CountRows(ctx, r, 2*deleted)
	}
	return deleted, stored, err
}
