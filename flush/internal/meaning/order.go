package meaning

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A WriteOrder says for which Redis keys the order in which consumed entries are written affects the rows.
type WriteOrder struct {
	ordered, unordered []*rows.Pattern
}

// WriteOrderOf returns the WriteOrder of some mappings.
func WriteOrderOf(routes route.Routes) WriteOrder { return newWriteOrder(newRecord(routes)) }

// RecordedWriteOrder returns the WriteOrder of the mappings that the job last ran with.
func RecordedWriteOrder(c ledger.Control) WriteOrder { return newWriteOrder(readRecord(c, nil)) }

func newWriteOrder(rec record) (o WriteOrder) {
	for _, m := range rec {
		if m.Mapping == "" || !m.IsTaken {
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
