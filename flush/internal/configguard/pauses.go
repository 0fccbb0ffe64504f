package configguard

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
func (u pauseUpdates) end(mapping string)                 { u[mapping] = nil }

func (u pauseUpdates) endsAny() bool {
	return slices.Contains(slices.Collect(maps.Values(u)), nil)
}

// planPauses returns the updates that a review makes to the stored pauses. needed has a pause for each unsafe mapping.
func (rec *indexedRecord) planPauses(routes route.Routes, stored, needed map[string]ledger.Pause) pauseUpdates {
	updates := rec.moveOperatorPauses(routes, stored)
	for name, update := range planReviewPauses(stored, needed) {
		if updates.isSet(name) {
			continue // an operator's pause takes precedence
		}
		updates[name] = update
	}
	return updates
}

// planReviewPauses sets the needed pauses that are new or have new reasons, and ends those that are no longer needed.
func planReviewPauses(stored, needed map[string]ledger.Pause) pauseUpdates {
	updates := make(pauseUpdates)
	for name, p := range needed {
		if p.Change != stored[name].Change {
			updates.set(name, p)
		}
	}
	for name, p := range stored {
		if _, isNeeded := needed[name]; isReviewPause(p) && !isNeeded {
			updates.end(name)
		}
	}
	return updates
}

// moveOperatorPauses keeps operators' pauses in effect when a config edit adds or renames mappings.
//
// For example, an operator pauses the mapping "player", which is named after its table. Adding a second mapping for
// that table renames the first to "player:1". Both inherit the pause, and the one stored under "player" ends.
func (rec *indexedRecord) moveOperatorPauses(routes route.Routes, stored map[string]ledger.Pause) pauseUpdates {
	updates := make(pauseUpdates)
	for _, pausedName := range slices.Sorted(maps.Keys(stored)) {
		p := stored[pausedName]
		if pausedName == wholeJob || !isOperatorPause(p) {
			continue
		}

		heirs := routes.Filter(func(r *route.Route) bool { return rec.inheritsPause(r, routes, pausedName, p) })
		for _, r := range heirs {
			updates.set(r.Name, p)
		}
		hasMoved := len(heirs) > 0 && !updates.isSet(pausedName)
		if hasMoved {
			updates.end(pausedName)
		}
	}
	return updates
}

// inheritsPause reports whether the pause p, which is stored under pausedName, applies to r after a config edit.
func (rec *indexedRecord) inheritsPause(r *route.Route, routes route.Routes, pausedName string, p ledger.Pause) bool {
	// Either name may be a table's: p.Table is what the operator typed, and a mapping's name defaults to its table.
	writesPausedTable := strings.EqualFold(r.Table.Name, p.Table) || r.Table.Name == pausedName

	switch rec.recordedName(r) {
	case "": // r is new
		return r.Name == pausedName || writesPausedTable
	case pausedName: // r is the paused mapping, possibly renamed
		return true
	default: // r already existed alongside the paused mapping
		isPausedNameGone := !slices.Contains(routes.Names(), pausedName)
		return isPausedNameGone && writesPausedTable
	}
}

// recordedName returns the name that r had before the config edit, or "" if the edit added it.
func (rec *indexedRecord) recordedName(r *route.Route) string {
	current := Of(r)
	recorded, found := rec.lookup(&current)
	if !found || recorded.isRemoved() {
		return ""
	}
	return recorded.Mapping
}
