package sample

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The limits of a sample.
const (
	MaxKeys     = 100
	MaxElements = 200      // how many elements are read from each Redis key
	MaxBytes    = 64 << 10 // how many bytes are read from each Redis key; longer strings are truncated
	MaxSearch   = 10 * time.Second

	maxChangedSets = 6 // how many candidates findChangedSets reads
)

// A Sample has some keys of a pattern.
type Sample struct {
	Keys        []Key
	ChangedSets []Key            // sets whose names say that they list changes
	Stray       string           // a key that would match if placeholders matched colons, or ""
	Similar     route.SimilarKey // a near miss, if no key matches
	TimedOut    bool             // the search has not seen all of Redis
}

// A Query says what to sample.
type Query struct {
	Pattern          *rows.Pattern
	NeedsChangedSets bool // also look for sets in which the application lists the IDs that it has changed
}

// Read samples the Redis keys that match a pattern.
func Read(ctx context.Context, conn lockkeeper.Conn, q Query) (*Sample, error) {
	redis := &reader{conn: conn}
	if q.Pattern.IsFixed() { // there are no placeholders, so the only literal is the key's name
		keys, err := redis.readKeys(ctx, q.Pattern.Literals)
		if err != nil {
			return nil, err
		}
		if _, canScan := conn.(lockkeeper.Scanner); len(keys) > 0 || !canScan {
			return &Sample{Keys: keys}, nil
		}
		// The key doesn't exist, so scan for a similar one.
	}
	s := &Sample{}
	names, err := s.scanKeys(ctx, redis, q.Pattern)
	if err != nil {
		return nil, err
	}
	s.Keys, err = redis.readKeys(ctx, names)
	if err != nil {
		return nil, err
	}
	if len(s.Keys) > 0 && q.NeedsChangedSets {
		s.ChangedSets, err = redis.findChangedSets(ctx)
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// scanKeys returns the names of matching keys, and records near misses from the same scan.
func (s *Sample) scanKeys(ctx context.Context, redis *reader, p *rows.Pattern) ([]string, error) {
	glob := lists.Map(route.SimilarPattern(p).Literals, script.EscapeGlob)
	names := make(map[string]bool)
	timedOut, err := redis.search(ctx, strings.Join(glob, "*"), MaxSearch, func(name string) bool {
		_, matches := p.Match(name)
		isHidden := isOwnKey(name) && !isOwnKey(p.Literals[0]) // skip Lockkeeper's keys unless the pattern asks for them
		if matches && !isHidden {
			names[name] = true
		} else if len(names) == 0 || s.Stray == "" {
			s.recordNearMiss(p, name)
		}
		return len(names) < MaxKeys
	})
	if err != nil {
		return nil, err
	}
	s.TimedOut = timedOut
	return slices.Sorted(maps.Keys(names)), nil
}

// recordNearMiss records a key that almost matches p. For the pattern views:{id}, views:7:daily is a Stray, and
// app:views:7 is Similar.
func (s *Sample) recordNearMiss(p *rows.Pattern, name string) {
	endsMatch := strings.HasPrefix(name, p.Literals[0]) && strings.HasSuffix(name, p.Literals[len(p.Literals)-1])
	if endsMatch && !p.IsFixed() && !isOwnKey(name) {
		s.Stray = name
	} else if s.Similar.Key == "" {
		s.Similar, _ = route.FindSimilar(p, name, lockkeeper.DefaultPrefix)
	}
}

// isOwnKey reports whether a Redis key belongs to Lockkeeper. The keys of a flush job with a custom prefix are recognized
// by the "flush:{" before the job's name, and a lock's auxiliary keys by suffixes such as ":lk-fence".
func isOwnKey(name string) bool {
	return strings.HasPrefix(strings.TrimPrefix(name, "{"), lockkeeper.DefaultPrefix) || strings.Contains(name, ":lk-") || strings.Contains(name, "flush:{")
}

// changedSetName matches typical names of a set in which an application lists its changes.
var changedSetName = regexp.MustCompile(`^\D*(?i:dirty|changed|modified|updated|pending|unsaved|sync)\D*$`)

// findChangedSets scans briefly for changed sets, so it can miss them in a large Redis.
func (r *reader) findChangedSets(ctx context.Context) ([]Key, error) {
	var names []string
	// changedSetName accepts no digits, so the glob lets Redis filter out the names that end in one.
	_, err := r.search(ctx, "*[^0-9]", MaxSearch/10, func(name string) bool {
		if changedSetName.MatchString(name) && !isOwnKey(name) && utf8.ValidString(name) {
			names = append(names, name)
		}
		return len(names) < maxChangedSets
	})
	if err != nil {
		return nil, err
	}
	keys, _ := r.readKeys(ctx, lists.Distinct(names)) // the user may have permissions only for the keys of the pattern
	return slices.DeleteFunc(keys, func(k Key) bool { return k.Type != rows.Set }), nil
}
