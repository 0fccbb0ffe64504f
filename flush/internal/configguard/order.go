package configguard

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A WriteOrder tells whether the entries consumed from a Redis key must be written in order. Order matters if
// a later value replaces an earlier one, but not if the values are added up, for example.
type WriteOrder struct {
	ordered   []*rows.Pattern // the key patterns of the take mappings for which order matters
	unordered []*rows.Pattern // those of the other take mappings
}

// WriteOrderOf returns the WriteOrder of some mappings.
func WriteOrderOf(routes route.Routes) WriteOrder { return newWriteOrder(newRecord(routes)) }

// RecordedWriteOrder returns the WriteOrder of the mappings that the job last ran with.
func RecordedWriteOrder(c ledger.Control) WriteOrder { return newWriteOrder(readRecord(c, nil).record) }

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

// Matters reports whether a late entry of a Redis key may overwrite newer values.
func (o WriteOrder) Matters(redisKey string) bool {
	if matchesAny(o.ordered, redisKey) {
		return true
	}
	// If the Redis key's mapping is unknown, assume that order matters.
	return !matchesAny(o.unordered, redisKey)
}

func matchesAny(patterns []*rows.Pattern, redisKey string) bool {
	return slices.ContainsFunc(patterns, func(p *rows.Pattern) bool {
		_, matches := p.Match(redisKey)
		// Parked entries that aren't listed individually have a summary, with the pattern as its Redis key.
		return matches || redisKey == p.Text
	})
}
