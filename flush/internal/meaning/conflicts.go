package meaning

import (
	"fmt"
	"slices"
)

// findConflicts returns the other jobs that conflict with a meaning, and the reasons.
func (reg *registry) findConflicts(ours *Meaning) (names, reasons []string) {
	for _, other := range reg.others {
		i := slices.IndexFunc(other.Meanings, func(theirs Meaning) bool { return ours.conflictsWith(theirs) && !other.allowsTakeover(ours, &theirs) })
		if i >= 0 && !slices.Contains(ours.Accepts, other.name) {
			names = append(names, other.name)
			reasons = append(reasons, ours.describeConflict(other.name, &other.Meanings[i]))
		}
	}
	return names, reasons
}

// conflictsWith reports whether one mapping would remove what the other needs: the members of a set of changed keys, or
// the data of a key that at least one of them takes.
func (m *Meaning) conflictsWith(other Meaning) bool {
	if m.sharesSetWith(other) {
		return true
	}
	if !m.IsTaken && !other.IsTaken {
		return false
	}
	return m.withoutUnopened().findSharedKey(other.withoutUnopened()) != ""
}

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

// allowsTakeover reports whether this job may take over the other job's Redis keys without asking an operator. If both use the
// same database, the meanings must be compatible even if the other job was removed, because its rows remain.
func (o *otherJob) allowsTakeover(ours, theirs *Meaning) bool {
	if !o.hasRetired() {
		return false
	}
	if slices.Contains(ours.Accepts, o.name) {
		return true
	}
	if o.hasOurDatabase {
		return ours.agreesWith(theirs)
	}
	return o.isRemoved
}

// isReplacedBy reports whether this job's meaning supersedes the other job's, which can then be unregistered.
func (o *otherJob) isReplacedBy(ours, theirs *Meaning) bool {
	if ours.conflictsWith(*theirs) {
		return o.allowsTakeover(ours, theirs)
	}
	// Jobs that only copy the same Redis keys can coexist. A halted one must stay registered, so that findHalted sees it.
	return o.hasRetired() && o.hasOurDatabase && !o.isHalted && ours.copiesAllOf(theirs)
}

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

// findHalted returns a reason for each halted job that shares keys with a new mapping, so that renaming a job doesn't bypass
// its halt. The text is hashed into Pause.Change, so it must not change.
func (reg *registry) findHalted(ours *Meaning) (reasons []string) {
	for _, other := range reg.others {
		if other.isHalted && other.hasOurDatabase && slices.ContainsFunc(other.Meanings, ours.sharesKeysWith) {
			reasons = append(reasons, fmt.Sprintf("the job %s has the keys %s too, and is halted because Redis has lost data, so they may be "+
				"older than their rows; run flush load or flush resume --accept-empty for that job, and this one goes on", other.name, ours.Keys))
		}
	}
	return reasons
}

// findStranded returns the stopped jobs that still have staged or parked entries, among those with which an operator
// has accepted a conflict.
func (reg *registry) findStranded(ours *Meaning) (names []string) {
	for _, other := range reg.others {
		if slices.Contains(ours.Accepts, other.name) && other.hasUnwrittenEntries {
			names = append(names, other.name)
		}
	}
	return names
}

// findPredecessor looks for another job that has been consuming the Redis keys of a new mapping. It returns that job's
// meaning, so that the new mapping can be checked as an edit of the old one.
func (reg *registry) findPredecessor(ours *Meaning) (predecessor Meaning, found bool) {
	for _, other := range reg.others {
		if !other.hasOurDatabase {
			continue
		}
		for _, theirs := range other.Meanings {
			if theirs.IsTaken && ours.hasSamePatterns(&theirs) && ours.sharesKeysWith(theirs) {
				return theirs, true
			}
		}
	}
	return Meaning{}, false
}
