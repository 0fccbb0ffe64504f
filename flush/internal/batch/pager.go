package batch

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A Pager reads dirty keys whose items each become a row, one page per key and batch. A key stays dirty until its last
// page is written.
//
// The pager skips parked items that haven't changed. It also skips unchanged items that user code has written. Other
// written items are compared with their table rows whenever the key changes.
type Pager struct {
	rewrite  string // the latest request to rewrite all items when the pager was created
	cache    rows.ItemCache
	progress map[string]KeyProgress // the acknowledged progress of each key that has more pages or deferred rows
	streams  map[string]*streamProgress
	readers  map[*route.Route]*source.PageReader
}

// A KeyProgress describes all pages of a Redis key that have been read so far.
type KeyProgress struct {
	StartMark ledger.Mark // as it was before the first page
	Next      string      // the cursor of the next page, or "" after the last one
	Waits     bool        // a row of this or an earlier page is deferred

	isRetry bool            // the key is unchanged, and is read only to retry deferred rows
	digest  rows.ItemDigest // covers the items of all pages so far
	seen    *seenPage       // the primary keys of all pages so far, for finding surplus rows
	times   WaitTimes       // since when the deferred rows have been waiting
}

// IsComplete reports whether the latest page reaches the end of the Redis key.
func (progress *KeyProgress) IsComplete() bool { return progress.Next == "" }

// NewPager returns a pager with an empty cache.
func NewPager(c ledger.Control) *Pager {
	return &Pager{
		rewrite:  c.LastRewrite(),
		progress: make(map[string]KeyProgress),
		streams:  make(map[string]*streamProgress),
		readers:  make(map[*route.Route]*source.PageReader),
	}
}

// IsOutdated reports whether an operator has asked for all items to be written again.
func (p *Pager) IsOutdated(c ledger.Control) bool { return p.rewrite != c.LastRewrite() }

func (p *Pager) hasMorePages(key string) bool { return p.progress[key].Next != "" }

// readPages adds the next page of as many keys as fit into the batch, and postpones the rest.
func (p *Pager) readPages(ctx context.Context, redis *source.Redis, b *Batch, r *route.Route, keys []DirtyKey) error {
	cursors := make(map[string]string)
	for _, key := range keys {
		cursors[key.Key] = p.progress[key.Key].Next
	}
	reader := p.readers[r]
	if reader == nil {
		reader = &source.PageReader{}
		p.readers[r] = reader
	}
	reader.MaxItems = b.Size
	pages, err := reader.Read(ctx, redis, r.Mapper.Type, KeyNames(keys), cursors)
	if err != nil {
		return err
	}
	for i := range pages {
		if pages[i].Type == r.Mapper.Type {
			p.addPage(b, r, keys[i].Mark, &pages[i])
			continue
		}
		// The key is missing or has the wrong type.
		delete(p.progress, keys[i].Key)
		p.cache.ForgetKey(keys[i].Key)
		b.addValues(r, keys[i:i+1], []rows.Value{{Type: pages[i].Type}})
	}
	// The reader returns pages in the order of keys, and stops when the batch is full.
	b.Postpone(keys[len(pages):])
	return nil
}

// addPage adds the rows for one page of a Redis key. After the last page, it also records the key's contents and
// digest.
func (p *Pager) addPage(b *Batch, r *route.Route, currentMark ledger.Mark, page *source.ItemPage) {
	progress := p.resumeOrRestart(currentMark)
	progress.Next = page.Next
	progress.digest = progress.digest.Add(page.Items)
	progress.seen = appendPage(progress.seen, r, page.Items)
	for i := range page.Items {
		it := &page.Items[i]
		if writer := r.WriterOf(it.Name); writer != nil {
			p.addItem(b, writer, currentMark, &progress, it)
		}
	}
	b.Pages = append(b.Pages, progress)
	if !progress.IsComplete() {
		b.Truncated = true
		return
	}
	b.addContents(r, currentMark, progress.seen)
	if r.HasDigests(b.Control) {
		digest := ledger.Digest{Key: currentMark.Key, Version: progress.StartMark.Version, Sum: progress.digest.String()}
		b.Digests[r.Name] = append(b.Digests[r.Name], digest)
	}
}

// resumeOrRestart returns the progress that a key's next page adds to. A key without more pages starts over.
func (p *Pager) resumeOrRestart(currentMark ledger.Mark) KeyProgress {
	previous := p.progress[currentMark.Key]
	if p.hasMorePages(currentMark.Key) {
		return previous
	}
	unchanged := previous.StartMark.Version == currentMark.Version
	return KeyProgress{StartMark: currentMark, isRetry: previous.Waits && unchanged, times: previous.times}
}

// addItem builds the row for an item of a page, unless the item can be skipped.
func (p *Pager) addItem(b *Batch, writer *route.Route, currentMark ledger.Mark, progress *KeyProgress, it *rows.Item) {
	cached := p.cache.Recall(it)
	blocksDeletes := progress.seen.blocksDeletes(it)
	// An item that was already written is compared with its table row again, except in a retry of deferred rows. User
	// code has no row to compare with, and would receive the item twice.
	compareWithRow := cached == rows.WasWritten && !progress.isRetry && !writer.IsCustom()
	needsRow := cached == rows.IsNew || blocksDeletes || compareWithRow
	if !needsRow {
		return
	}
	change := b.EmptyChange(writer, currentMark, it)
	change.Entry = EntryName(it)
	change.IsRepeated = cached == rows.WasWritten
	bad := convertItem(&change, it, nil)
	if !bad.IsRejected() {
		b.addChange(&change, bad)
		return
	}
	parking := change.Parking(bad)
	if blocksDeletes && parking.Kind == ledger.ItemEntry {
		parking.noteBlockedDeletes()
	}
	b.Parks = append(b.Parks, parking)
}

// ForgetItems evicts items from the cache, so that the next read treats them as changed.
func (p *Pager) ForgetItems(items []*rows.Item) {
	for _, it := range items {
		p.cache.Forget(it)
	}
}

// Advance records the pages and items of an acknowledged batch.
func (p *Pager) Advance(pages []KeyProgress, written, parked []*rows.Item) {
	for _, it := range written {
		const isParked = false
		p.cache.Remember(it, isParked)
	}
	for _, it := range parked {
		const isParked = true
		p.cache.Remember(it, isParked)
	}
	for _, progress := range pages {
		if progress.IsComplete() {
			progress.seen = nil // free the primary keys, which the next read collects again
		}
		p.progress[progress.StartMark.Key] = progress
		if progress.IsComplete() && !progress.Waits {
			delete(p.progress, progress.StartMark.Key)
		}
	}
}
