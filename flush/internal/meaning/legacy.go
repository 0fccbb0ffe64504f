package meaning

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// guessFormer infers a mapping's meaning under a release that stored no meanings. Such a release recorded only the patterns
// that it consumed (before.Taken) and a hash of each mapping (before.Tables).
func guessFormer(r *route.Route, routes route.Routes, before ledger.Mappings, pause ledger.Pause) (m Meaning, isKnown bool) {
	m = Of(r)
	wasTaken := pause.IsForRemovedTake() || coversFormerTake(r, routes, before.TakePatterns)
	wasMirrored := !mayBeEditedTake(r, routes, before.TakePatterns) && before.SettingsHashes[r.Name] != ""
	sharesRowsNow := r.WouldOwnRows && !r.OwnsRows && r.Mapper.Type != rows.Stream
	hadTableAlone := r.Name != r.Table.Name && before.SettingsHashes[r.Table.Name] == r.RowsHash
	switch {
	case wasTaken && !r.Take:
		m.IsTaken = true
	case r.Take && wasMirrored:
		m.IsTaken = false
	case sharesRowsNow && hadTableAlone:
		m.OwnsRows = true
	default: // nothing shows a change
		return m, false
	}
	return m, true
}

// coversFormerTake reports whether r covers a formerly consumed pattern that no other mapping still consumes.
func coversFormerTake(r *route.Route, routes route.Routes, taken []string) bool {
	for _, pattern := range taken {
		stillTaken := slices.ContainsFunc(routes, func(other *route.Route) bool {
			return other != r && other.Take && other.Mapper.Keys.Text == pattern
		})
		if !stillTaken && r.Mapper.Keys.Covers(parseStoredPattern(pattern)) {
			return true
		}
	}
	return false
}

// mayBeEditedTake reports whether r may be a former take mapping with an edited pattern. That is possible if a formerly
// consumed pattern overlaps r, or overlaps no mapping at all.
func mayBeEditedTake(r *route.Route, routes route.Routes, taken []string) bool {
	for _, text := range taken {
		pattern := parseStoredPattern(text)
		overlaps := func(other *route.Route) bool { return findSharedName(other.Mapper.Keys, pattern) != "" }
		if overlaps(r) || !slices.ContainsFunc(routes, overlaps) {
			return true
		}
	}
	return false
}
