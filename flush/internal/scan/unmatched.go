package scan

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// countUnmatchedEvery is how often a scan also looks for keys that fit no mapping. The scans in between repeat its count.
const countUnmatchedEvery = time.Minute

type unmatchedCount struct {
	route.Unmatched
	whyNoKeys string
	at        time.Time
	hasKeys   bool // as of the last scan
}

// prepareCount returns what counts the keys that fit no mapping during a walk, or nil if no count is due. It also looks
// for keys that are similar to those of a pattern that has had none.
func (t *Term) prepareCount(ctx context.Context, walked route.Routes, requested bool) *route.UnmatchedKeys {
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
func (t *Term) withoutIdle(ctx context.Context, keyless route.Routes) route.Routes {
	if !keyless.Takes() {
		return keyless
	}
	c, err := t.Job.Ledger.ReadControl(ctx)
	return keyless.Filter(func(r *route.Route) bool { return !r.Take || (err == nil && !c.HasFit(r.Name, r.Patterns)) })
}

// addUnmatched adds the count of a walk to the result of a scan, or else the last count.
func (t *Term) addUnmatched(ctx context.Context, s *tableScan, unmatched *route.UnmatchedKeys, requested bool) {
	count := t.lastCount(s.route)
	if s.err == nil && !s.incomplete {
		if unmatched != nil {
			count = unmatchedCount{Unmatched: unmatched.Of(s.route), whyNoKeys: t.explainNoKeys(ctx, s, unmatched, requested), at: time.Now()}
		}
		count.hasKeys = s.result.Keys > 0
		t.counts.Store(s.route, count)
	}
	s.result.Unmatched, s.result.UnmatchedExample = count.Keys, count.Example
	if s.result.Keys == 0 {
		s.result.WhyNoKeys = count.whyNoKeys
	}
}

// explainNoKeys names a similar key if a scan has found none. A fixed key needs no walk otherwise, so it gets a short one
// only at first, and on request.
func (t *Term) explainNoKeys(ctx context.Context, s *tableScan, unmatched *route.UnmatchedKeys, requested bool) string {
	r, last := s.route, t.lastCount(s.route)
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

func (t *Term) lastCount(r *route.Route) unmatchedCount {
	stored, _ := t.counts.Load(r)
	count, _ := stored.(unmatchedCount)
	return count
}
