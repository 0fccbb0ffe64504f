package flush

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// itemRow makes the row of an item.
func (b *batch) itemRow(r *route, m ledger.Mark, it *rows.Item) (Row, *rows.BadValue) {
	row := b.emptyRow(r, m, it)
	return row, r.items.Row(it, row.wholeRow())
}

// emptyRow returns the row of an item without its values.
func (b *batch) emptyRow(r *route, m ledger.Mark, it *rows.Item) Row {
	keyWidth, width := len(r.table.Key), len(r.table.Key)+len(r.table.Columns)
	if len(b.freeCells) <= width {
		b.freeCells = make([]any, 128*width+1)
	}
	cells := b.freeCells[:width:width]
	b.freeCells = b.freeCells[width:]
	return Row{Mapping: r.Mapping, Key: cells[:keyWidth], Values: cells[keyWidth:], route: r, mark: m, item: it}
}

// addItem decides what becomes of an item that stays in Redis. entry is its name among the parked ones of its key.
func (b *batch) addItem(r *route, m ledger.Mark, it *rows.Item, entry string) {
	row, bad := b.itemRow(r, m, it)
	row.entry = entry
	b.addOrPark(&row, bad)
}

// isSerialized reports whether a name that fits no pattern has to be reported: it may hide one that would fit.
func isSerialized(name string) bool { return !utf8.ValidString(name) }

// writerOf is takerOf for items that stay in Redis. It returns the route that writes or parks the item, or nil.
func (r *route) writerOf(name string) *route {
	n := slices.IndexFunc(r.family, func(r *route) bool { return r.items.MatchesName(name) })
	if n < 0 && !isSerialized(name) {
		return nil
	}
	return r.family[max(0, n)]
}

// entryName returns the name of an item among the parked ones of its key.
func entryName(it *rows.Item) string { return cmp.Or(url.PathEscape(it.Name), "%") }

// A pager reads marked keys whose items become rows, one page of each key for a batch. A key keeps its mark until its
// last page is written. The pager leaves out the items that have not changed since it has last passed them on.
type pager struct {
	rewrite string // ledger.Control.LastRewrite when the pager was made
	cache   rows.ItemCache
	last    map[string]keyPage // of the keys that have more pages
}

// A keyPage is the part of a key that a batch has read.
type keyPage struct {
	mark   ledger.Mark // as it was before the first page
	next   string      // "" after the last page
	digest rows.ItemDigest
}

func newPager(c ledger.Control) *pager {
	return &pager{rewrite: c.LastRewrite(), last: make(map[string]keyPage)}
}

// readPages adds the next page of the first keys to a batch, and leaves the other keys to the next one.
func (p *pager) readPages(ctx context.Context, redis *source.Redis, b *batch, r *route, keys []routedKey) error {
	cursors := make(map[string]string)
	for _, key := range keys {
		cursors[key.Key] = p.last[key.Key].next
	}
	pages, err := redis.ReadItems(ctx, r.mapper.Type, keyNames(keys), cursors)
	if err != nil {
		return err
	}
	for i := range pages {
		if pages[i].Type == r.mapper.Type {
			p.addPage(b, r, keys[i].Mark, &pages[i])
			continue
		}
		delete(p.last, keys[i].Key)
		b.addValues(r, keys[i:i+1], []rows.Value{{Type: pages[i].Type}})
	}
	b.postpone(keys[len(pages):])
	return nil
}

func (p *pager) addPage(b *batch, r *route, m ledger.Mark, page *source.ItemPage) {
	for i := range page.Items {
		it := &page.Items[i]
		if writer := r.writerOf(it.Name); writer != nil && p.cache.HasChanged(it) {
			b.addItem(writer, m, it, entryName(it))
		}
	}
	before := cmp.Or(p.last[m.Key], keyPage{mark: m})
	now := keyPage{before.mark, page.Next, before.digest.Add(page.Items)}
	b.pages = append(b.pages, now)
	if page.Next != "" {
		b.isCut = true
	} else if r.hasDigests(b.Control) {
		b.digests[r.name] = append(b.digests[r.name], ledger.Digest{Key: m.Key, Version: now.mark.Version, Sum: now.digest.String()})
	}
}

// advance notes the pages and items that are acknowledged.
func (p *pager) advance(pages []keyPage, items []*rows.Item) {
	for _, it := range items {
		p.cache.Remember(it)
	}
	for _, page := range pages {
		if p.last[page.mark.Key] = page; page.next == "" {
			delete(p.last, page.mark.Key)
		}
	}
}
