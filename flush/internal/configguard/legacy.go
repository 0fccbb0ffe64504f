package configguard

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Removing take from a counter's mapping overwrites the totals with the remaining increments. Stored meanings reveal
// such an edit, but a job that last ran on release 0.3 or earlier has none: only the patterns that it consumed, and a
// hash of each mapping's settings. This file infers its meanings from those, which protects an edit that is deployed
// together with the upgrade.

// guessRecord returns the former meanings of the mappings that appear to have changed.
func guessRecord(c ledger.Control, routes route.Routes) record {
	legacy := legacyJob{
		stored: c.Mappings(),
		pauses: c.Pauses(),
		routes: routes,
	}

	var rec record
	for _, r := range routes {
		former := Of(r)
		switch {
		case !r.Take && legacy.wasTaken(r):
			former.IsTaken = true
		case r.Take && legacy.wasCopied(r):
			former.IsTaken = false
		case legacy.hasStoppedOwningRows(r):
			former.OwnsRows = true
		default:
			continue
		}
		rec = append(rec, former)
	}
	return rec
}

// A legacyJob compares what an early release has stored with the job's current mappings.
type legacyJob struct {
	stored ledger.Mappings
	pauses map[string]ledger.Pause
	routes route.Routes
}

// wasTaken reports whether r reads Redis keys that the job used to consume.
func (l legacyJob) wasTaken(r *route.Route) bool {
	// A release 0.3 worker may already have noticed that take was removed, and paused the mapping for that reason.
	if pause := l.pauses[r.Name]; pause.IsForRemovedTake() {
		return true
	}
	return slices.ContainsFunc(l.stored.TakePatterns, func(pattern string) bool {
		return !l.isStillTaken(pattern) && r.Mapper.Keys.Covers(parseStoredPattern(pattern))
	})
}

func (l legacyJob) isStillTaken(pattern string) bool {
	return slices.ContainsFunc(l.routes, func(r *route.Route) bool { return r.Take && r.Mapper.Keys.Text == pattern })
}

// wasCopied reports whether r used to be a mapping without take: it existed, and none of the formerly consumed
// patterns can have been its own.
func (l legacyJob) wasCopied(r *route.Route) bool {
	if existed := l.stored.SettingsHashes[r.Name] != ""; !existed {
		return false
	}
	for _, text := range l.stored.TakePatterns {
		taken := parseStoredPattern(text)
		if patternsOverlap(r.Mapper.Keys, taken) {
			return false
		}
		// A pattern that belongs to no mapping now may have been r's before an edit.
		if !l.overlapsAnyMapping(taken) {
			return false
		}
	}
	return true
}

func (l legacyJob) overlapsAnyMapping(pattern *rows.Pattern) bool {
	return slices.ContainsFunc(l.routes, func(r *route.Route) bool { return patternsOverlap(r.Mapper.Keys, pattern) })
}

// hasStoppedOwningRows reports whether r had its table to itself, and now shares the rows with another mapping.
func (l legacyJob) hasStoppedOwningRows(r *route.Route) bool {
	// A mapping owns its rows if they are deleted with their Redis key. The rows of a stream never are.
	if r.Mapper.Type == rows.Stream {
		return false
	}

	// WouldOwnRows is what OwnsRows would be if no other mapping inserted into the table.
	sharesRowsNow := r.WouldOwnRows && !r.OwnsRows

	// By default, a table's only mapping is named after it. A second mapping renames "player" to "player:1".
	// SettingsHashes holds each former mapping's RowsHash by name, so an equal hash identifies r under its old name.
	wasNamedAfterTable := l.stored.SettingsHashes[r.Table.Name] == r.RowsHash
	isNamedAfterTable := r.Name == r.Table.Name
	return sharesRowsNow && wasNamedAfterTable && !isNamedAfterTable
}
