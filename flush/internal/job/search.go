package job

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// MaxSearch is the timeout of a keyspace search whose result is only used for advice.
const MaxSearch = 2 * time.Second

// ErrGaveUp is the cause with which LimitSearch cancels a search.
var ErrGaveUp = errors.New("the search has reached its time limit")

// LimitSearch cancels a search after limit. With a deadline, its last request would time out and look like an outage.
func LimitSearch(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(ErrGaveUp) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// AdviseSimilarKey scans for up to MaxSearch, and describes a key that differs from those of a mapping only by a prefix
// or by quotes. It returns "" if it finds none, or if a key matches.
func (j *Job) AdviseSimilarKey(ctx context.Context, r *route.Route) string {
	ctx, stop := context.WithTimeout(ctx, MaxSearch)
	defer stop()

	var advice string
	foundMatch := false
	_ = j.forEachKey(ctx, []*rows.Pattern{route.SimilarPattern(r.Mapper.Keys)}, func(key string) {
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
	if j.survey != nil {
		return slices.Clone(lists.Head(j.survey.Keys[r], limit))
	}

	ctx, stop := context.WithTimeout(ctx, MaxSearch/2)
	defer stop()

	var keys []string
	_ = j.forEachKey(ctx, []*rows.Pattern{pattern}, func(key string) {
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

// forEachKey calls inspect with each Redis key that a search for patterns finds. The search ends after
// an error or when ctx is canceled, although inspect may still receive the keys that were already fetched.
func (j *Job) forEachKey(ctx context.Context, patterns []*rows.Pattern, inspect func(key string)) error {
	// Walk collects no keys if all are skipped, so it needs no other callbacks.
	inspectAndSkip := func(key string) int {
		inspect(key)
		return source.SkipKey
	}
	return j.Redis.Walk(ctx, patterns, inspectAndSkip, nil, nil)
}
