package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// To delete the rows of removed entries (Route.DeletesEntries), the worker must know which rows to keep. While it reads
// the set "tags:7" with the members a and b, it collects the primary keys (7, a) and (7, b). After the last page, any
// other row that starts with 7 is surplus. A member that is added during the read marks the key as dirty again or
// changes its digest, so a later batch writes its row.

// Contents lists the rows that one mapping builds from a whole Redis key.
type Contents struct {
	Route       *route.Route
	Mark        ledger.Mark
	Owner       []any   // the primary key prefix that the rows share, such as 7 for "tags:7"
	PrimaryKeys [][]any // their primary keys

	HasSeveralPages bool // reading the Redis key took several requests

	// If HasSuspects is set, only the rows in Suspects can be surplus. Their entries were removed since the last round.
	HasSuspects bool
	Suspects    [][]any
}

// suspectOnly limits the search for surplus rows to those of some removed entries of the Redis key.
func (c *Contents) suspectOnly(names []string) {
	var suspects [][]any
	for _, name := range names {
		if c.Route.WriterOf(name) != c.Route {
			continue
		}
		// With Route.Recheck, the name alone determines the row.
		removed := &rows.Item{Kind: c.Route.Mapper.Kind(), Key: c.Mark.Key, Name: name}
		primaryKeys, ok := c.Route.Mapper.RowKeys(removed)
		if !ok {
			return
		}
		suspects = append(suspects, primaryKeys...)
	}
	c.HasSuspects = true
	c.Suspects = suspects
}

// A seenPage holds the primary keys from one page of a Redis key. Pages form an immutable list, so that a failed batch
// leaves the earlier pages intact, and its own page can be read again.
type seenPage struct {
	previous    *seenPage
	primaryKeys map[*route.Route][][]any

	// An entry is unreadable if its primary keys can't be determined. Its rows would look surplus, so a mapping with
	// such an entry deletes none of the Redis key's rows.
	unreadableEntries map[string]bool
	blockedRoutes     map[*route.Route]bool
}

// appendPage returns a page with the primary keys of items, linked to the previous page. It returns nil if no mapping
// of the Redis key deletes surplus rows.
func appendPage(previous *seenPage, r *route.Route, items []rows.Item) *seenPage {
	if !r.FamilyDeletesEntries() {
		return nil
	}

	page := &seenPage{
		previous:          previous,
		primaryKeys:       make(map[*route.Route][][]any),
		unreadableEntries: make(map[string]bool),
		blockedRoutes:     make(map[*route.Route]bool),
	}
	if len(r.Family) == 1 {
		page.primaryKeys[r] = make([][]any, 0, len(items))
	}
	for i := range items {
		page.addItem(r, &items[i])
	}
	return page
}

// addItem records an item's primary keys for the mapping that writes it, if there is one.
func (page *seenPage) addItem(r *route.Route, it *rows.Item) {
	writer := r.WriterOf(it.Name)
	if writer == nil {
		return
	}

	// A binary or serialized name could belong to any mapping once it is decoded, so it blocks all their deletes.
	needsDecoding := route.IsSerialized(it.Name) && writer.Mapper.CheckName(it.Name) != nil
	if needsDecoding {
		page.addUnreadable(it, r.Family...)
	}

	if !writer.DeletesEntries {
		return
	}
	primaryKeys, ok := writer.Mapper.RowKeys(it)
	page.primaryKeys[writer] = append(page.primaryKeys[writer], primaryKeys...)
	if !ok {
		page.addUnreadable(it, writer)
	}
}

// addUnreadable records an item that keeps the given mappings from deleting rows.
func (page *seenPage) addUnreadable(it *rows.Item, blocked ...*route.Route) {
	page.unreadableEntries[it.Name] = true
	for _, r := range blocked {
		page.blockedRoutes[r] = true
	}
}

// blocksDeletes reports whether an entry makes it unsafe to delete the surplus rows of its Redis key. page may be nil.
func (page *seenPage) blocksDeletes(it *rows.Item) bool {
	return page != nil && page.unreadableEntries[it.Name]
}

// addContents records the Contents of a fully read Redis key, for each mapping that can delete its surplus rows.
// lastPage is nil if the key doesn't exist.
func (b *Batch) addContents(r *route.Route, mark ledger.Mark, lastPage *seenPage) {
	hasSeveralPages := lastPage != nil && lastPage.previous != nil
	for _, writer := range r.Family {
		if !writer.DeletesEntries {
			continue
		}
		primaryKeys, ok := collectPrimaryKeys(lastPage, writer)
		if !ok {
			continue
		}

		// Neither call can fail: the Redis key was routed to r, and routeMarks has validated its placeholders.
		placeholders, _ := r.Match(mark.Key)
		owner, _ := writer.Mapper.OwnerKey(placeholders)
		b.Contents = append(b.Contents, Contents{
			Route:           writer,
			Mark:            mark,
			Owner:           owner,
			PrimaryKeys:     primaryKeys,
			HasSeveralPages: hasSeveralPages,
		})
	}
}

// collectPrimaryKeys returns a mapping's primary keys from all pages up to lastPage, or false if some are unknown.
func collectPrimaryKeys(lastPage *seenPage, r *route.Route) (primaryKeys [][]any, ok bool) {
	var byPage [][][]any
	for page := lastPage; page != nil; page = page.previous {
		if page.blockedRoutes[r] {
			return nil, false
		}
		byPage = append(byPage, page.primaryKeys[r])
	}
	return slices.Concat(byPage...), true
}
