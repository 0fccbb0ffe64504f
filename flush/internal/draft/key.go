package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

const sqlGuide = "docs/guides/flush.md#custom-sql"

// A rowKey lists the columns that identify an entry's row. It is empty if every entry becomes a new row.
type rowKey struct {
	pieces        []*piece      // the user must choose a column for those that have none
	open          []tableColumn // the columns of a unique index for which the user must choose a value
	isUnique      bool          // a unique index covers the key
	hasDuplicates bool          // several rows are known to share a value of it
}

func (k rowKey) width() int { return len(k.pieces) + len(k.open) }

// isComplete reports whether there is a key, and it needs no answer.
func (k rowKey) isComplete() bool {
	return len(k.pieces) > 0 && len(k.open) == 0 && lists.Every(k.pieces, (*piece).isBound)
}

// chooseKey returns the unique index that the pieces fill, or else the parts that name an entry.
func (m *mapping) chooseKey() rowKey {
	if m.table.isNew {
		if m.As == Queue {
			return rowKey{}
		}
		return rowKey{pieces: m.withRole(keyPart, entryPart, position), isUnique: true}
	}

	ids := m.identifyingParts()
	known := lists.Filter(ids, (*piece).isBound)
	unknown := lists.Filter(ids, func(p *piece) bool { return !p.isBound() })

	// A filled index settles the key, unless another index may be waiting for an unknown part.
	mayFillIndex := func(p *piece) bool { return slices.ContainsFunc(m.freeColumns(m.table.isIndexed), p.fits) }
	if !slices.ContainsFunc(unknown, mayFillIndex) {
		if m.findFilledIndex(known) != nil {
			return rowKey{pieces: known, isUnique: true}
		}
		if index := m.findFilledIndex(m.bound()); index != nil {
			return m.keyOf(index)
		}
	}
	if len(ids) == 0 {
		return m.chooseKeyWithoutIDs()
	}

	possible := lists.Filter(m.table.indexes, func(index []string) bool {
		open := m.keyOf(index).open
		return len(piecesIn(index, known)) == len(known) && len(open) >= len(unknown) &&
			lists.Every(unknown, func(p *piece) bool { return slices.ContainsFunc(open, p.fits) })
	})
	// A lone primary key is no evidence: the 7 in views:7 could be post_views.id or post_views.post_id.
	if len(possible) == 1 && len(possible[0]) > 1 {
		return m.keyOf(possible[0])
	}
	return rowKey{pieces: ids}
}

// identifyingParts returns the parts that tell one entry from another. A JSON member has none, and neither does an
// element of a list or stream, unless it is an ID to count.
func (m *mapping) identifyingParts() []*piece {
	isNamed := m.isWholeKey() || (m.each.isSet() && (!m.isSequence() || m.As == Increments))
	if !isNamed {
		return nil
	}
	return m.withRole(keyPart, entryPart)
}

// chooseKeyWithoutIDs returns the index for entries that have no name. A queue needs one only if every new row must
// fill it.
func (m *mapping) chooseKeyWithoutIDs() rowKey {
	keys := lists.Map(m.table.indexes, m.keyOf)
	if m.As == Queue {
		keys = lists.Filter(keys, func(k rowKey) bool {
			return lists.Every(k.open, func(c tableColumn) bool { return c.IsRequired })
		})
	}
	if len(keys) == 0 {
		return rowKey{}
	}
	return lists.SortByRank(keys, func(k rowKey) []int { return []int{len(k.pieces), k.width()} })[0]
}

// findFilledIndex returns the first unique index whose columns all have one of the pieces, or nil.
func (m *mapping) findFilledIndex(pieces []*piece) []string {
	for _, index := range m.table.indexes {
		if len(piecesIn(index, pieces)) == len(index) {
			return index
		}
	}
	return nil
}

func (m *mapping) keyOf(index []string) rowKey {
	open := lists.Filter(m.table.columnsOf(index), m.isFree)
	return rowKey{pieces: piecesIn(index, m.bound()), open: open, isUnique: true}
}

// piecesIn returns those of the bound pieces whose column belongs to the index.
func piecesIn(index []string, bound []*piece) []*piece {
	return lists.Filter(bound, func(p *piece) bool { return slices.Contains(index, p.column.Name) })
}

// checkKey rejects a key that would write to the wrong rows, or to none.
func (m *mapping) checkKey() error {
	example := quote(m.redisKeys[0].Name)
	if m.key.hasDuplicates && m.As == Queue {
		m.key.pieces = nil // such a table takes a row per entry, which the user confirms
		return nil
	}
	if m.key.hasDuplicates {
		return refuse("several rows of %s have the same %s, so %s can't identify one row: "+
			"name a placeholder after a unique column, or add a unique index on the columns that identify a row",
			quote(m.TableName), m.key.quoteColumns(), example)
	}
	if m.table.isNew && m.key.width() == 0 && m.As != Queue {
		return refuse("%s has no ID to identify a row: put a * in place of the ID in --keys", example)
	}

	for _, p := range m.key.pieces {
		if p.isBound() && m.needsConversion(p, *p.column) {
			return refuse("a copied Redis key must spell its ID exactly as the column %s does, but has %s: "+
				"convert it in a mapping with sql (see %s)", quote(p.column.Name), quote(p.values[0]), sqlGuide)
		}
	}
	return nil
}

func (k rowKey) quoteColumns() string {
	return quoteAll(lists.Map(k.pieces, func(p *piece) string { return p.column.Name }))
}

// needsConversion reports whether a key column would reject a part for its spelling. If a mapping copies whole Redis
// keys, and their names alone select the rows, each value must have one spelling, so that no two names share a row.
func (m *mapping) needsConversion(p *piece, c tableColumn) bool {
	isExact := !m.As.takes() && m.isWholeKey() && m.key.width() == len(m.keyPattern.Parts)
	return isExact && p.role == keyPart && !p.isCanonicalIn(c)
}

func (p *piece) isCanonicalIn(c tableColumn) bool {
	t := p.typeFor(c)
	return t.Kind.CanBeKey() && p.mostly(func(v string) bool {
		_, err := t.Key(v)
		return err == nil
	})
}
