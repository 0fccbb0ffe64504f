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

// This file pauses a new or edited mapping whose first pass would destroy data: by deleting most rows, because Redis
// has never had their entries, or by erasing a column, because the keys lack its new field. A Meaning says how a
// mapping treats its keys, and the record has those that the job has worked with. A rows.Fallback is a field with the
// value that its column gets without it. Such fields are called erasing, because that value replaces the stored one.

// Tables are what a reviewer can ask about the data. Both fields may be nil.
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

// A Sample has some entries of a mapping, and some rows of its table.
type Sample struct {
	Entries  [][]any
	Stored   [][]any  // the row of each entry, or nil
	Rows     [][]any  // the first ones of the table
	Defaults []string // the columns for which the table has one
}

// An objection is a reason to pause a mapping. An operator accepts its id, which leaves out numbers that may change.
type objection struct {
	id, reason string
	isUnsure   bool      // the rows could not be read
	validUntil time.Time // so that counting takes only a part of the time
}

// checkFirstPasses updates the objections to the mappings that read new fields, and to those that have not deleted entries
// since they were added. looksAhead says that no take will follow, so that the reviewer has to search for entries itself.
func (rv *Reviewer) checkFirstPasses(ctx context.Context, c ledger.Control, rec record, looksAhead bool) {
	for _, r := range rv.job.Routes {
		began := time.Now()
		if began.Before(rv.objections[r].validUntil) {
			continue
		}
		now := Of(r)
		isPausedForEdit := c.Pauses()[r.Name].Change != ""
		o := rv.judgeEdit(ctx, r, rv.findEdit(c, rec, r, &now), looksAhead || isPausedForEdit)
		i := rec.find(&now)
		ownsNewEntries := i < 0 || rec[i].OwnsEntries != now.OwnsEntries
		if r.DeletesEntries && rv.tables.Rows != nil && ownsNewEntries {
			o = o.join(rv.judgeDeletes(ctx, r, now.OwnsEntries))
		}
		if o.reason != "" && !o.isUnsure {
			// A slow check rests for ten times as long as it took. One of less than a second runs at each review.
			o.validUntil = time.Now().Add(10 * time.Since(began).Truncate(time.Second))
		}
		rv.objections[r] = o
	}
}

// findEdit compares a mapping with the record. One with take that the record lacks may be new, or come from another job. After
// a loss of Redis it may also have worked for years.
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
	case c.HasFit(r.Name, r.Patterns), isRecordLost: // the mapping is probably not new, and there is nothing to compare it with
		return edit{}
	}
	return newEdit(r, []string{}) // a new mapping: all its fields are added
}

func (o objection) join(other objection) objection {
	if o.reason == "" || other.reason == "" {
		return cmp.Or(o, other)
	}
	return objection{id: o.id + other.id, reason: o.reason + "; also, " + other.reason, isUnsure: o.isUnsure && other.isUnsure}
}

// An edit has the new fields of a mapping, whose absence would erase or lose a value.
type edit struct {
	former  []string // the fields that could do so before; nil if they are unknown
	added   []rows.Fallback
	removed []string // those of former that the mapping no longer reads
}

func newEdit(r *route.Route, former []string) edit {
	if former == nil {
		return edit{}
	}
	added := slices.DeleteFunc(r.Mapper.Fallbacks(), func(f rows.Fallback) bool { return slices.Contains(former, f.Field) })
	return edit{former: former, added: added, removed: without(former, slices.Concat(r.Mapper.Fields, r.Mapper.ReadFields()))}
}

// judgeEdit objects if an edit would erase the values of a column, or keep them from its new rows. For a mapping with
// take, it leaves a question about the fields that it can't judge yet.
func (rv *Reviewer) judgeEdit(ctx context.Context, r *route.Route, e edit, searches bool) objection {
	delete(rv.openEdits, r)
	if len(e.added) == 0 || rv.tables.Samples == nil {
		return objection{}
	}
	changesRows := !r.IsCustom() && len(r.Table.Key) > 0 && r.Table.Write != dialect.Insert
	if changesRows && !r.Take {
		return rv.judgeStoredRows(ctx, r, e)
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
	mayEraseStored := changesRows && len(e.former) > 0 && len(entries) > 0
	if o := rv.judgeNewRows(ctx, r, e, entries); o.reason != "" || !mayEraseStored {
		return o
	}
	return rv.judgeStoredRows(ctx, r, e)
}

// keepOpen changes a meaning so that the next review finds the same question.
func (e edit) keepOpen(m *Meaning) {
	answered := slices.DeleteFunc(slices.Clone(m.Erasing), func(field string) bool {
		return slices.ContainsFunc(e.added, func(f rows.Fallback) bool { return f.Field == field })
	})
	m.FormerErasing = append(answered, e.removed...)
}

// objectToUnread objects to an edit that can't be judged, if it has replaced a field.
func (e edit) objectToUnread(r *route.Route, err error) objection {
	if len(e.removed) == 0 {
		return objection{}
	}
	return objection{id: "unread " + e.added[0].Field, isUnsure: true, reason: fmt.Sprintf(
		"the worker can't tell yet whether the new field %s would erase values in the table %s, and tries again: %s", e.added[0].Field, r.Table.Name, err)}
}

// adviseField says how a column gets its values back.
func (e edit) adviseField() string {
	if len(e.removed) == 1 {
		return "if the column was renamed, give it field: " + e.removed[0]
	}
	return "if the field has another name, give the column that name as its field:"
}

// judgeStoredRows objects if an edit would erase values in the rows that exist.
func (rv *Reviewer) judgeStoredRows(ctx context.Context, r *route.Route, e edit) (all objection) {
	added := slices.DeleteFunc(slices.Clone(e.added), func(f rows.Fallback) bool { return f.Value == value.Absent{} || r.Mapper.Column(f.Place).IsMerged })
	if len(added) == 0 {
		return objection{}
	}
	sample, err := rv.tables.Samples.ReadSample(ctx, r)
	if err != nil {
		return e.objectToUnread(r, err)
	}
	for _, f := range added {
		column := r.Mapper.Column(f.Place).Name
		if (len(sample.Entries) > 0 || !r.Take) && sample.wouldErase(f, slices.Contains(sample.Defaults, column), len(e.removed) > 0) {
			all = all.join(objection{id: "erases " + column + " " + f.Field, reason: fmt.Sprintf(
				"keys of %s lack the field %s, so the column %s of the table %s would lose its values; %s; "+
					"to keep the values until the keys have the field, give it absent: keep", r.Mapper.Keys.Text, f.Field, column, r.Table.Name, e.adviseField())})
		}
	}
	return all
}

// wouldErase judges a new field. One that replaces another may erase nothing. Any other may be optional, so it counts only if no
// entry has it. A new column has nothing to lose, even if the table's default fills it.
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
	hasField, erases := false, false
	for i, entry := range s.Entries {
		lacksField := value.Equal(entry[f.Place], f.Value)
		hasField = hasField || !lacksField
		erases = erases || (lacksField && holdsValue(s.Stored[i]))
	}
	if isReplacement {
		return erases || !hasField
	}
	return erases && !hasField
}

func (rv *Reviewer) judgeDeletes(ctx context.Context, r *route.Route, owned string) objection {
	deleted, stored, err := batch.CountDeletes(ctx, rv.job, rv.tables.Rows, r)
	switch {
	case err != nil:
		return objection{id: "uncounted " + owned, isUnsure: true, reason: fmt.Sprintf(
			"the worker can't count the rows that missing: delete would delete from the table %s, and tries again: %s", r.Table.Name, err)}
	case 2*deleted > stored:
		return objection{id: "deletes " + owned, reason: fmt.Sprintf(
			"missing: delete would delete %d of the %d rows of the table %s that belong to the mapping, because the keys %s lack their entries; flush plan shows them; "+
				"to keep the rows, put their entries into Redis, for example with flush load, or remove missing: delete",
			deleted, stored, r.Table.Name, r.Mapper.Keys.Text)}
	}
	return objection{}
}
