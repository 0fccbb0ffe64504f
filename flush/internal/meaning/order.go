package meaning

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A WriteOrder tells whether the entries consumed from a Redis key must be written in order. Order matters if a later
// value replaces an earlier one, but not if the values are added up, for example.
type WriteOrder struct {
	ordered, unordered []*rows.Pattern // the key patterns of the take mappings for which order does and doesn't matter
}

// WriteOrderOf returns the WriteOrder of some mappings.
func WriteOrderOf(routes route.Routes) WriteOrder { return newWriteOrder(newRecord(routes)) }

// RecordedWriteOrder returns the WriteOrder of the mappings that the job last ran with.
func RecordedWriteOrder(c ledger.Control) WriteOrder { return newWriteOrder(readRecord(c, nil)) }

func newWriteOrder(rec record) (o WriteOrder) {
	for _, m := range rec {
		if m.isRemoved() || !m.IsTaken {
			continue
		}
		if m.IgnoresOrder {
			o.unordered = append(o.unordered, m.parseKeys())
		} else {
			o.ordered = append(o.ordered, m.parseKeys())
		}
	}
	return o
}

// Matters reports whether a late entry of a key may overwrite newer values. It assumes so if the key's mapping is unknown.
func (o WriteOrder) Matters(key string) bool {
	matches := func(p *rows.Pattern) bool {
		_, ok := p.Match(key)
		return ok || key == p.Text // the summary of unlisted parked entries is named after the pattern
	}
	return slices.ContainsFunc(o.ordered, matches) || !slices.ContainsFunc(o.unordered, matches)
}
