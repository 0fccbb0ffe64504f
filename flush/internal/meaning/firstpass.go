package meaning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Only the data shows what some edits would do. A table may have rows that Redis has never had, and a column may have
// values that no key has under its new field. Such a mapping gets its meaning only if its first pass would leave most of them.

// Tables are what a reviewer can ask the database. Both fields may be nil.
type Tables struct {
	Rows batch.RowFinder

	// CompareSample calls visit with some entries of a mapping that have a row, and with that row.
	CompareSample func(ctx context.Context, r *route.Route, visit func(cells, stored []any)) error
}

// An objection is a reason to pause a mapping. An operator accepts its id, which leaves out numbers that may change.
type objection struct {
	id, reason string
	isUnsure   bool      // the rows could not be read
	validUntil time.Time // so that counting takes only a part of the time
}

// checkFirstPasses updates the objections to the mappings that read new fields, and to those that have not deleted entries
// since they were added.
func (rv *Reviewer) checkFirstPasses(ctx context.Context, rec record) {
	for _, r := range rv.job.Routes {
		began := time.Now()
		if began.Before(rv.objections[r].validUntil) {
			continue
		}
		now := Of(r)
		o := rv.judgeNewFields(ctx, r, rec.findReads(&now, rv.job.Routes))
		if i := rec.find(&now); r.DeletesEntries && rv.tables.Rows != nil && (i < 0 || rec[i].OwnsEntries != now.OwnsEntries) {
			o = o.join(rv.judgeDeletes(ctx, r, now.OwnsEntries))
		}
		if o.reason != "" && !o.isUnsure {
			o.validUntil = time.Now().Add(10 * time.Since(began).Truncate(time.Second))
		}
		rv.objections[r] = o
	}
}

func (o objection) join(other objection) objection {
	if o.reason == "" || other.reason == "" {
		return cmp.Or(o, other)
	}
	return objection{id: o.id + other.id, reason: o.reason + "; also, " + other.reason, isUnsure: o.isUnsure && other.isUnsure}
}

// An erasure counts what a column would lose, because the keys lack its field.
type erasure struct {
	rows.Fallback
	stored, erased int // values
	last           any // that would be erased
	areDistinct    bool
	hasField       bool // some key has it
}

func (e *erasure) count(cell, before, after any) {
	lacksField := value.Equal(cell, e.Value)
	e.hasField = e.hasField || !lacksField
	if before == nil || value.Equal(before, e.Value) {
		return
	}
	e.stored++
	if lacksField && !value.Equal(before, after) {
		e.erased++
		e.areDistinct = e.areDistinct || (e.last != nil && !value.Equal(e.last, before))
		e.last = before
	}
}

// judgeNewFields objects if an edit would erase most values of a column. Unless a new field replaces a former one, it
// may be optional, or its column may be new, with the table's default in all rows.
func (rv *Reviewer) judgeNewFields(ctx context.Context, r *route.Route, former []string) (all objection) {
	var erasures []*erasure
	for _, f := range r.Mapper.Fallbacks() {
		if !slices.Contains(former, f.Field) {
			erasures = append(erasures, &erasure{Fallback: f})
		}
	}
	if former == nil || erasures == nil || rv.tables.CompareSample == nil || r.IsCustom() || len(r.Table.Key) == 0 || r.Table.Write == dialect.Insert {
		return objection{}
	}
	err := rv.tables.CompareSample(ctx, r, func(cells, stored []any) {
		after, err := r.Table.Predict(stored, cells)
		for i := 0; i < len(erasures) && err == nil; i++ {
			e := erasures[i]
			e.count(cells[e.Place], stored[e.Place], after[e.Place])
		}
	})
	unread := without(former, r.Mapper.ReadFields())
	if err != nil && len(unread) > 0 {
		return objection{id: "unread " + erasures[0].Field, isUnsure: true, reason: fmt.Sprintf(
			"the worker can't tell yet whether the new field %s would erase values in the table %s, and tries again: %s", erasures[0].Field, r.Table.Name, err)}
	}
	for _, e := range erasures {
		if 2*e.erased > e.stored && (len(unread) > 0 || (e.areDistinct && !e.hasField)) {
			all = all.join(e.object(r, unread))
		}
	}
	return all
}

// object returns the objection. unread are the fields that the edit has removed.
func (e *erasure) object(r *route.Route, unread []string) objection {
	column, remedy := r.Mapper.Column(e.Place).Name, "if the field has another name, give the column that name as its field:"
	if len(unread) == 1 {
		remedy = "if the column was renamed, give it field: " + unread[0]
	}
	return objection{id: "erases " + column + " " + e.Field, reason: fmt.Sprintf(
		"the keys %s lack the field %s, so the column %s of the table %s would lose its values, %d of %d in a sample; %s; "+
			"to keep the values until the keys have the field, give it absent: keep",
		r.Mapper.Keys.Text, e.Field, column, r.Table.Name, e.erased, e.stored, remedy)}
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
