package configguard

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// This file inspects the data before the first pass of a new or edited mapping, and objects if that pass
// would destroy some of it. There are three checks:
//
//   - checkStoredRows (storedrows.go): the mapping reads a field that the Redis keys lack, which would erase a column.
//   - checkNewRows (newrows.go): the entries have a value under another name, so new rows would not receive it.
//   - checkDeletes: "missing: delete" would delete most rows, because Redis never had their entries.
//
// The first two examine only the fields that a config edit has added (edit.go).

// Tables gives a reviewer access to the data. If a field is nil, the checks that need it are skipped.
type Tables struct {
	Rows    batch.RowFinder
	Samples Sampler
}

// A Sampler reads some entries and rows of a mapping. reconcile.Reconciler implements it.
type Sampler interface {
	ReadSample(ctx context.Context, r *route.Route) (Sample, error)
	ReadEntries(ctx context.Context, r *route.Route, keys []string) ([]batch.Change, error)
	IsNewColumn(ctx context.Context, r *route.Route, f rows.Fallback) bool
}

// An objection is a reason to pause a mapping. The zero value means that there is no objection.
type objection struct {
	id           string    // identifies what an operator accepts; unlike reason, it has no counts that may change
	reason       string    // the message for the operator
	inconclusive bool      // the rows could not be read
	validUntil   time.Time // a slow check isn't repeated before this time
}

func (o objection) exists() bool { return o.reason != "" }

// reasonSeparator joins several reasons for one pause.
const reasonSeparator = "; also, "

// join combines two objections, either of which may be the zero value.
func (o objection) join(other objection) objection {
	if !o.exists() {
		return other
	}
	if !other.exists() {
		return o
	}
	return objection{
		id:           o.id + other.id,
		reason:       o.reason + reasonSeparator + other.reason,
		inconclusive: o.inconclusive && other.inconclusive,
	}
}

// An entrySource says where a check gets the entries that it examines.
type entrySource int

const (
	consumerOnly entrySource = iota // the entries that the consumer of a take mapping has come across
	searchRedis                     // those, and others from a search of Redis
)

// recheckFactor keeps slow checks to a small share of the worker's time. The objection from a check that took 3 s is
// reused for 30 s. Only whole seconds count, so a check that takes less than 1 s runs at every review.
const recheckFactor = 10

// updateObjections checks the first pass of each mapping, and stores the results in rv.objections.
func (rv *Reviewer) updateObjections(ctx context.Context, c ledger.Control, rec *indexedRecord, from entrySource) {
	for _, r := range rv.job.Routes {
		began := time.Now()
		if began.Before(rv.objections[r].validUntil) {
			continue
		}

		o := rv.reviewFirstPass(ctx, c, rec, r, from)
		if o.exists() && !o.inconclusive {
			elapsed := time.Since(began).Truncate(time.Second)
			o.validUntil = time.Now().Add(recheckFactor * elapsed)
		}
		rv.objections[r] = o
	}
}

// reviewFirstPass reviews a mapping's new fields, and its deletions if it hasn't deleted from these rows before.
func (rv *Reviewer) reviewFirstPass(
	ctx context.Context, c ledger.Control, rec *indexedRecord, r *route.Route, from entrySource,
) objection {
	// A running take mapping supplies entries as it consumes them. One that a review has paused consumes
	// nothing, so its entries must be searched for, like those of a mapping without take.
	hasConsumer := r.Take && !isReviewPause(c.MappingPause(r.Name))
	if !hasConsumer {
		from = searchRedis
	}

	current := Of(r)
	e := rv.findEdit(c, rec, r, &current)
	result := rv.reviewEdit(ctx, r, e, from)

	startsDeleting := r.DeletesEntries && !rec.hasDeleteScopeOf(&current)
	if startsDeleting && rv.tables.Rows != nil {
		result = result.join(rv.checkDeletes(ctx, r, current.DeleteScope))
	}
	return result
}

// hasDeleteScopeOf reports whether a mapping is recorded as deleting from the same rows as it does now.
func (rec *indexedRecord) hasDeleteScopeOf(current *Meaning) bool {
	recorded, found := rec.lookup(current)
	return found && recorded.DeleteScope == current.DeleteScope
}

// reviewEdit objects if an edit would erase a column's values or omit them from new rows. It also replaces
// the mapping's entry in rv.openEdits with the fields that can't be verified yet.
func (rv *Reviewer) reviewEdit(ctx context.Context, r *route.Route, e edit, from entrySource) objection {
	delete(rv.openEdits, r)
	if len(e.added) == 0 || rv.tables.Samples == nil {
		return objection{}
	}

	if !r.Take && updatesStoredRows(r) {
		return rv.checkStoredRows(ctx, r, e)
	}

	rv.markEvidenceReviewed(r)
	entries, err := rv.gatherEntries(ctx, r, from)
	if err != nil {
		return e.objectionForReadError(r, err)
	}
	if r.Take {
		return rv.reviewTakeEdit(ctx, r, e, entries)
	}
	return rv.checkNewRows(ctx, r, e, entries)
}

// reviewTakeEdit is reviewEdit for a take mapping, whose Redis keys may have no entries at the moment.
func (rv *Reviewer) reviewTakeEdit(ctx context.Context, r *route.Route, e edit, entries []sampledEntry) objection {
	// Fields that these entries can't verify are checked against later ones (evidence.go).
	unverified := e
	unverified.added = e.findUnverified(r, entries)
	rv.openEdits[r] = unverified

	if o := rv.checkNewRows(ctx, r, e, entries); o.exists() {
		return o
	}

	mayEraseStored := updatesStoredRows(r) && e.hadErasingFields && len(entries) > 0
	if mayEraseStored {
		return rv.checkStoredRows(ctx, r, e)
	}
	return objection{}
}

// updatesStoredRows reports whether a mapping is known to overwrite existing rows. That requires a primary
// key, and statements that Lockkeeper generates.
func updatesStoredRows(r *route.Route) bool {
	return !r.IsCustom() && len(r.Table.Key) > 0 && r.Table.Write != dialect.Insert
}

// objectionForReadError returns the objection for an edit whose data could not be read. An edit that only
// adds fields gets none, because no new field can be the misnamed replacement of a former one.
func (e edit) objectionForReadError(r *route.Route, err error) objection {
	if !e.removesFields() {
		return objection{}
	}
	field := e.added[0].Field
	return objection{
		id:           fmt.Sprintf(idUnread, field),
		inconclusive: true,
		reason: fmt.Sprintf("could not check whether the new field %s would erase values in table %s "+
			"(will retry): %s", field, r.Table.Name, err),
	}
}

// checkDeletes objects if the first pass would delete more than half of the mapping's rows. scope is the
// mapping's Meaning.DeleteScope, which ties an operator's acceptance to the current table and primary key.
func (rv *Reviewer) checkDeletes(ctx context.Context, r *route.Route, scope string) objection {
	deleted, stored, err := batch.CountDeletes(ctx, rv.job, rv.tables.Rows, r)
	if err != nil {
		return objection{
			id:           fmt.Sprintf(idUncounted, scope),
			inconclusive: true,
			reason: fmt.Sprintf("could not count the rows of table %s that missing: delete would remove "+
				"(will retry): %s", r.Table.Name, err),
		}
	}
	if 2*deleted <= stored {
		return objection{}
	}

	reason := fmt.Sprintf(
		"missing: delete would delete %d of the %d rows of the table %s that belong to the mapping, "+
			"because their entries are not in %s (flush plan shows them); "+
			"to keep the rows, copy them to Redis with flush load (Engine.Load in Go), or remove missing: delete",
		deleted, stored, r.Table.Name, r.Mapper.Keys.Text)
	return objection{id: fmt.Sprintf(idDeletes, scope), reason: reason}
}
