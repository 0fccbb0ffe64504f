package source

import (
	"cmp"
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var itemsScript = loadScript("items")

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
