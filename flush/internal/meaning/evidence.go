package meaning

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// This file collects the entries against which the new fields of a take mapping are verified.
//
// A queue is often empty when its worker starts. Whether the entries have the new fields then remains an open question, kept
// in Reviewer.openEdits, until the consumer finds entries that answer it. The next review checks those entries, and pauses
// the mapping if they would lose values. The consumer is the part of the worker that runs take mappings (package take).

// evidence is the data that the consumer has found for the next review of an edited mapping.
type evidence struct {
	keys      []string       // Redis keys whose entries the review should read
	taken     []sampledEntry // entries that were already consumed, and so can't be read from their keys
	isPending bool           // no review has checked them yet
}

// searchedKeys is the number of Redis keys that a reviewer samples when it searches for entries itself.
const searchedKeys = 500

// HasQuestion reports whether the mapping has new fields that no entry has verified yet. It implements take.Inspector.
func (rv *Reviewer) HasQuestion(r *route.Route) bool { return len(rv.openEdits[r].added) > 0 }

// AdmitsKeys reports whether the consumer may consume the given Redis keys now. If their entries would verify a new
// field or may lose a value, it requests a review first and returns false. It implements take.Inspector.
func (rv *Reviewer) AdmitsKeys(ctx context.Context, r *route.Route, keys []string) bool {
	if rv.evidence[r].isPending {
		return false
	}
	if rv.isSampled[r] { // one sample is enough: AdmitsTaken checks later entries without an extra read of their keys
		return true
	}
	found, err := rv.tables.Samples.ReadEntries(ctx, r, keys)
	if err != nil {
		rv.requestReview(r, evidence{keys: keys}) // the review reads them again
		return false
	}
	e := rv.openEdits[r]
	entries := listEntries(r, found)
	if e.canVerifyAnyField(r, entries) || e.mayLoseValues(r, entries) {
		rv.requestReview(r, evidence{keys: keys})
		return false
	}
	rv.isSampled[r] = len(entries) > 0
	return true
}

// AdmitsTaken reports whether consumed entries may be written, which is the case unless one of them may lose a value.
// It requests a review if one may, or if the entries verify a new field. It implements take.Inspector.
func (rv *Reviewer) AdmitsTaken(r *route.Route, taken []batch.Change) bool {
	e := rv.openEdits[r]
	entries := listEntries(r, taken)
	atRisk := e.mayLoseValues(r, entries)
	isAnswer := !rv.evidence[r].isPending && e.canVerifyAnyField(r, entries)
	if atRisk || isAnswer {
		rv.requestReview(r, evidence{taken: entries})
	}
	return !atRisk
}

// requestReview keeps evidence for the next review, and makes that review due.
func (rv *Reviewer) requestReview(r *route.Route, collected evidence) {
	collected.isPending = true
	rv.evidence[r] = collected
	rv.forgetReviewedState()
}

// consumeEvidence returns the entries that the consumer has found, plus a sample from Redis if from is searchRedis.
// Afterward, the consumer may request another review.
func (rv *Reviewer) consumeEvidence(ctx context.Context, r *route.Route, from entrySource) ([]sampledEntry, error) {
	collected := rv.evidence[r]
	collected.isPending = false
	rv.evidence[r] = collected
	keys := collected.keys
	if from == searchRedis {
		keys = slices.Concat(keys, rv.job.FindSomeKeys(ctx, r.Reader(), searchedKeys))
	}
	if len(keys) == 0 {
		return collected.taken, nil
	}
	found, err := rv.tables.Samples.ReadEntries(ctx, r, keys)
	if err != nil {
		return nil, err
	}
	return slices.Concat(collected.taken, listEntries(r, found)), nil
}
