package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

// A seenPage holds the primary keys from one page of a Redis key. Pages form an immutable list, so that a failed batch
// leaves the earlier pages intact, and its own page can be read again.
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
		if writer == nil { // all mappings ignore this entry
			continue
		}
		// A binary or serialized name might match the pattern of any mapping once it is decoded, so none of them can be
		// sure that it has seen all of its entries.
		if route.IsSerialized(name) && writer.Mapper.CheckName(name) != nil {
			page.unreadable[name] = true
			for _, member := range r.Family {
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
		parts, _ := r.Match(m.Key)                // the key was routed to r, so it matches
		owner, _ := member.Mapper.OwnerKey(parts) // validated by ParseKey
		b.Contents = append(b.Contents, Contents{Route: member, Mark: m, Owner: owner, Keys: keys, HasPages: hasPages})
	}
}
