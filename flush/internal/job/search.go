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

// ExplainNoKeys suggests why a mapping matches no Redis keys, by looking for a key that differs only by a
// prefix or by quotes. It returns "" if it finds a key that does match, or finds no similar one before an
// error or timeout.
func (j *Job) ExplainNoKeys(ctx context.Context, r *route.Route) string {
	ctx, stop := context.WithTimeout(ctx, maxSearch)
	defer stop()

	var advice string
	foundMatch := false
	j.forEachKey(ctx, route.SimilarPattern(r.Mapper.Keys), func(key string) {
		owner, _ := j.Routes.Match(key)
		if owner == nil {
			if advice == "" {
				advice = r.AdviseSimilar(key)
			}
			return
		}
		// Match returns only the first of the mappings that share a pattern, so compare the patterns.
		if owner.Mapper.Keys.Text == r.Mapper.Keys.Text {
			foundMatch = true
			stop()
		}
	})

	if foundMatch {
		return ""
	}
	return advice
}

// FindSomeKeys returns up to limit keys of a mapping. After a second or an error, it returns those found so
// far.
func (j *Job) FindSomeKeys(ctx context.Context, r *route.Route, limit int) []string {
	pattern := r.Mapper.Keys
	if pattern.IsFixed() {
		return []string{pattern.Key(nil)}
	}

	ctx, stop := context.WithTimeout(ctx, maxSearch/2)
	defer stop()

	var keys []string
	j.forEachKey(ctx, pattern, func(key string) {
		owner, _ := j.Routes.Match(key)
		if owner == r && len(keys) < limit {
			keys = append(keys, key)
		}
		if len(keys) == limit {
			stop()
		}
	})
	return keys
}

// forEachKey calls inspect with each Redis key that a search for pattern finds. The search ends silently after
// an error or when ctx is canceled, although inspect may still receive the keys that were already fetched.
func (j *Job) forEachKey(ctx context.Context, pattern *rows.Pattern, inspect func(key string)) {
	// Walk collects no keys if all are skipped, so it needs no other callbacks.
	inspectAndSkip := func(key string) int {
		inspect(key)
		return source.SkipKey
	}
	_ = j.Redis.Walk(ctx, []*rows.Pattern{pattern}, inspectAndSkip, nil, nil)
}
