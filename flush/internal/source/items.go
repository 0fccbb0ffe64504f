package source

import (
	"cmp"
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A collection may be too large for one request, so its items are read in pages. There are three layers:
//
//   - PageReader reads one round of pages, from cursors that its caller keeps.
//   - ItemReader keeps the cursors, and returns the next round on each call.
//   - Redis.WalkPages runs an ItemReader to the end.

var itemsScript = loadScript("items")

// An ItemPage holds some of the items (fields, members or elements) of a key. An item that exists from the first page to
// the last appears in at least one of them, unless it moves within its list.
type ItemPage struct {
	Key   string
	Type  string // "" if the key does not exist; if it isn't the requested type, the fields below are empty
	Size  int    // the number of items in the whole key
	Items []rows.Item
	Next  string // the cursor of the next page; "" after the last one
}

// itemCost is the overhead in bytes that a Budget counts for each item, because the item becomes a row. It must match the
// number in items.lua.
const itemCost = 128

// A PageReader reads pages of the keys of one mapping. One goroutine at a time may use it.
type PageReader struct {
	MaxItems int // about how many items one Read returns; a value below MaxKeys counts as MaxKeys

	budget Budget
}

// Read reads one page from each of the first few keys: at least one, and as many as its limits allow. A key without a
// cursor is read from the start.
func (p *PageReader) Read(ctx context.Context, r *Redis, keyType string, keys []string, cursors map[string]string) ([]ItemPage, error) {
	if err := r.detectLayout(ctx); err != nil {
		return nil, err
	}
	maxItems := min(max(p.MaxItems, MaxKeys), MaxItems)
	keys, remote := r.firstRun(keys[:min(len(keys), maxItems, MaxBulkKeys)])
	if !remote || len(keys) == 1 { // one script can access all of these keys
		return r.readPages(ctx, keyType, keys, cursors, maxItems)
	}
	return p.readRemote(ctx, r, keyType, keys, cursors, maxItems)
}

// readRemote pipelines one script per key. It returns the pages before the first one that exceeds the budget.
func (p *PageReader) readRemote(ctx context.Context, r *Redis, keyType string, keys []string, cursors map[string]string, maxItems int,
) ([]ItemPage, error) {
	keys = keys[:min(len(keys), p.budget.Width())]
	replies, err := p.budget.Send(len(keys), func(shares []Share) ([]any, error) {
		calls := make([]Call, len(shares))
		for i, share := range shares {
			key := keys[share.Index : share.Index+1]
			// Each script gets an equal part of maxItems, but no more items than its bytes pay for.
			itemShare := max(1, min(share.Bytes/itemCost, maxItems/len(shares)+1))
			calls[i] = Call{Keys: key, Args: pageArgs(keyType, key, cursors, itemShare, share.Argument())}
		}
		return r.EvalAll(ctx, itemsScript, calls)
	})
	if err != nil {
		return nil, err
	}
	var pages []ItemPage
	for i, reply := range replies {
		if IsOverShare(reply) {
			break
		}
		page, err := parsePages(reply, keys[i:i+1], cursors, 0)
		if err != nil {
			return pages, err
		}
		pages = append(pages, page...)
	}
	return pages, nil
}

// ReadSize returns a key's type and size, as a page without items.
func (r *Redis) ReadSize(ctx context.Context, keyType, key string) (ItemPage, error) {
	pages, err := r.readPages(ctx, keyType, []string{key}, nil, 0)
	if err != nil {
		return ItemPage{}, err
	}
	return pages[0], nil
}

// An ItemReader reads keys page by page until the end, and keeps track of their cursors.
type ItemReader struct {
	Type  string
	Keys  []string // the keys that still have unread pages
	Pages PageReader

	cursors map[string]string
}

// WalkPages calls visit with all pages of some keys, a few at a time.
func (r *Redis) WalkPages(ctx context.Context, keyType string, keys []string, visit func([]ItemPage) error) error {
	unread := ItemReader{Type: keyType, Keys: keys}
	for len(unread.Keys) > 0 {
		pages, err := unread.NextPages(ctx, r)
		if err != nil {
			return err
		}
		if err := visit(pages); err != nil {
			return err
		}
	}
	return nil
}

// NextPages reads the next pages. Keys must not be empty. After an error it can be called again.
func (ir *ItemReader) NextPages(ctx context.Context, r *Redis) ([]ItemPage, error) {
	pages, err := ir.Pages.Read(ctx, r, ir.Type, ir.Keys, ir.cursors)
	ir.advance(pages) // even a failed read may return pages
	return pages, err
}

// advance moves the cursors past pages. Keys that have more pages stay at the front of ir.Keys.
func (ir *ItemReader) advance(pages []ItemPage) {
	if ir.cursors == nil {
		ir.cursors = make(map[string]string)
	}
	var unfinished []string
	for _, p := range pages {
		delete(ir.cursors, p.Key)
		if p.Next != "" {
			ir.cursors[p.Key] = p.Next
			unfinished = append(unfinished, p.Key)
		}
	}
	ir.Keys = ir.Keys[len(pages):]
	if len(unfinished) > 0 {
		ir.Keys = append(unfinished, ir.Keys...)
	}
}

// readPages reads pages with a single request, so on a cluster the keys must share a hash slot.
func (r *Redis) readPages(ctx context.Context, keyType string, keys []string, cursors map[string]string, maxItems int) ([]ItemPage, error) {
	reply, err := r.Eval(ctx, itemsScript, keys, pageArgs(keyType, keys, cursors, maxItems, strconv.Itoa(MaxScriptBytes))...)
	if err != nil {
		return nil, err
	}
	return parsePages(reply, keys, cursors, maxItems)
}

func pageArgs(keyType string, keys []string, cursors map[string]string, maxItems int, maxBytes string) []string {
	args := []string{keyType, strconv.Itoa(maxItems), maxBytes}
	for _, key := range keys {
		args = append(args, cmp.Or(cursors[key], "0"))
	}
	return args
}

// The layout of one page in the reply of items.lua. A missing key or a key of the wrong type has only pageType.
const (
	pageType = iota
	pageSize
	pageCursor
	pageItems // the first of any number of item lists
)

// spareItems is extra capacity for a page, because SCAN commands may return more items than requested.
const spareItems = 8

// parsePages parses a reply of items.lua. expectedItems is a capacity hint for each page.
func parsePages(reply any, keys []string, cursors map[string]string, expectedItems int) ([]ItemPage, error) {
	replies, _ := reply.([]any)
	if len(replies) < 2 || len(replies) > len(keys)+1 { // expect 1 to len(keys) pages, and a byte count
		return nil, UnexpectedReply(reply)
	}
	replies = replies[:len(replies)-1] // the last element is the byte count for Budget.Send
	pages := make([]ItemPage, len(replies))
	for i, reply := range replies {
		v, _ := reply.([]any)
		if len(v) == 0 {
			return nil, UnexpectedReply(reply)
		}
		p := &pages[i]
		p.Key = keys[i]
		if v[pageType] != "none" {
			p.Type, _ = v[pageType].(string)
		}
		if len(v) < pageItems {
			continue
		}
		p.Size = int(script.Number(v[pageSize]))
		if v[pageCursor] != "0" {
			p.Next, _ = v[pageCursor].(string)
		}
		p.Items = make([]rows.Item, 0, min(p.Size, expectedItems+spareItems))
		for _, itemList := range v[pageItems:] {
			firstPosition := int(script.Number(cursors[p.Key])) // the cursor of a list is an index
			p.addItems(script.Texts(itemList), firstPosition)
		}
	}
	return pages, nil
}

// addItems appends the items of one SCAN or LRANGE reply. List elements are named by their index in the list, where the
// page starts at firstPosition.
func (p *ItemPage) addItems(texts []string, firstPosition int) {
	kind := p.Type
	if kind == rows.Hash { // each field is an item, not the hash as a whole
		kind = rows.Field
	}
	before := len(p.Items)
	p.Items = rows.AppendItems(p.Items, kind, p.Key, texts)
	if kind != rows.List {
		return
	}
	for i := before; i < len(p.Items); i++ {
		p.Items[i].Name = strconv.Itoa(firstPosition + i)
	}
}
