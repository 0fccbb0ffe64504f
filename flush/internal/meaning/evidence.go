package meaning

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// When a config change makes a take mapping read a new field, a misspelled name would lose the consumed values.
// This file collects the entries against which such fields are checked. Entries "verify" a field if they show
// whether its name is right. They "may lose a value" if they seem to hold it under another name.
//
// A queue is often empty when its worker starts. Whether the entries have the new fields then remains an open
// question, kept in Reviewer.openEdits, until the consumer finds entries that answer it. The next review
// checks those entries, and pauses the mapping if they would lose values. The consumer is the part of the
// worker that runs take mappings (package take).

// evidence is the data that the consumer has found for the next review of an edited mapping.
type evidence struct {
	redisKeys    []string       // Redis keys whose entries the review should read
	taken        []sampledEntry // entries that were already consumed, and so can't be read from their keys
	awaitsReview bool           // no review has checked them yet
}

// searchedKeys is the number of Redis keys that a reviewer samples when it searches for entries itself.
const searchedKeys = 500

// HasQuestion reports whether the mapping has new fields that no entry has verified yet. It implements
// take.Inspector.
func (rv *Reviewer) HasQuestion(r *route.Route) bool { return len(rv.openEdits[r].added) > 0 }

// AdmitsKeys reports whether the consumer may consume the given Redis keys now. If their entries would verify
// a new field or may lose a value, it requests a review first and returns false. It implements
// take.Inspector.
func (rv *Reviewer) AdmitsKeys(ctx context.Context, r *route.Route, keys []string) bool {
	if rv.evidence[r].awaitsReview {
		return false
	}
	// One sample is enough, because AdmitsTaken checks later entries without an extra read.
	if rv.isSampled[r] {
		return true
	}

	changes, err := rv.tables.Samples.ReadEntries(ctx, r, keys)
	if err != nil {
		// The review reads the Redis keys again, and handles the error if it persists.
		rv.requestReview(r, evidence{redisKeys: keys})
		return false
	}

	openEdit := rv.openEdits[r]
	entries := listEntries(r, changes)
	if openEdit.canVerifyAnyField(r, entries) || openEdit.mayLoseValues(r, entries) {
		rv.requestReview(r, evidence{redisKeys: keys})
		return false
	}
	rv.isSampled[r] = len(entries) > 0
	return true
}

// AdmitsTaken reports whether consumed entries may be written, which is the case unless one of them may lose
// a value. It requests a review if one may, or if the entries verify a new field. It implements
// take.Inspector.
func (rv *Reviewer) AdmitsTaken(r *route.Route, taken []batch.Change) bool {
	openEdit := rv.openEdits[r]
	entries := listEntries(r, taken)
	if openEdit.mayLoseValues(r, entries) {
		rv.requestReview(r, evidence{taken: entries})
		return false
	}

	// These entries are safe, so they must not replace evidence that still awaits its review.
	if !rv.evidence[r].awaitsReview && openEdit.canVerifyAnyField(r, entries) {
		rv.requestReview(r, evidence{taken: entries})
	}
	return true
}

// requestReview keeps evidence for the next review, and makes that review due.
func (rv *Reviewer) requestReview(r *route.Route, collected evidence) {
	collected.awaitsReview = true
	rv.evidence[r] = collected
	rv.forgetReviewedState() // otherwise, the review is skipped while the meanings and pauses are unchanged
}

// consumeEvidence returns the entries that the consumer has found, plus a sample from Redis if from is
// searchRedis. Afterward, the consumer may request another review. The evidence itself is kept, so that later
// reviews see it too if this one pauses the mapping.
func (rv *Reviewer) consumeEvidence(
	ctx context.Context, r *route.Route, from entrySource,
) ([]sampledEntry, error) {
	collected := rv.evidence[r]
	collected.awaitsReview = false
	rv.evidence[r] = collected

	keys := collected.redisKeys
	if from == searchRedis {
		moreKeys := rv.job.FindSomeKeys(ctx, r.Reader(), searchedKeys)
		keys = slices.Concat(keys, moreKeys)
	}
	if len(keys) == 0 {
		return collected.taken, nil
	}

	changes, err := rv.tables.Samples.ReadEntries(ctx, r, keys)
	if err != nil {
		return nil, err
	}
	return slices.Concat(collected.taken, listEntries(r, changes)), nil
}
