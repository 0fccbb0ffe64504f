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

// A table row is surplus if its entry has left Redis. For example, if the set "tags:7" holds a and b, the row (7, c) is
// surplus. Reading the Redis key yields its Contents, a RowFinder compares them with the table, and AddDeletes adds a
// delete to the batch for each row that is left over.

// A RowFinder queries the tables of mappings with Route.DeletesEntries.
type RowFinder interface {
	// FindSurplus finds the table rows whose entries are gone from Redis. Element i of the result lists their primary
	// keys for contents[i]. All contents must belong to the same mapping.
	FindSurplus(ctx context.Context, contents []Contents) ([][][]any, error)

	// CountRows counts the rows that a mapping's Redis keys can own. It may stop counting at enough.
	CountRows(ctx context.Context, r *route.Route, enough int) (int, error)
}

// EachSurplus reads the given Redis keys, which need not exist, and calls f with the rows that a flush would delete.
func EachSurplus(ctx context.Context, j *job.Job, db RowFinder, r *route.Route, keys []string, f func(deletes []Change)) error {
	pager := NewPager(ledger.Control{})
	for chunk := range slices.Chunk(keys, source.MaxKeys) {
		unread := ledger.Page{}
		for _, key := range chunk {
			unread.Marks = append(unread.Marks, ledger.Mark{Key: key})
		}
		// A batch reads at most one page of each key, and drops the keys that it has no room for. Repeat until every
		// key has been read to its end.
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
func findDeletes(ctx context.Context, db RowFinder, contents []Contents) (deletes []Change, err error) {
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
			deletes = append(deletes, Change{Route: c.Route, Mark: c.Mark, Entry: EntryName(it), Cells: key, IsDelete: true, Item: it})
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
	// Evict the deleted entries from the pager's cache, so that they count as new if they are added again.
	for i := range deletes {
		b.Forgotten = append(b.Forgotten, deletes[i].Item)
	}
	// Rows are ordered by mapping, and consumed entries come last.
	at := slices.IndexFunc(b.Changes, func(change Change) bool { return change.IsConsumed() || change.Route.Rank >= r.Rank })
	if at < 0 {
		at = len(b.Changes)
	}
	b.Changes = slices.Insert(b.Changes, at, deletes...)
	return nil
}

// confirmDeletes rereads a multi-page Redis key, and keeps only the deletes that both reads agree on. A paged read can
// miss an entry that moves within its list, or if Redis fails over between pages.
func (b *Batch) confirmDeletes(ctx context.Context, j *job.Job, db RowFinder, c *Contents, deletes []Change) ([]Change, error) {
	belongsToKey := func(change Change) bool { return change.Mark.Key == c.Mark.Key }
	if !slices.ContainsFunc(deletes, belongsToKey) {
		return deletes, nil
	}
	confirmed := make(map[string]bool)
	err := EachSurplus(ctx, j, db, c.Route, []string{c.Mark.Key}, func(surplus []Change) {
		for i := range surplus {
			confirmed[rows.KeyID(surplus[i].Cells)] = true
		}
	})
	kept := slices.DeleteFunc(deletes, func(change Change) bool {
		return belongsToKey(change) && !confirmed[rows.KeyID(change.Cells)]
	})
	// An unconfirmed delete may still be needed, so the next scan must revisit the key. That also applies if the second
	// read failed, because the batch is still acknowledged, with its digests, after a schema error.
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
