package meaning

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An edit describes how a mapping's erasing fields have changed. A field is erasing if its column gets a fallback value,
// such as NULL, when an entry lacks it. For example, renaming the column total to amount adds the field "amount" and
// removes "total". The zero value means that there is nothing to check.
type edit struct {
	added     []rows.Fallback // the erasing fields that are new
	removed   []string        // the former erasing fields that the mapping has stopped reading
	hadFields bool            // the mapping had erasing fields before; false for a new mapping
}

// findEdit determines which erasing fields a mapping has gained and lost since it was recorded.
func (rv *Reviewer) findEdit(c ledger.Control, rec record, r *route.Route, current *Meaning) edit {
	if former, isKnown := rec.findErasing(current, rv.job.Routes); isKnown {
		return newEdit(r, former)
	}
	if _, isRecorded := rec.lookup(current); isRecorded || !r.Take {
		return edit{}
	}

	// A take mapping that isn't recorded may come from another job, may have lost its record, or may be new.
	if theirs, isInherited := rv.registry.findPredecessor(current); isInherited {
		if !theirs.recordsErasing() {
			return edit{}
		}
		return newEdit(r, theirs.erasingBefore(current))
	}
	redisLostData := c.IsHalted() || c.Generation() > 0
	isRecordLost := redisLostData && c.Meanings() == ""
	if c.HasMatched(r.Name, r.Patterns) || isRecordLost {
		return edit{} // probably not new, but there is nothing to compare it with
	}
	return newEdit(r, nil) // new, so all its fields are added
}

// newEdit compares a mapping with its former erasing fields.
func newEdit(r *route.Route, former []string) edit {
	isFormer := func(f rows.Fallback) bool { return slices.Contains(former, f.Field) }
	return edit{
		added:     slices.DeleteFunc(r.Mapper.Fallbacks(), isFormer),
		removed:   without(former, slices.Concat(r.Mapper.Fields, r.Mapper.ReadFields())),
		hadFields: len(former) > 0,
	}
}

// findErasing returns a mapping's erasing fields before its latest edit.
func (rec record) findErasing(current *Meaning, routes route.Routes) (fields []string, isKnown bool) {
	before := rec.findPredecessor(current, routes)
	if before == nil {
		return nil, false
	}
	if before.Erasing == nil { // recorded by an earlier release, which lists only the fields of a hash
		return before.Fields, before.Fields != nil
	}
	return before.erasingBefore(current), true
}

// findPredecessor returns a mapping's recorded meaning, or nil. An edit may have replaced all of its fields, or its key
// pattern, so the fallback is the newest unused meaning for the same data or table.
func (rec record) findPredecessor(current *Meaning, routes route.Routes) *Meaning {
	if recorded, found := rec.lookup(current); found {
		return recorded
	}
	for i := range slices.Backward(rec) {
		inUse := slices.ContainsFunc(routes, func(r *route.Route) bool {
			other := Of(r)
			return rec.index(&other) == i
		})
		if !inUse && (rec[i].hasSamePatterns(current) || rec[i].Table == current.Table) {
			return &rec[i]
		}
	}
	return nil
}

// recordsErasing reports whether a stored meaning lists its erasing fields. Earlier releases don't store them.
func (m *Meaning) recordsErasing() bool { return m.Erasing != nil || m.hasUnverifiedEdit() }

func (m *Meaning) hasUnverifiedEdit() bool { return m.FormerErasing != nil }

// erasingBefore returns the erasing fields of the recorded meaning m, as the baseline for finding the new fields of
// current. If an earlier edit is still unverified, the baseline is the fields from before that edit.
func (m *Meaning) erasingBefore(current *Meaning) []string {
	if !m.hasUnverifiedEdit() {
		return m.Erasing
	}
	if replaced := without(m.FormerErasing, m.Erasing); len(replaced) > 0 { // the entries may still have these
		return m.FormerErasing
	}
	// The unverified edit only added fields. Those that current has dropped again join the baseline, so that they count
	// as removed, and a new field is checked as their possible replacement.
	addedThenRemoved := without(m.Erasing, slices.Concat(m.FormerErasing, current.Erasing))
	return append(slices.Clone(m.FormerErasing), addedThenRemoved...)
}

// removesFields reports whether the edit has removed a field, so that an added one may be its replacement.
func (e edit) removesFields() bool { return len(e.removed) > 0 }

// keepOpen sets m.FormerErasing so that the next review sees the unverified fields in e.added as new again.
func (e edit) keepOpen(m *Meaning) {
	answered := slices.DeleteFunc(slices.Clone(m.Erasing), func(field string) bool {
		return slices.ContainsFunc(e.added, func(f rows.Fallback) bool { return f.Field == field })
	})
	m.FormerErasing = append(answered, e.removed...)
}

// adviseField returns advice on how to point the column at the right field.
func (e edit) adviseField() string {
	if len(e.removed) == 1 {
		return "if the column was renamed, set field: " + e.removed[0]
	}
	return `if the field has a different name in Redis, put that name in the column's "field:" setting`
}
