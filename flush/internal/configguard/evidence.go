package configguard

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// If an edit gives a take mapping a misspelled field name, the mapping would consume entries and lose their values.
// Only real entries can reveal that, and a queue is often empty when its worker starts. So while a new field is
// unverified, the consumer (package take) asks before it consumes entries, and again before it writes them. That
// costs some CPU for as long as no entry has the field.
//
// For example, after a queue's mapping is edited to read "amount" instead of "total":
//
//	The entries have  May consume (AdmitsKeys)  May write (AdmitsTaken)  Review
//	amount            not yet                   yes                      requested, to record the field as verified
//	total             no                        no                       requested, and may pause the mapping
//	neither           yes                       yes                      none: the field stays unverified

// evidence is the data that the consumer has found for the next review of an edited mapping.
type evidence struct {
	redisKeys    []string       // Redis keys whose entries the review should read
	taken        []sampledEntry // entries that were already consumed, and so can't be read from their keys
	awaitsReview bool           // no review has checked them yet
}

// searchedKeys is the number of Redis keys that a reviewer samples when it searches for entries itself.
const searchedKeys = 500

// HasQuestion reports whether the mapping has new fields that entries have yet to verify. It implements take.Inspector.
func (rv *Reviewer) HasQuestion(r *route.Route) bool { return len(rv.openEdits[r].added) > 0 }

// AdmitsKeys reports whether the given Redis keys may be consumed now. If not, a review has been requested. It
// implements take.Inspector.
func (rv *Reviewer) AdmitsKeys(ctx context.Context, r *route.Route, keys []string) bool {
	if !rv.HasQuestion(r) {
		return true
	}
	if rv.evidence[r].awaitsReview {
		return false
	}
	// isSampled is never reset: after one harmless sample, AdmitsTaken checks later entries without an extra read.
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

// AdmitsTaken reports whether consumed entries may be written. It may request a review either way. It implements
// take.Inspector.
func (rv *Reviewer) AdmitsTaken(r *route.Route, taken []batch.Change) bool {
	if !rv.HasQuestion(r) {
		return true
	}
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

// markEvidenceReviewed lets the consumer request another review. It keeps the evidence, which later reviews need
// again if this one pauses the mapping.
func (rv *Reviewer) markEvidenceReviewed(r *route.Route) {
	collected := rv.evidence[r]
	collected.awaitsReview = false
	rv.evidence[r] = collected
}

// gatherEntries returns the entries that the consumer has found. With searchRedis, it adds a sample of its own.
func (rv *Reviewer) gatherEntries(ctx context.Context, r *route.Route, from entrySource) ([]sampledEntry, error) {
	collected := rv.evidence[r]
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
