package source

import (
	"cmp"
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var itemsScript = loadScript("items")

// A pageRequest asks items.lua for the next page of each key.
type pageRequest struct {
	keyType  string
	keys     []string
	cursors  map[string]string // by key; a key without a cursor is read from the start
	maxItems int               // about how many items to read from all keys together
}

// readPages reads pages with a single script, so on a cluster the keys must share a hash slot.
func (r *Redis) readPages(ctx context.Context, req pageRequest) ([]ItemPage, error) {
	args := req.args(strconv.Itoa(MaxScriptBytes))
	reply, err := r.Eval(ctx, itemsScript, req.keys, args...)
	if err != nil {
		return nil, err
	}
	return req.parseReply(reply)
}

// args returns the script's arguments. byteLimit is a soft limit and an optional hard one, as in "4096 8192".
func (req pageRequest) args(byteLimit string) []string {
	args := []string{req.keyType, strconv.Itoa(req.maxItems), byteLimit}
	for _, key := range req.keys {
		args = append(args, cmp.Or(req.cursors[key], "0"))
	}
	return args
}

// The layout of one page in the reply of items.lua. A missing key or a key of the wrong type has only pageType.
const (
	pageType = iota
	pageSize
	pageCursor
	pageRestarted
	pageItems // the first of any number of item lists
)

// spareItems is extra capacity for a page, because SCAN commands may return more items than requested.
const spareItems = 8

// parseReply parses the script's reply: one page for each of the first few keys, and then a byte count, which
// only a Budget uses.
func (req pageRequest) parseReply(reply any) ([]ItemPage, error) {
	elements, _ := reply.([]any)
	pageCount := len(elements) - 1
	if pageCount < 1 || pageCount > len(req.keys) {
		return nil, UnexpectedReply(reply)
	}

	pages := make([]ItemPage, pageCount)
	for i := range pages {
		parts, _ := elements[i].([]any)
		if len(parts) == 0 {
			return nil, UnexpectedReply(elements[i])
		}
		pages[i] = req.parsePage(req.keys[i], parts)
	}
	return pages, nil
}

// parsePage parses the page of one key, such as {"set", 900, "17@RUN_ID", 0, {"a", "b"}, {"c"}}.
func (req pageRequest) parsePage(key string, parts []any) ItemPage {
	page := ItemPage{Key: key}
	if parts[pageType] != "none" {
		page.Type, _ = parts[pageType].(string)
	}
	hasCursor := len(parts) >= pageItems
	if !hasCursor { // the key is missing, or has another type
		return page
	}

	page.Size = int(script.Number(parts[pageSize]))
	page.Restarted = script.Number(parts[pageRestarted]) == 1
	if parts[pageCursor] != "0" {
		page.Next, _ = parts[pageCursor].(string)
	}

	itemKind := page.Type
	if page.Type == rows.Hash {
		// Each field is an item, not the hash as a whole.
		itemKind = rows.Field
	}
	page.Items = make([]rows.Item, 0, min(page.Size, req.maxItems+spareItems))
	for _, itemList := range parts[pageItems:] {
		page.Items = rows.AppendItems(page.Items, itemKind, key, script.Texts(itemList))
	}

	if page.Type == rows.List {
		nameByIndex(page.Items, req.cursors[key])
	}
	return page
}

// nameByIndex names the elements of a page by their index in the whole list. The cursor of a list is the
// index at which the page starts.
func nameByIndex(elements []rows.Item, cursor string) {
	firstIndex := int(script.Number(cursor))
	for i := range elements {
		elements[i].Name = strconv.Itoa(firstIndex + i)
	}
}
