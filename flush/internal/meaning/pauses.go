package meaning

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Pauses are stored by mapping name. A pause is set by an operator, by a review, or automatically after failed writes.

// wholeJob is the name under which a pause of all mappings is stored.
const wholeJob = ""

func isReviewPause(p ledger.Pause) bool { return p.Change != "" }

func isOperatorPause(p ledger.Pause) bool { return !p.Auto && !isReviewPause(p) }

// movePauses returns the changes that make operators' pauses follow their mappings and tables when mappings are added
// or renamed. The result is keyed by mapping name, and a nil value removes that mapping's pause.
func (rec record) movePauses(c ledger.Control, routes route.Routes) map[string]*ledger.Pause {
	pauses := c.Pauses()
	moves := make(map[string]*ledger.Pause)
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		p := pauses[name]
		if name == wholeJob || !isOperatorPause(p) {
			continue
		}
		heirs := routes.Filter(func(r *route.Route) bool { return rec.inheritsPause(r, routes, name, p) })
		if _, isSet := moves[name]; !isSet && len(heirs) > 0 {
			moves[name] = nil // removes the pause, unless an heir has this name
		}
		for _, r := range heirs {
			moves[r.Name] = &p
		}
	}
	return moves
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
	if recorded.Mapping == name { // the paused mapping itself, which may have been renamed
		return true
	}
	isNameGone := !slices.Contains(routes.Names(), name)
	return isNameGone && writesPausedTable
}
