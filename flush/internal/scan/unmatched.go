package scan

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A mistake in a key pattern causes no error: with user:{id}:stats, the key user:7:stat just isn't flushed. To make
// that visible, walks count the unmatched keys, which have a mapping's prefix (user:) but match no mapping. If a
// pattern matches nothing, they also suggest a similar key. This makes Redis send more names, so results are cached.

// countUnmatchedEvery is how often a scan also counts the keys that match no mapping. The scans in between reuse that
// count.
const countUnmatchedEvery = time.Minute

// An unmatchedCount caches the diagnostics for a mapping's key pattern between scans.
type unmatchedCount struct {
	route.Unmatched
	whyNoKeys string    // a hint for the user if the pattern matched no key
	at        time.Time // when the keys were counted; zero before the first count
	hasKeys   bool      // the last complete scan found keys for the mapping

	// These come from the last complete scan too. A scan of only the Changed set repeats them.
	unreadable    int
	whyUnreadable string
}

// isCountDue reports whether the cached count of any of the mappings is too old.
func (rn *Runner) isCountDue(routes route.Routes) bool {
	return slices.ContainsFunc(routes, func(r *route.Route) bool {
		return time.Since(rn.lastCount(r).at) >= countUnmatchedEvery
	})
}

// newUnmatchedCounter returns the counter of unmatched keys for a walk. For a pattern that had no keys, the counter
// also looks for similar ones. A fixed key, whose pattern has no placeholders, is left to explainMissingFixedKey.
func (rn *Runner) newUnmatchedCounter(ctx context.Context, walked route.Routes) *route.UnmatchedKeys {
	counter := route.NewUnmatchedKeys(rn.Job.Routes.Scanned(), walked)

	keyless := walked.Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() && !rn.lastCount(r).hasKeys })
	for _, r := range rn.suspectMappings(ctx, keyless) {
		counter.LookForSimilar(r)
	}
	return counter
}

// suspectMappings is given mappings without Redis keys, and returns those whose pattern may be wrong. A take mapping
// that has matched before is not a suspect: it has simply consumed all its keys.
func (rn *Runner) suspectMappings(ctx context.Context, keyless route.Routes) route.Routes {
	if !keyless.Takes() {
		return keyless
	}

	control, err := rn.Job.Ledger.ReadControl(ctx)
	if err != nil {
		// Without the record of earlier matches, assume that all take mappings have matched.
		return keyless.Filter(func(r *route.Route) bool { return !r.Take })
	}
	return keyless.Filter(func(r *route.Route) bool { return !r.Take || !control.HasAnyMatched(r.Patterns) })
}

// updateCount refreshes a mapping's cached count after a scan that saw all of its keys.
func (rn *Runner) updateCount(ctx context.Context, a *assignment, scan *mappingScan, walk walkResult) {
	r := scan.route
	count := rn.lastCount(r)
	count.hasKeys = scan.result.Keys > 0
	count.unreadable = scan.result.Unreadable
	count.whyUnreadable = scan.result.WhyUnreadable

	if walkCounted := walk.unmatched != nil; walkCounted {
		count.Unmatched = walk.unmatched.Of(r)
		switch {
		case count.hasKeys:
			count.whyNoKeys = ""
		case r.Mapper.Keys.IsFixed():
			// This hint costs an extra walk, so the first one is reused until a command requests a scan.
			isFirstCount := count.at.IsZero()
			if isFirstCount || a.requested {
				count.whyNoKeys = rn.explainMissingFixedKey(ctx, r)
			}
		default:
			count.whyNoKeys = walk.unmatched.AdviceFor(r)
		}
		count.at = time.Now()
	}

	rn.counts.Store(r, count)
}

// explainMissingFixedKey runs a short walk to suggest a similar key. A key that was consumed needs no hint.
func (rn *Runner) explainMissingFixedKey(ctx context.Context, r *route.Route) string {
	suspects := rn.suspectMappings(ctx, route.Routes{r})
	if len(suspects) == 0 {
		return ""
	}
	return rn.Job.AdviseSimilarKey(ctx, r)
}

// copyTo fills in the diagnostics of a scan's result.
func (c unmatchedCount) copyTo(result *Result) {
	result.Unmatched = c.Keys
	result.UnmatchedExample = c.Example
	if result.Keys == 0 {
		result.WhyNoKeys = c.whyNoKeys
	}
}

// lastCount returns a mapping's cached count, or the zero value before its first complete scan.
func (rn *Runner) lastCount(r *route.Route) unmatchedCount {
	stored, _ := rn.counts.Load(r)
	count, _ := stored.(unmatchedCount)
	return count
}
