package meaning

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// This file has the rules for which meanings are incompatible. For example, if a mapping stops consuming its counters,
// they hold only the increments since the last flush, and copying them would overwrite the totals in the database.

// WouldChange reports whether one of the mappings would change what its keys mean.
func WouldChange(c ledger.Control, routes route.Routes) bool {
	rec := readRecord(c, routes)
	return slices.ContainsFunc(routes, func(r *route.Route) bool { return rec.describeChange(r, routes) != "" })
}

// describeChange explains why a mapping is an unsafe change, or returns "". If its exact patterns aren't recorded, it is
// compared with the newest meaning whose keys it takes over.
func (rec record) describeChange(r *route.Route, routes route.Routes) string {
	current := Of(r)
	if recorded, found := rec.lookup(&current); found {
		return current.describeChange(recorded)
	}
	for _, before := range slices.Backward(rec) {
		// Overlapping patterns aren't enough: the job must also route the shared Redis key to r's family, which is the
		// group of mappings that read the same keys.
		owner, _ := routes.Match(current.findSharedKey(&before))
		readsItsKeys := owner != nil && slices.Contains(owner.Family, r)
		if readsItsKeys && !before.isOfFamily(r) {
			return current.describeChange(&before)
		}
	}
	return ""
}

// isOfFamily reports whether m still describes another mapping in r's family, which is the group of mappings that read
// the same Redis keys. If so, r was added alongside that mapping and doesn't replace it.
func (m *Meaning) isOfFamily(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(other *route.Route) bool {
		current := Of(other)
		return other != r && m.hasSamePatterns(&current) && current.agreesWith(m)
	})
}

// describeChange explains why it is unsafe to replace an earlier meaning with m, or returns "". The text is hashed into
// Pause.Change, so it must not change.
func (m *Meaning) describeChange(before *Meaning) string {
	// Added lists the values that a take mapping adds to their columns (deltas), and Replaced its other values (totals).
	deltaTurnedTotal := findShared(without(before.Added, m.Added), m.Replaced)
	totalTurnedDelta := findShared(without(m.Added, before.Added), before.Replaced)
	startsTaking := !before.IsTaken && m.IsTaken
	onlyReplaces := m.Added == nil && m.Replaced != nil // both are nil with custom SQL, whose effect is unknown
	hadDeltas := before.Added != nil || before.SQL == sqlAdds
	switch {
	case before.IsTaken && !m.IsTaken:
		return fmt.Sprintf("the job took the keys %s before, so they have only what came since, which would replace the totals; put take: true back", m.Keys)
	case startsTaking && !onlyReplaces:
		return fmt.Sprintf("the keys %s held totals, which their rows have already, so take would count them twice; "+
			"undo the edit, or first remove from the keys or from the rows what both have", m.Keys)
	case startsTaking:
		return fmt.Sprintf("the keys %s stayed in Redis before, and take would remove them from the application; remove take: true", m.Keys)
	case deltaTurnedTotal != "":
		return fmt.Sprintf("%s of the keys %s held increments, which would now replace the totals; put merge: add back", deltaTurnedTotal, m.Keys)
	case totalTurnedDelta != "":
		return fmt.Sprintf("%s of the keys %s held totals, which merge: add would add to those in the rows; remove it", totalTurnedDelta, m.Keys)
	case hadDeltas && m.SQL == sqlOther:
		return fmt.Sprintf("the keys %s held increments, and the new sql does not seem to add them, so they may replace the totals; check the statement", m.Keys)
	case before.SQL == sqlAdds && onlyReplaces:
		return fmt.Sprintf("sql seemed to add the values of the keys %s, which would now replace the totals; set merge: add", m.Keys)
	case before.OwnsRows && !m.deletesRows():
		return fmt.Sprintf("the rows of the keys %s were deleted with them, and would now stay; "+
			"undo the edit, or give other mappings of the table write: update", m.Keys)
	case !before.deletesRows() && m.OwnsRows:
		return fmt.Sprintf("the rows of the keys %s stayed before, and would now be deleted with them, with all their columns; "+
			"undo the edit, or set write: update", m.Keys)
	}
	return ""
}

// deletesRows reports whether the mapping deletes a row when its Redis key or its entry is gone.
func (m *Meaning) deletesRows() bool { return m.OwnsRows || m.DeleteScope != "" }

// agreesWith reports whether it is safe to replace other with m.
func (m *Meaning) agreesWith(other *Meaning) bool { return m.describeChange(other) == "" }

// findShared returns the first element of a that is also in b, or "" if there is none.
func findShared(a, b []string) string {
	for _, text := range a {
		if slices.Contains(b, text) {
			return text
		}
	}
	return ""
}
