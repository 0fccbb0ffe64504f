package scan

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// countUnmatchedEvery is how often a scan also counts the keys that match no mapping. The scans in between reuse that
// count.
const countUnmatchedEvery = time.Minute

// An unmatchedCount caches the diagnostics for a mapping's key pattern between scans.
type unmatchedCount struct {
	route.Unmatched
	whyNoKeys string    // a hint for the user if the pattern matched no key
	at        time.Time // when the keys were counted; zero before the first count
	hasKeys   bool      // the last complete scan found keys for the mapping
}

// prepareCount returns the counter of unmatched keys for a walk, or nil if no count is due. For a pattern that had no
// keys, the counter also looks for similar ones.
func (t *Runner) prepareCount(ctx context.Context, walked route.Routes, requested bool) *route.UnmatchedKeys {
	outdated := walked.Filter(func(r *route.Route) bool { return time.Since(t.lastCount(r).at) >= countUnmatchedEvery })
	if !requested && len(outdated) == 0 {
		return nil
	}
	unmatched := route.NewUnmatchedKeys(t.Job.Routes.Scanned(), walked)
	keyless := walked.Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() && !t.lastCount(r).hasKeys })
	for _, r := range t.withoutConsumed(ctx, keyless) {
		unmatched.LookForSimilar(r)
	}
	return unmatched
}

// withoutConsumed filters out the take mappings whose pattern has matched before. They have no keys because everything
// has been consumed, not because the pattern is wrong.
func (t *Runner) withoutConsumed(ctx context.Context, keyless route.Routes) route.Routes {
	if !keyless.Takes() {
		return keyless
	}
	c, err := t.Job.Ledger.ReadControl(ctx)
	if err != nil { // assume that all take mappings have matched before
		return keyless.Filter(func(r *route.Route) bool { return !r.Take })
	}
	return keyless.Filter(func(r *route.Route) bool { return !r.Take || !c.HasMatched(r.Name, r.Patterns) })
}

// addUnmatched adds the number of unmatched keys to a scan's result. It uses the cached count if this walk didn't count
// them (unmatched is nil), or didn't see all keys.
func (t *Runner) addUnmatched(ctx context.Context, s *mappingScan, unmatched *route.UnmatchedKeys, requested bool) {
	count := t.lastCount(s.route)
	if s.sawAllKeys() {
		if unmatched != nil {
			count = unmatchedCount{Unmatched: unmatched.Of(s.route), whyNoKeys: t.explainNoKeys(ctx, s, unmatched, requested), at: time.Now()}
		}
		count.hasKeys = s.result.Keys > 0
		t.counts.Store(s.route, count)
	}
	s.result.Unmatched = count.Keys
	s.result.UnmatchedExample = count.Example
	if s.result.Keys == 0 {
		s.result.WhyNoKeys = count.whyNoKeys
	}
}

// explainNoKeys suggests a similar key if a scan found none. A fixed key needs an extra short walk for that, which
// runs only on the first scan and on request.
func (t *Runner) explainNoKeys(ctx context.Context, s *mappingScan, unmatched *route.UnmatchedKeys, requested bool) string {
	r := s.route
	last := t.lastCount(s.route)
	switch {
	case s.result.Keys > 0:
		return ""
	case !r.Mapper.Keys.IsFixed():
		return unmatched.AdviceFor(r)
	case !requested && !last.at.IsZero():
		return last.whyNoKeys
	case len(t.withoutConsumed(ctx, route.Routes{r})) == 0: // the key is missing because it was consumed
		return ""
	}
	return t.Job.ExplainNoKeys(ctx, r)
}

// lastCount returns a mapping's cached count, or the zero value before its first complete scan.
func (t *Runner) lastCount(r *route.Route) unmatchedCount {
	stored, _ := t.counts.Load(r)
	count, _ := stored.(unmatchedCount)
	return count
}
