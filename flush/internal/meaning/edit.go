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

// newEdit compares a mapping with its former erasing fields.
func newEdit(r *route.Route, former []string) edit {
	isFormer := func(f rows.Fallback) bool { return slices.Contains(former, f.Field) }
	return edit{
		added:     slices.DeleteFunc(r.Mapper.Fallbacks(), isFormer),
		removed:   without(former, slices.Concat(r.Mapper.Fields, r.Mapper.ReadFields())),
		hadFields: len(former) > 0,
	}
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
