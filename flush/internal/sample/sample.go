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
	MaxElements = 200      // of one key
	MaxBytes    = 64 << 10 // of one key; a longer text is cut to this length
	MaxSearch   = 10 * time.Second

	maxChangedSets = 6
)

//go:embed lua/*.lua
var luaFiles embed.FS

var sampleScript = script.New(script.Text(luaFiles, "sample"))

// A Sample has some keys of a pattern.
type Sample struct {
	Keys        []Key
	ChangedSets []Key            // sets whose names say that they list changes
	Stray       string           // a key that fits only if the parts take colons, or ""
	Similar     route.SimilarKey // if no key fits
	TimedOut    bool             // the search has not seen all of Redis
}

// A redisError is an error of Redis, as opposed to one of the database.
type redisError struct{ error }

func (e redisError) Unwrap() error      { return e.error }
func (redisError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

// A Query says what to sample.
type Query struct {
	Pattern          *rows.Pattern
	NeedsChangedSets bool // also look for sets in which the application lists the ids that it has changed
}

// Read reads some keys that fit a pattern.
func Read(ctx context.Context, conn lockkeeper.Conn, q Query) (*Sample, error) {
	redis, s := &reader{conn: conn}, &Sample{}
	var err error
	if q.Pattern.IsFixed() {
		s.Keys, err = redis.readKeys(ctx, q.Pattern.Literals)
		if _, canSearch := conn.(lockkeeper.Scanner); len(s.Keys) > 0 || err != nil || !canSearch {
			return s, err
		}
	}
	names, err := s.findKeys(ctx, redis, q.Pattern)
	if err == nil {
		s.Keys, err = redis.readKeys(ctx, names)
	}
	if err == nil && len(s.Keys) > 0 && q.NeedsChangedSets {
		s.ChangedSets, err = redis.findChangedSets(ctx)
	}
	return s, err
}

// findKeys returns the names of keys that fit. The same search finds those that nearly fit.
func (s *Sample) findKeys(ctx context.Context, redis *reader, p *rows.Pattern) ([]string, error) {
	glob := lists.Map(route.SimilarPattern(p).Literals, script.EscapeGlob)
	names := make(map[string]bool)
	var err error
	s.TimedOut, err = redis.search(ctx, strings.Join(glob, "*"), MaxSearch, func(name string) bool {
		_, fits := p.Match(name)
		switch {
		case fits && (!isOwnKey(name) || isOwnKey(p.Literals[0])):
			names[name] = true
		case len(names) > 0 && s.Stray != "": // keys that nearly fit can add nothing
		case !p.IsFixed() && strings.HasPrefix(name, p.Literals[0]) && strings.HasSuffix(name, p.Literals[len(p.Literals)-1]) && !isOwnKey(name):
			s.Stray = name
		case s.Similar.Key == "":
			s.Similar, _ = route.FindSimilar(p, name, lockkeeper.DefaultPrefix)
		}
		return len(names) < MaxKeys
	})
	return slices.Sorted(maps.Keys(names)), err
}

// isOwnKey reports whether a key is Lockkeeper's. A flush with another prefix has its name in braces.
func isOwnKey(name string) bool {
	return strings.HasPrefix(strings.TrimPrefix(name, "{"), lockkeeper.DefaultPrefix) || strings.Contains(name, ":lk-") || strings.Contains(name, "flush:{")
}

// A reader reads from Redis.
type reader struct {
	conn    lockkeeper.Conn
	dialect script.Dialect
}

// search calls visit with the keys that fit a glob, until it returns false or the time is over.
func (r *reader) search(ctx context.Context, glob string, limit time.Duration, visit func(name string) bool) (timedOut bool, err error) {
	scanner, ok := r.conn.(lockkeeper.Scanner)
	if !ok {
		return false, fmt.Errorf("%w: the Conn (%T) has to be a lockkeeper.Scanner", lockkeeper.ErrInvalid, r.conn)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	deadline, _ := limited.Deadline()
	for name, err := range script.Scan(limited, scanner, glob) {
		switch {
		case err != nil && ctx.Err() == nil && !time.Now().Before(deadline): // the connection can notice it just before the context
			return true, nil
		case err != nil:
			return false, redisError{err}
		case !visit(name):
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
		list, _ := reply.([]any)
		if len(list) != 5 {
			return nil, fmt.Errorf("unexpected reply from Redis: %v", reply)
		}
		if kind, _ := list[0].(string); kind != "none" {
			keys = append(keys, Key{name, kind, script.Number(list[1]), script.Texts(list[2]), script.Texts(list[3]), script.Number(list[4]) == 1})
		}
	}
	return keys, nil
}

// nameOfChanges fits the names of the sets in which applications list their changes.
var nameOfChanges = regexp.MustCompile(`^\D*(?i:dirty|changed|modified|updated|pending|unsaved|sync)\D*$`)

// findChangedSets looks for such sets for a moment, so it can miss them in a large Redis.
func (r *reader) findChangedSets(ctx context.Context) ([]Key, error) {
	var names []string
	_, err := r.search(ctx, "*[^0-9]", MaxSearch/10, func(name string) bool {
		if nameOfChanges.MatchString(name) && !isOwnKey(name) && utf8.ValidString(name) {
			names = append(names, name)
		}
		return len(names) < maxChangedSets
	})
	if err != nil {
		return nil, err
	}
	keys, _ := r.readKeys(ctx, lists.Distinct(names)) // the user may have rights only for the keys of the pattern
	return slices.DeleteFunc(keys, func(k Key) bool { return k.Type != rows.Set }), nil
}
