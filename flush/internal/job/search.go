package job

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// maxSearch limits a search that only serves a hint.
const maxSearch = 2 * time.Second

// ExplainNoKeys returns advice if a mapping has no key, but Redis has one that differs only by a prefix or by quotes.
// Otherwise it returns "", also if the search fails.
func (j *Job) ExplainNoKeys(ctx context.Context, r *route.Route) string {
	ctx, stop := context.WithTimeout(ctx, maxSearch)
	defer stop()
	var advice string
	hasKey := false
	inspect := func(key string) int {
		owner, _ := j.Routes.Match(key)
		switch {
		case owner != nil && owner.Mapper.Keys.Text == r.Mapper.Keys.Text:
			hasKey = true
			stop()
		case owner == nil && advice == "":
			advice = r.AdviseSimilar(key)
		}
		return source.SkipKey
	}
	_ = j.Redis.Walk(ctx, []*rows.Pattern{route.SimilarPattern(r.Mapper.Keys)}, inspect, nil, nil)
	if hasKey {
		return ""
	}
	return advice
}

// FindSomeKeys returns up to limit keys of a mapping. After a second or an error, it returns those found so far.
func (j *Job) FindSomeKeys(ctx context.Context, r *route.Route, limit int) (keys []string) {
	if r.Mapper.Keys.IsFixed() {
		return []string{r.Mapper.Keys.Key(nil)}
	}
	ctx, stop := context.WithTimeout(ctx, maxSearch/2)
	defer stop()
	inspect := func(key string) int {
		if owner, _ := j.Routes.Match(key); owner == r && len(keys) < limit {
			keys = append(keys, key)
		}
		if len(keys) == limit {
			stop()
		}
		return source.SkipKey
	}
	_ = j.Redis.Walk(ctx, []*rows.Pattern{r.Mapper.Keys}, inspect, nil, nil)
	return keys
}
