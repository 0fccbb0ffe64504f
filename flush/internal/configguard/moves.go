package configguard

import "slices"

// A mapping, or one field of a hash, can move out of a job that keeps running. The next job has to know whether Redis
// holds deltas or running totals, so the old job's registration keeps the former meaning until a mapping of any job
// runs with that data.

// findFormer returns the parts of this job's registration that none of its current meanings reads.
func (reg *registry) findFormer(current []Meaning) []Meaning {
	own := reg.own()
	former := unreadBy(slices.Concat(own.Former, own.Meanings), current)
	return former[max(0, len(former)-maxFormer):]
}

// describeUnsafeMoves returns the reasons why a mapping can't take over data that other jobs have stopped reading.
func (reg *registry) describeUnsafeMoves(ours *Meaning) (reasons []explanation) {
	for _, other := range reg.others {
		// If several patterns overlap, the mapping continues the one that equals its own.
		hasExactMatch := slices.ContainsFunc(other.abandoned, func(theirs Meaning) bool {
			return ours.hasSamePatterns(&theirs) && ours.sharesKeysWith(theirs)
		})
		for _, theirs := range other.abandoned {
			if hasExactMatch && !ours.hasSamePatterns(&theirs) {
				continue
			}
			if !ours.sharesKeysWith(theirs) || !ours.conflictsWith(theirs) {
				continue
			}
			if reason, isUnsafe := compareMeanings(&theirs, ours); isUnsafe {
				reasons = append(reasons, reason.movedFrom(other.name))
			}
		}
	}
	return slices.Compact(reasons)
}

// findAbandoned sets otherJob.abandoned. A former meaning can outlast the move, for example if the next job runs an
// earlier release, so any current meaning of the same data takes precedence.
func (reg *registry) findAbandoned() {
	current := reg.own().Meanings
	for _, other := range reg.others {
		if other.hasOurDatabase {
			current = append(current, other.Meanings...)
		}
	}
	for i, other := range reg.others {
		if other.hasOurDatabase {
			reg.others[i].abandoned = unreadBy(other.Former, current)
		}
	}
}

// unreadBy returns the meanings whose data none of readers reads. If they read only some fields of a hash, the result
// has that meaning with its other fields.
func unreadBy(meanings, readers []Meaning) (unread []Meaning) {
	for _, m := range meanings {
		isShared := false
		fields := slices.Clone(m.Fields)
		for _, reader := range readers {
			if m.sharesKeysWith(reader) {
				isShared = true
				fields = slices.DeleteFunc(fields, reader.readsName)
			}
		}
		if isShared && len(fields) == 0 {
			continue
		}
		m.Fields = fields
		m.AlsoTaken = nil // those fields held none of the mapping's deltas or totals
		unread = append(unread, m)
	}
	return unread
}
