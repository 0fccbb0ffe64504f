package configguard

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An edit describes how a mapping's erasing fields have changed. A field is erasing if its column gets a
// fallback value, such as NULL, when an entry lacks it. For example, renaming the column total to amount adds
// the field "amount" and removes "total". The zero value means that there is nothing to check.
type edit struct {
	added            []rows.Fallback // the erasing fields that are new
	removed          []string        // the former erasing fields that the mapping has stopped reading
	hadErasingFields bool            // false for a new mapping
}

// findEdit determines which erasing fields a mapping has gained and lost since it was recorded.
func (rv *Reviewer) findEdit(c ledger.Control, rec *indexedRecord, r *route.Route, current *Meaning) edit {
	if former, isKnown := rec.findFormerErasing(current, rv.job.Routes); isKnown {
		return newEdit(r, former)
	}

	// There is nothing to compare with. A take mapping may still need a check, because it removes entries from Redis,
	// so a wrong field name would lose their values.
	if _, isRecorded := rec.lookup(current); r.Take && !isRecorded {
		return rv.findEditOfUnrecordedTake(c, r, current)
	}
	return edit{}
}

// findEditOfUnrecordedTake is findEdit for a take mapping that isn't in the record. Such a mapping comes from
// another job, has lost its record, or is new.
func (rv *Reviewer) findEditOfUnrecordedTake(c ledger.Control, r *route.Route, current *Meaning) edit {
	if theirs, found := rv.registry.findFormerConsumer(current); found {
		if !theirs.recordsErasing() {
			return edit{}
		}
		return newEdit(r, theirs.baselineFor(current))
	}

	// The mapping has probably run before if its patterns have already matched entries, or if the job's whole record
	// is missing after a data loss. It then isn't new, but there are no former fields to compare it with.
	hasLostData := c.IsHalted() || c.Generation() > 0 // the generation increases when an operator accepts a loss
	isRecordLost := hasLostData && c.Meanings() == ""
	if c.HasMatched(r.Name, r.Patterns) || isRecordLost {
		return edit{}
	}

	// The mapping is new, so it has no former fields.
	return newEdit(r, nil)
}

// newEdit compares a mapping with its former erasing fields.
func newEdit(r *route.Route, former []string) edit {
	added := lists.Filter(r.Mapper.Fallbacks(), func(f rows.Fallback) bool { return !slices.Contains(former, f.Field) })

	// ReadFields lists what the columns look for, such as "data.sku". Fields also has the fields that contain those
	// values, such as "data".
	stillRead := slices.Concat(r.Mapper.Fields, r.Mapper.ReadFields())
	return edit{
		added:            added,
		removed:          lists.Without(former, stillRead),
		hadErasingFields: len(former) > 0,
	}
}

// findFormerErasing returns a mapping's erasing fields before its latest edit.
func (rec *indexedRecord) findFormerErasing(current *Meaning, routes route.Routes) (fields []string, isKnown bool) {
	before, found := rec.findPredecessor(current, routes)
	if !found {
		return nil, false
	}
	if before.Erasing == nil {
		// An earlier release recorded this meaning, and listed only the fields of a hash.
		return before.Fields, before.Fields != nil
	}
	return before.baselineFor(current), true
}

// findPredecessor returns the meaning that a mapping had before its latest edit.
func (rec *indexedRecord) findPredecessor(current *Meaning, routes route.Routes) (before *Meaning, found bool) {
	if recorded, found := rec.lookup(current); found {
		return recorded, true
	}

	// The edit may have replaced all of the mapping's fields, or its key pattern. Use the newest meaning that
	// has the same patterns or table, and belongs to no current mapping.
	mappingNames := rec.mappingNamesByIndex(routes)
	for i := range slices.Backward(rec.record) {
		if _, inUse := mappingNames[i]; inUse {
			continue
		}
		unused := &rec.record[i]
		if unused.hasSamePatterns(current) || unused.Table == current.Table {
			return unused, true
		}
	}
	return nil, false
}

// recordsErasing reports whether a stored meaning lists its erasing fields. Earlier releases don't store them.
func (m *Meaning) recordsErasing() bool { return m.Erasing != nil || m.hasUnverifiedEdit() }

// hasUnverifiedEdit reports whether m comes from an edit whose new fields have yet to be verified against entries in
// Redis. Until they are, FormerErasing keeps the erasing fields from before that edit.
func (m *Meaning) hasUnverifiedEdit() bool { return m.FormerErasing != nil }

// baselineFor returns the erasing fields to compare current with, given its recorded meaning m. An edit that is still
// unverified is left out of the baseline, so that it is checked again:
//
//	Unverified edit in m  current has  Baseline    Effect
//	total -> amount       amount       total       amount is checked, as the entries may still have total
//	total -> total, tax   total, tax   total       tax is checked
//	total -> total, tax   total, vat   total, tax  vat is checked as a possible new name for tax
func (m *Meaning) baselineFor(current *Meaning) []string {
	if !m.hasUnverifiedEdit() {
		return m.Erasing
	}

	beforeEdit, afterEdit := m.FormerErasing, m.Erasing
	if removed := lists.Without(beforeEdit, afterEdit); len(removed) > 0 {
		return beforeEdit
	}
	added := lists.Without(afterEdit, beforeEdit)
	addedThenRemoved := lists.Without(added, current.Erasing)
	return append(slices.Clone(beforeEdit), addedThenRemoved...)
}

// removesFields reports whether the edit has removed a field, so that an added one may be its replacement.
func (e edit) removesFields() bool { return len(e.removed) > 0 }

// undo returns the erasing fields as they would be without the edit.
func (e edit) undo(erasing []string) []string {
	addedNames := lists.Map(e.added, func(f rows.Fallback) string { return f.Field })
	return append(lists.Without(erasing, addedNames), e.removed...)
}

// adviseField returns advice on how to point the column at the right field.
func (e edit) adviseField() string {
	if len(e.removed) == 1 {
		return adviseFormerField(e.removed[0])
	}
	return `if the field has a different name in Redis, put that name in the column's "field:" setting`
}

func adviseFormerField(field string) string {
	return "if the column was renamed, set field: " + field
}
