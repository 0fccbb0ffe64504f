package batch

import (
	"cmp"
	"context"
	"net/url"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// EntryName returns the name of an item among the parked ones of its key.
func EntryName(it *rows.Item) string { return cmp.Or(url.PathEscape(it.Name), "%") }

// A Pager reads marked keys whose items become rows, one page of each key for a batch. A key keeps its mark until its
// last page is written. The pager leaves out the parked items that have not changed. It does the same for written items
// if the user's own code writes them; otherwise their rows decide, whenever the key has changed.
type Pager struct {
	rewrite string // ledger.Control.LastRewrite when the pager was made
	cache   rows.ItemCache
	last    map[string]KeyPage // of the keys that have more pages, or rows that wait
	streams map[string]*streamProgress
	readers map[*route.Route]*source.PageReader
}

// A KeyPage is the part of a key that a batch has read.
type KeyPage struct {
	Mark  ledger.Mark // as it was before the first page
	Next  string      // "" after the last page
	Waits bool        // a row of this page or of an earlier one waits

	isRetry bool // the key is read only for rows that wait
	digest  rows.ItemDigest
	seen    *seenPage
	times   WaitTimes
}

// NewPager returns a pager that has passed nothing on.
func NewPager(c ledger.Control) *Pager {
	return &Pager{
		rewrite: c.LastRewrite(), last: make(map[string]KeyPage),
		streams: make(map[string]*streamProgress), readers: make(map[*route.Route]*source.PageReader),
	}
}

// IsOutdated reports whether an operator has asked for all items to be written again.
func (p *Pager) IsOutdated(c ledger.Control) bool { return p.rewrite != c.LastRewrite() }

// readPages adds the next page of the first keys to a batch, and leaves the other keys to the next one.
func (p *Pager) readPages(ctx context.Context, redis *source.Redis, b *Batch, r *route.Route, keys []Key) error {
	cursors := make(map[string]string)
	for _, key := range keys {
		cursors[key.Key] = p.last[key.Key].Next
	}
	reader := cmp.Or(p.readers[r], &source.PageReader{})
	p.readers[r] = reader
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
		delete(p.last, keys[i].Key)
		p.cache.ForgetKey(keys[i].Key)
		b.addValues(r, keys[i:i+1], []rows.Value{{Type: pages[i].Type}})
	}
	b.Postpone(keys[len(pages):])
	return nil
}

func (p *Pager) addPage(b *Batch, r *route.Route, m ledger.Mark, page *source.ItemPage) {
	now := p.last[m.Key]
	if now.Next == "" { // this is the first page
		now = KeyPage{Mark: m, isRetry: now.Waits && now.Mark.Version == m.Version, times: now.times}
	}
	now.Next = page.Next
	now.digest = now.digest.Add(page.Items)
	now.seen = notePage(now.seen, r, page.Items)
	for i := range page.Items {
		it := &page.Items[i]
		writer := r.WriterOf(it.Name)
		if writer == nil {
			continue
		}
		memory, holdsDeletes := p.cache.Recall(it), now.seen.holdsDeletes(it)
		letsRowDecide := memory == rows.WasWritten && !now.isRetry && !writer.IsCustom()
		if memory == rows.IsNew || holdsDeletes || letsRowDecide {
			row := b.EmptyRow(writer, m, it)
			row.Entry = EntryName(it)
			row.IsRepeated = memory == rows.WasWritten
			b.addItemRow(&row, nil)
		}
		if last := len(b.Parks) - 1; holdsDeletes && last >= 0 && b.Parks[last].Item == it {
			b.Parks[last].noteHeldDeletes()
		}
	}
	b.Pages = append(b.Pages, now)
	if page.Next != "" {
		b.IsCut = true
		return
	}
	b.addContents(r, m, now.seen)
	if r.HasDigests(b.Control) {
		b.Digests[r.Name] = append(b.Digests[r.Name], ledger.Digest{Key: m.Key, Version: now.Mark.Version, Sum: now.digest.String()})
	}
}

// ForgetItems makes items count as changed.
func (p *Pager) ForgetItems(items []*rows.Item) {
	for _, it := range items {
		p.cache.Forget(it)
	}
}

// Advance notes the pages and items that are acknowledged.
func (p *Pager) Advance(pages []KeyPage, written, parked []*rows.Item) {
	for _, it := range written {
		p.cache.Remember(it, false)
	}
	for _, it := range parked {
		p.cache.Remember(it, true)
	}
	for _, page := range pages {
		if page.Next == "" {
			page.seen = nil
		}
		p.last[page.Mark.Key] = page
		if page.Next == "" && !page.Waits {
			delete(p.last, page.Mark.Key)
		}
	}
}
