package job

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// The limits of a Survey.
const (
	surveyedKeys     = 500 // for each mapping
	surveyedPrefixes = 100
)

// A Survey is the result of one short keyspace scan on behalf of all mappings. Its maps are keyed by reader.
type Survey struct {
	Keys     map[*route.Route][]string         // some of the matching Redis keys
	Similar  map[*route.Route]route.SimilarKey // a key that nearly matches
	Prefixes []string                          // the key prefixes under which flush jobs have run

	// IsAmbiguous means that the similar keys have different prefixes, as user:1:reports and user:2:reports do.
	IsAmbiguous map[*route.Route]bool

	Err error // why the scan is incomplete: ErrGaveUp, or an error from Redis
}

// Survey scans the keyspace for up to MaxSearch. known lists existing Redis keys, which the scan then needn't reach.
func (j *Job) Survey(ctx context.Context, known []string) *Survey {
	s := &Survey{
		Keys:        make(map[*route.Route][]string),
		Similar:     make(map[*route.Route]route.SimilarKey),
		IsAmbiguous: make(map[*route.Route]bool),
	}
	readers := j.Routes.Readers()
	inspect := func(key string) {
		if reader, _ := j.Routes.Match(key); reader != nil {
			s.addKey(reader, key)
		} else if !j.Routes.IsChangedSet(key) && !j.Routes.IsExcepted(key) {
			s.addSimilar(readers, key)
		}
		if prefix, ok := flushstate.PrefixOfRegistry(key); ok && len(s.Prefixes) < surveyedPrefixes {
			s.Prefixes = append(s.Prefixes, prefix)
		}
	}
	for _, key := range known {
		inspect(key)
	}

	fixed := readers.Filter(func(r *route.Route) bool { return r.Mapper.Keys.IsFixed() })
	fixedErr := j.WalkKeys(ctx, fixed, func(index int, keys []string, _ float64) error {
		s.addKey(fixed[index], keys[0])
		return nil
	})

	patterns := []*rows.Pattern{{Literals: []string{"", flushstate.RegistrySuffix}}}
	for _, r := range readers {
		patterns = append(patterns, route.SimilarPattern(r.Mapper.Keys))
	}
	ctx, stop := LimitSearch(ctx, MaxSearch)
	defer stop()
	scanErr := j.forEachKey(ctx, patterns, inspect)

	s.Err = cmp.Or(fixedErr, context.Cause(ctx), scanErr)
	return s
}

func (s *Survey) addKey(reader *route.Route, key string) {
	if keys := s.Keys[reader]; len(keys) < surveyedKeys && !slices.Contains(keys, key) {
		s.Keys[reader] = append(keys, key)
	}
}

func (s *Survey) addSimilar(readers route.Routes, key string) {
	for _, r := range readers {
		// A similar key contains every literal of the pattern, so one of them serves as a quick filter.
		if !strings.Contains(key, cmp.Or(r.Mapper.Keys.Literals...)) || len(s.Keys[r]) > 0 || s.IsAmbiguous[r] {
			continue
		}
		if similar, ok := route.FindSimilar(r.Mapper.Keys, key, r.OwnPrefix); ok {
			s.Similar[r] = cmp.Or(s.Similar[r], similar)
			s.IsAmbiguous[r] = similar.Prefix != s.Similar[r].Prefix
		}
	}
}

// WithSurvey returns the same job, except that FindSomeKeys answers from s instead of scanning for each mapping.
func (j *Job) WithSurvey(s *Survey) *Job {
	return &Job{Config: j.Config, survey: s}
}
