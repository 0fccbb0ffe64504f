package meaning

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Pauses are stored by mapping name. There are three kinds:
//
//   - A review, which is a Reviewer's check of the config, pauses an unsafe mapping and sets Pause.Change.
//   - A worker pauses a mapping after failed writes, and sets Pause.Auto.
//   - An operator's pause has neither field set.

// wholeJob is the name under which a pause of all mappings is stored.
const wholeJob = ""

func isReviewPause(p ledger.Pause) bool { return p.Change != "" }

func isOperatorPause(p ledger.Pause) bool { return !p.Auto && !isReviewPause(p) }

// pauseUpdates holds a review's changes to the stored pauses, by mapping name. A non-nil value sets a pause,
// and nil ends it. A mapping that isn't in the map stays as it is.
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

	// End the pauses of earlier reviews. The next loop undoes this for those that are still needed.
	for name, p := range stored {
		if isReviewPause(p) {
			updates.endUnlessSet(name)
		}
	}
	for name, p := range needed {
		// Only moveOperatorPauses can have set this name, and an operator's pause takes precedence.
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
				// Move the pause to r. It also stays under its old name if a mapping with that name inherits it.
				updates.set(r.Name, p)
				updates.endUnlessSet(name)
			}
		}
	}
	return updates
}

// inheritsPause reports whether the pause p, which is stored under name, applies to r after a config edit.
func (rec record) inheritsPause(r *route.Route, routes route.Routes, name string, p ledger.Pause) bool {
	// p.Table is the table or mapping that the operator asked to pause. name can be a table too, because a mapping is
	// named after its table by default.
	writesPausedTable := strings.EqualFold(r.Table.Name, p.Table) || r.Table.Name == name

	// Look r up by its meaning, to learn whether the job has run it before, and under which name.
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
