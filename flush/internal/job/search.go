package job

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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
		switch owner, _ := j.Routes.Match(key); {
		case owner != nil && owner.Mapper.Keys.Text == r.Mapper.Keys.Text:
			hasKey = true
			stop()
		case owner == nil && advice == "":
			advice = r.AdviseSimilar(key)
		}
		return -1
	}
	_ = j.Redis.Walk(ctx, []*rows.Pattern{route.SimilarPattern(r.Mapper.Keys)}, inspect, nil, nil)
	if hasKey {
		return ""
	}
	return advice
}

// FindSomeKeys returns up to so many keys of a mapping. It returns what it has after a second, or after an error.
func (j *Job) FindSomeKeys(ctx context.Context, r *route.Route, most int) (keys []string) {
	if r.Mapper.Keys.IsFixed() {
		return []string{r.Mapper.Keys.Key(nil)}
	}
	ctx, stop := context.WithTimeout(ctx, maxSearch/2)
	defer stop()
	inspect := func(key string) int {
		if owner, _ := j.Routes.Match(key); owner == r && len(keys) < most {
			keys = append(keys, key)
		}
		if len(keys) == most {
			stop()
		}
		return -1
	}
	_ = j.Redis.Walk(ctx, []*rows.Pattern{r.Mapper.Keys}, inspect, nil, nil)
	return keys
}
