package meaning

import (
	"fmt"
	"slices"
)

// This file has the rules for which meanings are incompatible. For example, if a mapping stops consuming its counters,
// they hold only the increments since the last flush, and copying them would overwrite the totals in the database.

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

// describeConflict explains why m conflicts with another job's meaning for the same keys, or returns "". The text is hashed
// into Pause.Change, so it must not change.
func (m *Meaning) describeConflict(job string, other *Meaning) string {
	switch {
	case m.sharesSetWith(*other):
		return fmt.Sprintf("the job %s removes the changes from the set %s too, so each job would miss some; "+
			"put both mappings into one job, or give this one follow: true instead of changed", job, m.ChangedSet)
	case m.IsTaken && other.IsTaken:
		return fmt.Sprintf("the job %s takes the keys %s; if this job replaces it, drain it, deal with its parked entries and stop it, and this one goes on", job, other.Keys)
	case m.IsTaken:
		return fmt.Sprintf("the job %s reads totals from the keys %s, and take would remove them and count them twice; remove take: true", job, other.Keys)
	case other.IsTaken:
		return fmt.Sprintf("the job %s takes the keys %s, so they have only what came since, which would replace the totals; remove this mapping", job, other.Keys)
	}
	return ""
}

// agreesWith reports whether it is safe to replace other with m.
func (m *Meaning) agreesWith(other *Meaning) bool { return m.describeChange(other) == "" }

// copiesAllOf reports whether m is a mapping without take that copies at least the same data as other, to the same
// table.
func (m *Meaning) copiesAllOf(other *Meaning) bool {
	if m.IsTaken || !m.agreesWith(other) {
		return false
	}
	sameSource := m.hasSamePatterns(other) && m.Type == other.Type
	sameTable := other.Table == "" || m.Table == other.Table // a record without a table matches any
	omitted := without(slices.Concat(other.Fields, other.Erasing), slices.Concat(m.Fields, m.Erasing))
	return sameSource && sameTable && len(omitted) == 0
}

// findShared returns the first element of a that is also in b, or "" if there is none.
func findShared(a, b []string) string {
	for _, text := range a {
		if slices.Contains(b, text) {
			return text
		}
	}
	return ""
}
