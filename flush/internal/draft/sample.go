package draft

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
	maxKeys     = 100
	maxElements = 200      // of one key
	maxBytes    = 64 << 10 // of one key; a longer text is cut to this length
	maxSearch   = 10 * time.Second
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

// A Key is a key with some of its content.
type Key struct {
	Name, Type string
	Size       int64    // how many elements it has
	Pairs      []string // name, value, ...; see lua/sample.lua
	Groups     []string // the consumer groups of a stream
	Expires    bool
}

// A redisError is an error of Redis, as opposed to one of the database.
type redisError struct{ error }

func (e redisError) Unwrap() error      { return e.error }
func (redisError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

// ReadSample reads some keys that fit the request.
func ReadSample(ctx context.Context, conn lockkeeper.Conn, r *Request) (*Sample, error) {
	redis, s := &reader{conn: conn}, &Sample{}
	var err error
	if r.keyPattern.IsFixed() {
		s.Keys, err = redis.readKeys(ctx, r.keyPattern.Literals)
		if _, canSearch := conn.(lockkeeper.Scanner); len(s.Keys) > 0 || err != nil || !canSearch {
			return s, err
		}
	}
	names, err := s.findKeys(ctx, redis, r.keyPattern.Pattern)
	if err == nil {
		s.Keys, err = redis.readKeys(ctx, names)
	}
	if err == nil && len(s.Keys) > 0 && len(r.keyPattern.Parts) == 1 && !r.As.takes() {
		s.ChangedSets, err = redis.findChangedSets(ctx)
	}
	return s, err
}

// findKeys returns the names of keys that fit. The same search finds those that nearly fit.
func (s *Sample) findKeys(ctx context.Context, redis *reader, p *rows.Pattern) ([]string, error) {
	glob := lists.Map(route.SimilarPattern(p).Literals, script.EscapeGlob)
	names := make(map[string]bool)
	var err error
	s.TimedOut, err = redis.search(ctx, strings.Join(glob, "*"), maxSearch, func(name string) bool {
		_, fits := p.Match(name)
		switch {
		case fits && (!isOwnKey(name) || isOwnKey(p.Literals[0])):
			names[name] = true
		case len(names) > 0 && s.Stray != "":
		case !p.IsFixed() && strings.HasPrefix(name, p.Literals[0]) && strings.HasSuffix(name, lastOf(p.Literals)) && !isOwnKey(name):
			s.Stray = name
		case s.Similar.Key == "":
			s.Similar, _ = route.FindSimilar(p, name, lockkeeper.DefaultPrefix)
		}
		return len(names) < maxKeys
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
		return false, refuse("the Conn (%T) has to be a lockkeeper.Scanner", r.conn)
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
		reply, err := sampleScript.Run(ctx, r.conn, &r.dialect, []string{name}, []string{strconv.Itoa(maxElements), strconv.Itoa(maxBytes)})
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
	_, err := r.search(ctx, "*[^0-9]", maxSearch/10, func(name string) bool {
		if nameOfChanges.MatchString(name) && !isOwnKey(name) && utf8.ValidString(name) {
			names = append(names, name)
		}
		return len(names) < maxOffers
	})
	if err != nil {
		return nil, err
	}
	keys, _ := r.readKeys(ctx, distinct(names)) // the user may have rights only for the keys of the pattern
	return slices.DeleteFunc(keys, func(k Key) bool { return k.Type != rows.Set }), nil
}

// A library is a broker or a session store. It needs its keys, so nothing may take them.
type library struct {
	name    string
	keys    *regexp.Regexp
	members []string // of the JSON of its messages, whose queues can have any name
}

var libraries = []library{
	{"Celery", regexp.MustCompile(`_kombu\.binding\.|celery-task(set)?-meta-|(^|:)(celery(\x06\x16\d)?|unacked(_index|_mutex)?)$`), []string{"body", "properties", "delivery_tag"}},
	{"Bull", regexp.MustCompile(`(^|:)\{?bull(mq)?\}?:[^:\d][^:]*:`), nil},
	{"Sidekiq", regexp.MustCompile(`(^|:)sidekiq:|^queues$|^stat:(processed|failed)(:[\d-]+)?$`), []string{"class", "jid"}},
	{"Resque", regexp.MustCompile(`(^|:)resque:`), nil},
	{"RQ", regexp.MustCompile(`(^|:)rq:(queues?|job|workers?|wip|finished|failed|deferred|scheduled|canceled|results|executions?)(:|$)`), nil},
	{"Laravel's queues", regexp.MustCompile(`queues:[^:]+:(notify|delayed|reserved)$|_horizon:`), []string{"job", "maxTries"}},
	{"asynq", regexp.MustCompile(`(^|:)asynq:`), nil},
	{"a session store", regexp.MustCompile(`spring:session:|django\.contrib\.sessions|PHPREDIS_SESSION:|(^|:)(rack:session|_session_id|session:2:):`), []string{"cookie", "originalMaxAge"}},
}

// findLibrary returns the name of the library to which one of the keys belongs, or "".
func findLibrary(keys []Key) string {
	for _, l := range libraries {
		if slices.ContainsFunc(keys, l.owns) {
			return l.name
		}
	}
	return ""
}

func (l library) owns(k Key) bool {
	isMessage := func(text string) bool {
		return strings.HasPrefix(text, "{") && !slices.ContainsFunc(l.members, func(name string) bool { return !strings.Contains(text, `"`+name+`":`) })
	}
	return l.keys.MatchString(k.Name) || l.members != nil && slices.ContainsFunc(k.Pairs[:min(len(k.Pairs), 2)], isMessage)
}

// isHyperLogLog reports whether a string was made by PFADD.
func (k Key) isHyperLogLog() bool {
	return k.Type == rows.String && len(k.Pairs) == 2 && (strings.HasPrefix(k.Pairs[1], "HYLL\x00") || strings.HasPrefix(k.Pairs[1], "HYLL\x01"))
}
