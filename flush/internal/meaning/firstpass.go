package meaning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file detects new or edited mappings whose first pass would destroy data, either by deleting most rows because Redis
// never had their entries, or by erasing a column because the keys lack its new field. A field is called erasing if its
// column gets a fallback value (rows.Fallback) when the field is missing.

// Tables gives a reviewer access to the data. Both fields may be nil.
type Tables struct {
	Rows    batch.RowFinder
	Samples Sampler
}

// A Sampler reads some entries and rows of a mapping. reconcile.Reconciler describes the methods.
type Sampler interface {
	ReadSample(ctx context.Context, r *route.Route) (Sample, error)
	ReadEntries(ctx context.Context, r *route.Route, keys []string) ([]batch.Row, error)
	IsNewColumn(ctx context.Context, r *route.Route, f rows.Fallback) bool
}

// A Sample holds some of a mapping's entries and some rows of its table. Each inner slice has one value per column.
type Sample struct {
	Entries  [][]any  // entries from Redis, converted to rows
	Stored   [][]any  // Stored[i] is the table's current row for Entries[i], or nil if it has none
	Rows     [][]any  // the table's first rows
	Defaults []string // the columns that have a default
}

// An objection is a reason to pause a mapping. The zero value means that there is no objection.
type objection struct {
	id           string    // identifies what an operator accepts; unlike reason, it has no counts that may change
	reason       string    // the message for the operator
	inconclusive bool      // the rows could not be read
	validUntil   time.Time // a slow check isn't repeated before this time
}

// recheckFactor multiplies the duration of a check, in whole seconds, to give the time for which its objection is cached.
// A check that takes less than a second runs at every review.
const recheckFactor = 10

// checkFirstPasses updates the objections to mappings that read new fields, or that are about to start deleting rows.
// isPreview means that no consumer will supply entries, so the reviewer must search for them itself.
func (rv *Reviewer) checkFirstPasses(ctx context.Context, c ledger.Control, rec record, isPreview bool) {
	for _, r := range rv.job.Routes {
		began := time.Now()
		if began.Before(rv.objections[r].validUntil) {
			continue
		}
		now := Of(r)
		isPausedForEdit := c.Pauses()[r.Name].Change != ""
		o := rv.checkEdit(ctx, r, rv.findEdit(c, rec, r, &now), isPreview || isPausedForEdit)
		i := rec.find(&now)
		ownsNewEntries := i < 0 || rec[i].OwnsEntries != now.OwnsEntries
		if r.DeletesEntries && rv.tables.Rows != nil && ownsNewEntries {
			o = o.join(rv.checkDeletes(ctx, r, now.OwnsEntries))
		}
		if o.reason != "" && !o.inconclusive {
			o.validUntil = time.Now().Add(recheckFactor * time.Since(began).Truncate(time.Second))
		}
		rv.objections[r] = o
	}
}

// findEdit determines which erasing fields a mapping has gained and lost since it was recorded. A take mapping that
// isn't recorded may be new, may come from another job, or may have lost its record when Redis lost data.
func (rv *Reviewer) findEdit(c ledger.Control, rec record, r *route.Route, now *Meaning) edit {
	recorded := newEdit(r, rec.findErasing(now, rv.job.Routes))
	inherited, isInherited := rv.registry.findErasing(now)
	isRecorded := rec.find(now) >= 0 || recorded.former != nil
	isRecordLost := c.Meanings() == "" && (c.IsHalted() || c.Generation() > 0)
	switch {
	case !r.Take || isRecorded:
		return recorded
	case isInherited: // from another job
		return newEdit(r, inherited)
	case c.HasMatched(r.Name, r.Patterns), isRecordLost: // the mapping is probably not new, and there is nothing to compare it with
		return edit{}
	}
	return newEdit(r, []string{}) // a new mapping: all its fields are added
}

// join combines two objections, either of which may be the zero value.
func (o objection) join(other objection) objection {
	if o.reason == "" || other.reason == "" {
		return cmp.Or(o, other)
	}
	return objection{id: o.id + other.id, reason: o.reason + "; also, " + other.reason, inconclusive: o.inconclusive && other.inconclusive}
}

// An edit describes how a mapping's erasing fields have changed. The zero value means that there is nothing to check.
type edit struct {
	former  []string        // the erasing fields before the edit; empty for a new mapping, and nil if unknown
	added   []rows.Fallback // the erasing fields that are new
	removed []string        // the former fields that the mapping has stopped reading
}

func newEdit(r *route.Route, former []string) edit {
	if former == nil {
		return edit{}
	}
	added := slices.DeleteFunc(r.Mapper.Fallbacks(), func(f rows.Fallback) bool { return slices.Contains(former, f.Field) })
	return edit{former: former, added: added, removed: without(former, slices.Concat(r.Mapper.Fields, r.Mapper.ReadFields()))}
}

// checkEdit objects if an edit would erase a column's values or omit them from new rows. For a take mapping, it keeps
// the fields that can't be verified yet in openEdits. If searches is set, it searches Redis for entries instead of
// relying only on those that the consumer has found.
func (rv *Reviewer) checkEdit(ctx context.Context, r *route.Route, e edit, searches bool) objection {
	delete(rv.openEdits, r)
	if len(e.added) == 0 || rv.tables.Samples == nil {
		return objection{}
	}
	changesRows := !r.IsCustom() && len(r.Table.Key) > 0 && r.Table.Write != dialect.Insert
	if changesRows && !r.Take {
		return rv.checkStoredRows(ctx, r, e)
	}
	entries, err := rv.consumeEvidence(ctx, r, searches || !r.Take)
	if err != nil {
		return e.objectToUnread(r, err)
	}
	if r.Take {
		open := e
		open.added = e.findUnanswered(r, entries)
		rv.openEdits[r] = open
	}
	if o := rv.checkNewRows(ctx, r, e, entries); o.reason != "" {
		return o
	}
	mayEraseStored := changesRows && len(e.former) > 0 && len(entries) > 0
	if !mayEraseStored {
		return objection{}
	}
	return rv.checkStoredRows(ctx, r, e)
}

// keepOpen sets m.FormerErasing so that the next review sees the unverified fields in e.added as new again.
func (e edit) keepOpen(m *Meaning) {
	answered := slices.DeleteFunc(slices.Clone(m.Erasing), func(field string) bool {
		return slices.ContainsFunc(e.added, func(f rows.Fallback) bool { return f.Field == field })
	})
	m.FormerErasing = append(answered, e.removed...)
}

// objectToUnread returns the objection for an edit whose data could not be read. An edit that only adds fields gets
// none.
func (e edit) objectToUnread(r *route.Route, err error) objection {
	if len(e.removed) == 0 {
		return objection{}
	}
	return objection{id: "unread " + e.added[0].Field, inconclusive: true, reason: fmt.Sprintf(
		"could not check whether the new field %s would erase values in table %s (will retry): %s", e.added[0].Field, r.Table.Name, err)}
}

// adviseField returns advice on how to point the column at the right field.
func (e edit) adviseField() string {
	if len(e.removed) == 1 {
		return "if the column was renamed, set field: " + e.removed[0]
	}
	return `if the field has a different name in Redis, put that name in the column's "field:" setting`
}

// checkStoredRows objects if an edit would erase values in the rows that exist.
func (rv *Reviewer) checkStoredRows(ctx context.Context, r *route.Route, e edit) (all objection) {
	added := slices.DeleteFunc(slices.Clone(e.added), func(f rows.Fallback) bool { return keepsColumnIfMissing(r, f) })
	if len(added) == 0 {
		return objection{}
	}
	sample, err := rv.tables.Samples.ReadSample(ctx, r)
	if err != nil {
		return e.objectToUnread(r, err)
	}
	if r.Take && len(sample.Entries) == 0 {
		return objection{}
	}
	isReplacement := len(e.removed) > 0
	for _, f := range added {
		column := r.Mapper.Column(f.Place).Name
		hasDefault := slices.Contains(sample.Defaults, column)
		if !sample.wouldErase(f, hasDefault, isReplacement) {
			continue
		}
		reason := fmt.Sprintf("Redis keys matching %s have no field %s, so column %s of table %s would lose its values; %s; "+
			"to keep them while the field is missing, set absent: keep",
			r.Mapper.Keys.Text, f.Field, column, r.Table.Name, e.adviseField())
		all = all.join(objection{id: "erases " + column + " " + f.Field, reason: reason})
	}
	return all
}

// keepsColumnIfMissing reports whether a column keeps its stored value when its field is missing.
func keepsColumnIfMissing(r *route.Route, f rows.Fallback) bool {
	return f.Value == value.Absent{} || r.Mapper.Column(f.Place).IsMerged
}

// wouldErase reports whether a new field would erase stored values. A field that replaces another must not erase any. Other
// fields may be optional, so they count only if no entry has them. A column that holds only its default has nothing to lose.
func (s *Sample) wouldErase(f rows.Fallback, hasDefault, isReplacement bool) bool {
	var values []any
	holdsValue := func(row []any) bool { return row != nil && row[f.Place] != nil && !value.Equal(row[f.Place], f.Value) }
	for _, row := range slices.Concat(s.Stored, s.Rows) {
		if holdsValue(row) {
			values = append(values, row[f.Place])
		}
	}
	hasOnlyDefault := hasDefault && !slices.ContainsFunc(values, func(v any) bool { return !value.Equal(v, values[0]) })
	if len(values) == 0 || hasOnlyDefault {
		return false
	}
	var hasField, erases bool
	for i, entry := range s.Entries {
		if !value.Equal(entry[f.Place], f.Value) {
			hasField = true
		} else if holdsValue(s.Stored[i]) {
			erases = true
		}
	}
	if isReplacement {
		return erases || !hasField
	}
	return erases && !hasField
}

// checkDeletes objects if the first pass would delete more than half of the mapping's rows. owned is the mapping's
// Meaning.OwnsEntries, which ties an operator's acceptance to the current table and primary key.
func (rv *Reviewer) checkDeletes(ctx context.Context, r *route.Route, owned string) objection {
	deleted, stored, err := batch.CountDeletes(ctx, rv.job, rv.tables.Rows, r)
	if err != nil {
		return objection{id: "uncounted " + owned, inconclusive: true, reason: fmt.Sprintf(
			"could not count the rows of table %s that missing: delete would remove (will retry): %s", r.Table.Name, err)}
	}
	if 2*deleted > stored {
		return objection{id: "deletes " + owned, reason: fmt.Sprintf(
			"missing: delete would delete %d of the %d rows of the table %s that belong to the mapping, "+
				"because their entries are not in %s (flush plan shows them); "+
				"to keep the rows, copy them to Redis with flush load, or remove missing: delete",
			deleted, stored, r.Table.Name, r.Mapper.Keys.Text)}
	}
	return objection{}
}
