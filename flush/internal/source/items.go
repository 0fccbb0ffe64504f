package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A collection may be too large for one request, so its items are read in pages. There are three layers:
//
//   - PageReader reads one round of pages, from cursors that its caller keeps.
//   - ItemReader keeps the cursors, and returns the next round on each call.
//   - Redis.WalkPages runs an ItemReader to the end.

// An ItemPage holds some of the items (fields, members or elements) of a key. An item that exists from the first page to
// the last appears in at least one of them, unless it moves within its list.
type ItemPage struct {
	Key   string
	Type  string // "" if the key does not exist; if it isn't the requested type, the fields below are empty
	Size  int    // the number of items in the whole key
	Items []rows.Item
	Next  string // the cursor of the next page; "" after the last one

	// Restarted says that this is a first page again, because the cursor came from another server process (see
	// cursor.lua). The items of earlier pages will be repeated.
	Restarted bool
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
func (p *PageReader) Read(
	ctx context.Context, r *Redis, keyType string, keys []string, cursors map[string]string,
) ([]ItemPage, error) {
	if err := r.detectLayout(ctx); err != nil {
		return nil, err
	}

	// Clamp the caller's setting to the package's request limits, which keep scripts from blocking Redis for long.
	const lowerBound, upperBound = MaxKeys, MaxItems
	maxItems := min(max(p.MaxItems, lowerBound), upperBound)
	keys = lists.Head(keys, min(maxItems, MaxBulkKeys))

	// Local keys can share a script, but each remote key needs its own, so read only the leading keys of one kind.
	keys, isRemote := r.firstRun(keys)
	request := pageRequest{
		keyType:  keyType,
		keys:     keys,
		cursors:  cursors,
		maxItems: maxItems,
	}

	if isRemote && len(keys) > 1 {
		return p.readRemote(ctx, r, request)
	}
	return r.readPages(ctx, request)
}

// readRemote pipelines one script per key. The budget limits the number of scripts (its width), and gives each a share
// of its bytes. A script that needs more than its share returns no page. The result ends there, because callers expect
// the pages to belong to the leading keys.
func (p *PageReader) readRemote(ctx context.Context, r *Redis, request pageRequest) ([]ItemPage, error) {
	keyCount := min(len(request.keys), p.budget.Width())
	replies, err := p.budget.Send(keyCount, func(shares []Share) ([]any, error) {
		return r.EvalAll(ctx, itemsScript, request.splitIntoCalls(shares))
	})
	if err != nil {
		return nil, err
	}

	var pages []ItemPage
	for i, reply := range replies {
		if IsOverShare(reply) {
			break
		}
		keyPages, err := request.forKey(i).parseReply(reply)
		if err != nil {
			return pages, err
		}
		pages = append(pages, keyPages...)
	}
	return pages, nil
}

// splitIntoCalls returns one script call per share, each for a single key. A call gets an equal part of
// maxItems, but no more items than fit into the bytes of its share.
func (req pageRequest) splitIntoCalls(shares []Share) []Call {
	calls := make([]Call, len(shares))
	for i, share := range shares {
		equalPart := req.maxItems/len(shares) + 1
		itemsThatFit := share.Bytes / itemCost

		single := req.forKey(share.Index)
		single.maxItems = max(1, min(equalPart, itemsThatFit))
		calls[i] = Call{Keys: single.keys, Args: single.args(share.Argument())}
	}
	return calls
}

// forKey returns a request for only the key at index i, with maxItems unset.
func (req pageRequest) forKey(i int) pageRequest {
	return pageRequest{
		keyType: req.keyType,
		keys:    req.keys[i : i+1],
		cursors: req.cursors,
	}
}

// ReadSize returns a key's type and size, as a page without items.
func (r *Redis) ReadSize(ctx context.Context, keyType, key string) (ItemPage, error) {
	pages, err := r.readPages(ctx, pageRequest{keyType: keyType, keys: []string{key}, maxItems: 0})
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
	for _, page := range pages {
		isLastPage := page.Next == ""
		if isLastPage {
			delete(ir.cursors, page.Key)
			continue
		}
		ir.cursors[page.Key] = page.Next
		unfinished = append(unfinished, page.Key)
	}

	ir.Keys = ir.Keys[len(pages):]
	if len(unfinished) > 0 {
		ir.Keys = append(unfinished, ir.Keys...)
	}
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
