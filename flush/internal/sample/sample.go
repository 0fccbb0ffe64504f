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
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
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
	if !q.Pattern.IsFixed() {
		return readByScan(ctx, redis, q)
	}

	// The pattern has no placeholders, so its only literal is the key's name.
	keys, err := redis.readKeys(ctx, q.Pattern.Literals)
	if err != nil {
		return nil, err
	}
	if _, canScan := conn.(lockkeeper.Scanner); canScan && len(keys) == 0 {
		// The key doesn't exist, but a scan may find a similar one.
		return readByScan(ctx, redis, q)
	}
	return &Sample{Keys: keys}, nil
}

func readByScan(ctx context.Context, redis *reader, q Query) (*Sample, error) {
	found := &keyCollector{pattern: q.Pattern, names: make(map[string]bool)}
	timedOut, err := redis.search(ctx, globWithNearMisses(q.Pattern), MaxSearch, found.add)
	if err != nil {
		return nil, err
	}
	keys, err := redis.readKeys(ctx, slices.Sorted(maps.Keys(found.names)))
	if err != nil {
		return nil, err
	}

	s := &Sample{
		Keys:     keys,
		Stray:    found.stray,
		Similar:  found.similar,
		TimedOut: timedOut,
	}
	if len(keys) > 0 && q.NeedsChangedSets {
		s.ChangedSets, err = redis.findChangedSets(ctx)
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// globWithNearMisses returns a glob for SCAN that finds the keys of a pattern, and also similar ones.
func globWithNearMisses(p *rows.Pattern) string {
	literals := route.SimilarPattern(p).Literals
	return strings.Join(lists.Map(literals, script.EscapeGlob), "*")
}

// A keyCollector sorts the names from a scan into matches and near misses. The examples are for views:{id}.
type keyCollector struct {
	pattern *rows.Pattern
	names   map[string]bool  // the keys that match, such as views:7
	stray   string           // a key with extra colons, such as views:7:daily
	similar route.SimilarKey // a key with extra text around it, such as app:views:7
}

// add collects a name, and reports whether the scan should continue.
func (c *keyCollector) add(name string) (wantsMore bool) {
	needsNearMiss := len(c.names) == 0 || c.stray == ""
	if c.matches(name) {
		c.names[name] = true
	} else if needsNearMiss {
		c.addNearMiss(name)
	}
	return len(c.names) < MaxKeys
}

func (c *keyCollector) matches(name string) bool {
	// Lockkeeper's own keys are skipped, unless the pattern's prefix asks for them.
	prefix := c.pattern.Literals[0]
	if isOwnKey(name) && !isOwnKey(prefix) {
		return false
	}
	_, matches := c.pattern.Match(name)
	return matches
}

// addNearMiss keeps the latest stray key and the first similar one.
func (c *keyCollector) addNearMiss(name string) {
	if c.isStray(name) {
		c.stray = name
	} else if c.similar.Key == "" {
		c.similar, _ = route.FindSimilar(c.pattern, name, lockkeeper.DefaultPrefix)
	}
}

// isStray reports whether a name that doesn't match the pattern still begins and ends like it.
func (c *keyCollector) isStray(name string) bool {
	if c.pattern.IsFixed() || isOwnKey(name) {
		return false
	}
	literals := c.pattern.Literals
	return strings.HasPrefix(name, literals[0]) && strings.HasSuffix(name, literals[len(literals)-1])
}

// isOwnKey reports whether a Redis key belongs to Lockkeeper. The keys of a flush job with a custom prefix
// are recognized by the "flush:{" before the job's name, and a lock's auxiliary keys by suffixes such as
// ":lk-fence".
func isOwnKey(name string) bool {
	return strings.HasPrefix(strings.TrimPrefix(name, "{"), lockkeeper.DefaultPrefix) ||
		strings.Contains(name, ":lk-") ||
		strings.Contains(name, "flush:{")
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

	// An error is ignored, because the user may have permissions only for the keys of the pattern.
	keys, _ := r.readKeys(ctx, lists.Distinct(names))
	return slices.DeleteFunc(keys, func(k Key) bool { return k.Type != rows.Set }), nil
}
