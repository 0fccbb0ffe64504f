package scan

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// countUnmatchedEvery is how often a scan also counts the keys that match no mapping. The scans in between reuse that
// count.
const countUnmatchedEvery = time.Minute

type unmatchedCount struct {
	route.Unmatched
	whyNoKeys string
	at        time.Time
	hasKeys   bool // as of the last scan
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
	for _, r := range t.withoutIdle(ctx, keyless) {
		unmatched.LookForSimilar(r)
	}
	return unmatched
}

// withoutIdle leaves out the mappings that have taken keys before: they have none only because they are idle.
func (t *Runner) withoutIdle(ctx context.Context, keyless route.Routes) route.Routes {
	if !keyless.Takes() {
		return keyless
	}
	c, err := t.Job.Ledger.ReadControl(ctx)
	if err != nil { // assume that all take mappings are idle
		return keyless.Filter(func(r *route.Route) bool { return !r.Take })
	}
	return keyless.Filter(func(r *route.Route) bool { return !r.Take || !c.HasMatched(r.Name, r.Patterns) })
}

// addUnmatched adds the count of a walk to the result of a scan, or else the last count.
func (t *Runner) addUnmatched(ctx context.Context, s *tableScan, unmatched *route.UnmatchedKeys, requested bool) {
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
func (t *Runner) explainNoKeys(ctx context.Context, s *tableScan, unmatched *route.UnmatchedKeys, requested bool) string {
	r := s.route
	last := t.lastCount(s.route)
	switch {
	case s.result.Keys > 0:
		return ""
	case !r.Mapper.Keys.IsFixed():
		return unmatched.AdviceFor(r)
	case !requested && !last.at.IsZero():
		return last.whyNoKeys
	case len(t.withoutIdle(ctx, route.Routes{r})) == 0:
		return ""
	}
	return t.Job.ExplainNoKeys(ctx, r)
}

func (t *Runner) lastCount(r *route.Route) unmatchedCount {
	stored, _ := t.counts.Load(r)
	count, _ := stored.(unmatchedCount)
	return count
}
