package meaning

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Pauses are stored by mapping name. A pause is set by an operator, by a review, or automatically after
// failed writes.

// wholeJob is the name under which a pause of all mappings is stored.
const wholeJob = ""

func isReviewPause(p ledger.Pause) bool { return p.Change != "" }

func isOperatorPause(p ledger.Pause) bool { return !p.Auto && !isReviewPause(p) }

// pauseUpdates holds the pauses that a review sets or ends, by mapping name, in the format of
// ledger.Review.Pauses. A pause without an update stays as it is.
type pauseUpdates map[string]*ledger.Pause

func (u pauseUpdates) set(mapping string, p ledger.Pause) { u[mapping] = &p }
func (u pauseUpdates) isSet(mapping string) bool          { return u[mapping] != nil }
func (u pauseUpdates) leaveUnchanged(mapping string)      { delete(u, mapping) }

func (u pauseUpdates) endUnlessSet(mapping string) {
	if !u.isSet(mapping) {
		u[mapping] = nil
	}
}

func (u pauseUpdates) endsAny() bool {
	for _, p := range u {
		if p == nil {
			return true
		}
	}
	return false
}

// planPauses returns the updates that a review makes to the stored pauses. needed has the pauses that it has
// found necessary, by mapping name.
func (rec record) planPauses(routes route.Routes, stored, needed map[string]ledger.Pause) pauseUpdates {
	updates := rec.moveOperatorPauses(routes, stored)

	// The pauses of earlier reviews end, except for those that are still needed.
	for name, p := range stored {
		if isReviewPause(p) {
			updates.endUnlessSet(name)
		}
	}
	for name, p := range needed {
		// An operator's pause takes precedence.
		if updates.isSet(name) {
			continue
		}
		if existing, isPaused := stored[name]; isPaused && existing.Change == p.Change {
			updates.leaveUnchanged(name)
		} else {
			updates.set(name, p)
		}
	}
	return updates
}

// moveOperatorPauses makes operators' pauses follow their mappings and tables when mappings are added or renamed.
// For example, a second mapping for a paused table renames "player" to "player:1", and both must be paused.
func (rec record) moveOperatorPauses(routes route.Routes, stored map[string]ledger.Pause) pauseUpdates {
	updates := make(pauseUpdates)
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		p := stored[name]
		if name == wholeJob || !isOperatorPause(p) {
			continue
		}
		for _, r := range routes {
			if rec.inheritsPause(r, routes, name, p) {
				updates.set(r.Name, p)
				updates.endUnlessSet(name)
			}
		}
	}
	return updates
}

// inheritsPause reports whether the pause p, which is stored under name, applies to r after a config edit.
func (rec record) inheritsPause(r *route.Route, routes route.Routes, name string, p ledger.Pause) bool {
	writesPausedTable := strings.EqualFold(r.Table.Name, p.Table) || r.Table.Name == name

	current := Of(r)
	recorded, isRecorded := rec.lookup(&current)
	isNew := !isRecorded || recorded.isRemoved()
	if isNew {
		return r.Name == name || writesPausedTable
	}

	// The paused mapping keeps its pause, even if it was renamed.
	if recorded.Mapping == name {
		return true
	}

	// The table's other mappings inherit the pause only if no mapping has its name anymore.
	isNameGone := !slices.Contains(routes.Names(), name)
	return isNameGone && writesPausedTable
}
