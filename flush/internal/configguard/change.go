package configguard

import (
	"cmp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// This file has the rules for which meanings are incompatible. For example, if a mapping stops consuming its
// counters, they hold only the increments since the last flush, and copying them would overwrite the totals
// in the database.

// WouldChange reports whether one of the mappings would change what its keys mean.
func WouldChange(c ledger.Control, routes route.Routes) bool {
	rec := readRecord(c, routes)
	return slices.ContainsFunc(routes, func(r *route.Route) bool {
		_, isUnsafe := rec.findUnsafeChange(r, routes)
		return isUnsafe
	})
}

// findUnsafeChange compares a mapping with its recorded meaning. If its exact patterns aren't recorded, it is
// compared with the newest meaning whose Redis keys it takes over.
func (rec *indexedRecord) findUnsafeChange(r *route.Route, routes route.Routes) (reason explanation, isUnsafe bool) {
	current := Of(r)
	if recorded, found := rec.lookup(&current); found {
		return compareMeanings(recorded, &current)
	}

	for _, before := range slices.Backward(rec.record) {
		redisKey, overlaps := current.findSharedKey(&before)
		if !overlaps || !isRoutedTo(r, redisKey, routes) {
			continue
		}
		if before.describesSiblingOf(r) {
			continue
		}
		return compareMeanings(&before, &current)
	}
	return explanation{}, false
}

// isRoutedTo reports whether r gets a Redis key. Several patterns may match the key, but it goes to only one family:
// a group of mappings that share their Redis keys.
func isRoutedTo(r *route.Route, redisKey string, routes route.Routes) bool {
	if r.Excepts(redisKey) {
		// The example views:1 stands for all keys of views:{id}, even if that one key is excepted.
		return redisKey == exampleOf(r.Mapper.Keys)
	}
	owner, _ := routes.Match(redisKey)
	return owner != nil && slices.Contains(owner.Family, r)
}

// describesSiblingOf reports whether m still describes another mapping in r's family. If so, r was added
// alongside that mapping and doesn't replace it.
func (m *Meaning) describesSiblingOf(r *route.Route) bool {
	for _, sibling := range r.Family {
		if sibling == r {
			continue
		}
		current := Of(sibling)
		if m.hasSamePatterns(&current) && current.canReplace(m) {
			return true
		}
	}
	return false
}

// canReplace reports whether it is safe to replace an earlier meaning with m.
func (m *Meaning) canReplace(before *Meaning) bool {
	_, isUnsafe := compareMeanings(before, m)
	return !isUnsafe
}

// compareMeanings returns the first reason why it is unsafe to go from one meaning to the other.
func compareMeanings(before, after *Meaning) (reason explanation, isUnsafe bool) {
	if before.IsTaken != after.IsTaken {
		return describeToggledTake(after), true
	}
	// Each comparison returns the zero value if it finds no harm.
	reason = cmp.Or(compareMergeRules(before, after), compareCustomSQL(before, after), compareDeletion(before, after))
	return reason, reason != explanation{}
}

// describeToggledTake explains the harm of adding or removing take, which is always unsafe. For a row with 100 views:
//
//	Edit                       Redis has   Harm
//	remove take                3, a delta  the row becomes 3
//	add take                   100         the application loses its Redis key
//	add take with merge: add   100         the row becomes 200
func describeToggledTake(after *Meaning) explanation {
	if !after.IsTaken {
		return reasonTakeRemoved.with(after.Keys)
	}
	if after.onlyReplaces() {
		return reasonTakeRemovesKeys.with(after.Keys)
	}
	return reasonTakeCountsTwice.with(after.Keys)
}

// compareMergeRules detects a value that was added to its column and would now replace it, or the reverse.
// Added and Replaced list where the values of a take mapping come from, such as "field views".
func compareMergeRules(before, after *Meaning) explanation {
	formerDeltas := lists.Without(before.Added, after.Added)
	for _, source := range formerDeltas {
		if slices.Contains(after.Replaced, source) {
			return reasonAddRemoved.with(source, after.Keys)
		}
	}

	newDeltas := lists.Without(after.Added, before.Added)
	for _, source := range newDeltas {
		if slices.Contains(before.Replaced, source) {
			return reasonAddOnTotals.with(source, after.Keys)
		}
	}
	return explanation{}
}

// compareCustomSQL detects deltas that would replace totals because custom SQL was added, edited or removed.
// Meaning.SQL is sqlAdds if a take mapping's custom SQL seems to add its values, and sqlOther if it doesn't.
func compareCustomSQL(before, after *Meaning) explanation {
	hadDeltas := before.Added != nil || before.SQL == sqlAdds
	if hadDeltas && after.SQL == sqlOther {
		return reasonSQLMayReplace.with(after.Keys)
	}
	if before.SQL == sqlAdds && after.onlyReplaces() {
		return reasonAddingSQLRemoved.with(after.Keys)
	}
	return explanation{}
}

// compareDeletion detects a switch between never deleting rows and deleting them with their Redis key (OwnsRows).
// The third option, deleting a row with its entry, is compatible with both.
func compareDeletion(before, after *Meaning) explanation {
	if before.OwnsRows && !after.deletesRows() {
		return reasonRowsWouldStay.with(after.Keys)
	}
	if !before.deletesRows() && after.OwnsRows {
		return reasonRowsWouldBeDeleted.with(after.Keys)
	}
	return explanation{}
}

// onlyReplaces reports whether a take mapping has columns, but none with "merge: add". It is false for custom
// SQL, whose effect is unknown.
func (m *Meaning) onlyReplaces() bool { return m.Added == nil && m.Replaced != nil }

// deletesRows reports whether the mapping deletes a row when its Redis key or its entry is gone.
func (m *Meaning) deletesRows() bool { return m.OwnsRows || m.DeleteScope != "" }
