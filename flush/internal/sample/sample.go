package sample

import (
	"context"
	"embed"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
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

//go:embed lua/*.lua
var luaFiles embed.FS

var sampleScript = script.New(script.Text(luaFiles, "sample"))

// A Sample has some keys of a pattern.
type Sample struct {
	Keys        []Key
	ChangedSets []Key            // sets whose names say that they list changes
	Stray       string           // a key that would match if placeholders matched colons, or ""
	Similar     route.SimilarKey // a near miss, if no key matches
	TimedOut    bool             // the search has not seen all of Redis
}

// A redisError is an error of Redis, as opposed to one of the database.
type redisError struct{ error }

func (e redisError) Unwrap() error      { return e.error }
func (redisError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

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

// A reader reads from Redis.
type reader struct {
	conn    lockkeeper.Conn
	dialect script.Dialect
}

// search calls visit for each key that matches a glob, until visit returns false or the time limit is reached.
func (r *reader) search(ctx context.Context, glob string, limit time.Duration, visit func(name string) bool) (timedOut bool, err error) {
	scanner, ok := r.conn.(lockkeeper.Scanner)
	if !ok {
		return false, fmt.Errorf("%w: the Conn (%T) must implement lockkeeper.Scanner", lockkeeper.ErrInvalid, r.conn)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	deadline, _ := limited.Deadline()
	for name, err := range script.Scan(limited, scanner, glob) {
		if err != nil {
			if ctx.Err() == nil && !time.Now().Before(deadline) { // the connection can time out just before the context does
				return true, nil
			}
			return false, redisError{err}
		}
		if !visit(name) {
			return false, nil
		}
	}
	return false, nil
}

// readKeys returns those of the keys that exist.
func (r *reader) readKeys(ctx context.Context, names []string) (keys []Key, err error) {
	for _, name := range names {
		reply, err := sampleScript.Run(ctx, r.conn, &r.dialect, []string{name}, []string{strconv.Itoa(MaxElements), strconv.Itoa(MaxBytes)})
		if err != nil {
			return nil, redisError{err}
		}
		// The reply is {type, size, pairs, consumer groups, 1 if the key expires}. A missing key has the type "none".
		list, _ := reply.([]any)
		if len(list) != 5 {
			return nil, fmt.Errorf("unexpected reply from Redis: %v", reply)
		}
		if kind, _ := list[0].(string); kind != "none" {
			keys = append(keys, Key{
				Name:    name,
				Type:    kind,
				Size:    script.Number(list[1]),
				Pairs:   script.Texts(list[2]),
				Groups:  script.Texts(list[3]),
				Expires: script.Number(list[4]) == 1,
			})
		}
	}
	return keys, nil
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
