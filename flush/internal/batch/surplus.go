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

// A mapping with Route.DeletesEntries collects the primary key of each row while it reads a Redis key. After the last
// page, any other table rows of that Redis key are surplus, and are deleted. An entry that is added during the read
// marks the key as dirty again or changes its digest, so a later batch writes its row.

// Contents lists the rows that one mapping builds from a whole Redis key.
type Contents struct {
	Route    *route.Route
	Mark     ledger.Mark
	Owner    []any   // the primary key prefix that the rows share
	Keys     [][]any // their primary keys
	HasPages bool    // reading the Redis key took several requests
}

// A seenPage holds the primary keys from one page of a Redis key. Pages form an immutable list, because the next page
// may have to be read again.
type seenPage struct {
	previous   *seenPage
	keys       map[*route.Route][][]any
	incomplete map[*route.Route]bool // mappings with an entry whose primary keys can't be determined
	unreadable map[string]bool       // the names of those entries
}

// appendPage adds a page to the list. It returns nil if no mapping of the Redis key deletes surplus rows.
func appendPage(previous *seenPage, r *route.Route, items []rows.Item) *seenPage {
	if !r.FamilyDeletesEntries() {
		return nil
	}
	page := &seenPage{
		previous:   previous,
		keys:       make(map[*route.Route][][]any),
		incomplete: make(map[*route.Route]bool),
		unreadable: make(map[string]bool),
	}
	for i := range items {
		name := items[i].Name
		writer := r.WriterOf(name)
		if writer == nil {
			continue
		}
		if route.IsSerialized(name) && writer.Mapper.CheckName(name) != nil {
			page.unreadable[name] = true
			for _, member := range r.Family { // the entry could belong to any of them
				page.incomplete[member] = true
			}
		}
		if writer.DeletesEntries {
			keys, ok := writer.Mapper.RowKeys(&items[i])
			page.keys[writer] = append(page.keys[writer], keys...)
			if !ok {
				page.incomplete[writer] = true
				page.unreadable[name] = true
			}
		}
	}
	return page
}

// blocksDeletes reports whether an entry makes it unsafe to delete the surplus rows of its Redis key. page may be nil.
func (page *seenPage) blocksDeletes(it *rows.Item) bool {
	return page != nil && page.unreadable[it.Name]
}

// collectKeys returns a mapping's primary keys from all pages up to last, or false if some are unknown.
func collectKeys(last *seenPage, r *route.Route) (keys [][]any, ok bool) {
	for page := last; page != nil; page = page.previous {
		if page.incomplete[r] {
			return nil, false
		}
		keys = append(keys, page.keys[r]...)
	}
	return keys, true
}

// addContents records the contents of a fully read Redis key. last is nil if the key doesn't exist.
func (b *Batch) addContents(r *route.Route, m ledger.Mark, last *seenPage) {
	hasPages := last != nil && last.previous != nil
	for _, member := range r.Family {
		if !member.DeletesEntries {
			continue
		}
		keys, ok := collectKeys(last, member)
		if !ok {
			continue
		}
		parts, _ := r.Match(m.Key)
		owner, _ := member.Mapper.OwnerKey(parts) // validated by ParseKey
		b.Contents = append(b.Contents, Contents{Route: member, Mark: m, Owner: owner, Keys: keys, HasPages: hasPages})
	}
}

// A RowFinder queries the tables of mappings with Route.DeletesEntries.
type RowFinder interface {
	// FindSurplus finds the table rows whose entries are gone from Redis. Element i of the result lists their primary
	// keys for contents[i]. All contents must belong to the same mapping.
	FindSurplus(ctx context.Context, contents []Contents) ([][][]any, error)

	// CountRows counts the rows that a mapping's Redis keys can own. It may stop counting at enough.
	CountRows(ctx context.Context, r *route.Route, enough int) (int, error)
}

// EachSurplus reads the given Redis keys, which need not exist, and calls f with the rows that a flush would delete.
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
			finished := slices.DeleteFunc(b.Keys(), pager.hasMorePages)
			unread.DropMarks(finished)
		}
	}
	return nil
}

// ContentsOf returns the contents that the batch has for one mapping.
func (b *Batch) ContentsOf(r *route.Route) []Contents {
	return slices.DeleteFunc(slices.Clone(b.Contents), func(c Contents) bool { return c.Route != r })
}

// findDeletes returns a delete for each surplus row.
func findDeletes(ctx context.Context, db RowFinder, contents []Contents) (deletes []Row, err error) {
	if len(contents) == 0 {
		return nil, nil
	}
	surplus, err := db.FindSurplus(ctx, contents)
	if err != nil {
		return nil, err
	}
	for i, keys := range surplus {
		c := &contents[i]
		for _, key := range keys {
			it := &rows.Item{Kind: c.Route.Mapper.Kind(), Key: c.Mark.Key, Name: c.Route.Mapper.EntryOf(key)}
			deletes = append(deletes, Row{Route: c.Route, Mark: c.Mark, Entry: EntryName(it), Cells: key, IsDelete: true, Item: it})
		}
	}
	return deletes, nil
}

// AddDeletes inserts deletes for a mapping's surplus rows into a batch, ahead of the mapping's other rows.
func AddDeletes(ctx context.Context, j *job.Job, db RowFinder, b *Batch, r *route.Route) error {
	contents := b.ContentsOf(r)
	deletes, err := findDeletes(ctx, db, contents)
	if err != nil {
		return err
	}
	for i := range contents {
		if !contents[i].HasPages {
			continue
		}
		deletes, err = b.confirmDeletes(ctx, j, db, &contents[i], deletes)
		if err != nil {
			return err
		}
	}
	for i := range deletes {
		b.Forgotten = append(b.Forgotten, deletes[i].Item)
	}
	// Rows are ordered by mapping, and consumed entries come last.
	at := slices.IndexFunc(b.Rows, func(row Row) bool { return row.Taken != nil || row.Route.Rank >= r.Rank })
	if at < 0 {
		at = len(b.Rows)
	}
	b.Rows = slices.Insert(b.Rows, at, deletes...)
	return nil
}

// confirmDeletes rereads a multi-page Redis key, and keeps only the deletes that both reads agree on. A paged read can
// miss an entry that moves within its list, or if Redis fails over between pages.
func (b *Batch) confirmDeletes(ctx context.Context, j *job.Job, db RowFinder, c *Contents, deletes []Row) ([]Row, error) {
	belongsToKey := func(row Row) bool { return row.Mark.Key == c.Mark.Key }
	if !slices.ContainsFunc(deletes, belongsToKey) {
		return deletes, nil
	}
	confirmed := make(map[string]bool)
	err := EachSurplus(ctx, j, db, c.Route, []string{c.Mark.Key}, func(surplus []Row) {
		for i := range surplus {
			confirmed[rows.KeyID(surplus[i].Cells)] = true
		}
	})
	kept := slices.DeleteFunc(deletes, func(row Row) bool {
		return belongsToKey(row) && !confirmed[rows.KeyID(row.Cells)]
	})
	// This comes before the error check, because the batch is still acknowledged after a schema error.
	if len(kept) < len(deletes) {
		b.invalidateDigest(c)
	}
	if err != nil {
		return nil, err
	}
	return kept, nil
}

// invalidateDigest makes the next scan mark a Redis key as dirty, because its rows don't match the value that was read.
func (b *Batch) invalidateDigest(c *Contents) {
	digests := b.Digests[c.Route.Reader().Name]
	for i := range digests {
		if digests[i].Key == c.Mark.Key {
			digests[i].Sum += "-" // any change keeps it from matching the digest that the scan computes
		}
	}
}

// KnownKeys returns the Redis keys of a mapping that exist or have a stored digest. A mapping's fixed key is always
// included. These are the keys whose disappearance the worker would detect.
func KnownKeys(ctx context.Context, j *job.Job, r *route.Route) ([]string, error) {
	reader := r.Reader()
	if reader.Mapper.Keys.IsFixed() {
		return []string{reader.Mapper.Keys.Key(nil)}, nil
	}
	var keys []string
	err := j.WalkKeys(ctx, route.Routes{reader}, func(_ int, found []string, _ float64) error {
		keys = append(keys, found...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = j.Ledger.EachDigest(ctx, reader.Name, func(scanned, _ []string) error {
		keys = append(keys, scanned...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// findPendingKeys returns a mapping's Redis keys that are dirty or in its Changed set, whether or not they exist. It
// visits the sets in the order that a key moves through them, so it misses none but may return duplicates.
func findPendingKeys(ctx context.Context, j *job.Job, r *route.Route) ([]string, error) {
	reader := r.Reader()
	if reader.Mapper.Keys.IsFixed() {
		return nil, nil // KnownKeys always returns a fixed key
	}
	var pending []string
	add := func(keys []string) {
		for _, key := range keys {
			if owner, _ := j.Routes.Match(key); owner == reader {
				pending = append(pending, key)
			}
		}
	}
	if reader.Changed != "" {
		err := j.WalkListed(ctx, reader.Changed, func(listed job.Listed) error {
			add(listed.Keys)
			return nil
		})
		if err != nil {
			return nil, err
		}
		if err := j.Ledger.EachStagedChange(ctx, reader.Changed, add); err != nil {
			return nil, err
		}
	}
	if err := j.Ledger.EachMarked(ctx, add); err != nil {
		return nil, err
	}
	return pending, nil
}

// CountDeletes returns how many rows a flush of all Redis keys would delete, and how many the mapping has stored. It
// stops counting stored rows at twice the number of deletes.
func CountDeletes(ctx context.Context, j *job.Job, db RowFinder, r *route.Route) (deleted, stored int, err error) {
	stored, err = db.CountRows(ctx, r, 1) // only find out whether there are any rows
	if err != nil {
		return 0, 0, err
	}
	if stored == 0 {
		return 0, 0, nil
	}
	pending, err := findPendingKeys(ctx, j, r)
	if err != nil {
		return 0, 0, err
	}
	keys, err := KnownKeys(ctx, j, r)
	if err != nil {
		return 0, 0, err
	}
	keys = append(keys, pending...)
	slices.Sort(keys)
	keys = slices.Compact(keys)

	err = EachSurplus(ctx, j, db, r, keys, func(deletes []Row) { deleted += len(deletes) })
	if err != nil {
		return 0, 0, err
	}
	if deleted == 0 {
		return 0, stored, nil
	}
	stored, err = db.CountRows(ctx, r, 2*deleted)
	if err != nil {
		return 0, 0, err
	}
	return deleted, stored, nil
}
