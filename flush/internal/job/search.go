package job

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// maxSearch is the timeout of a keyspace search whose result is only used for advice.
const maxSearch = 2 * time.Second

// ExplainNoKeys suggests why a mapping matches no Redis keys, by looking for a key that differs only by a prefix or
// by quotes. It returns "" if it finds a key that does match, or finds no similar one before an error or timeout.
func (j *Job) ExplainNoKeys(ctx context.Context, r *route.Route) string {
	ctx, stop := context.WithTimeout(ctx, maxSearch)
	defer stop()
	var advice string
	hasKey := false
	// inspect sees every key and then tells Walk to skip it, so Walk needs no other callbacks.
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
