package draft

import (
	"context"
	"embed"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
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
	Keys     []Key
	Stray    string // a key that fits only if the parts take colons, or ""
	TimedOut bool   // the search has not seen all of Redis
}

// A Key is a key with some of its content.
type Key struct {
	Name, Type string
	Size       int64    // how many elements it has
	Pairs      []string // name, value, ...; see lua/sample.lua
}

// A redisError is an error of Redis, as opposed to one of the database.
type redisError struct{ error }

func (e redisError) Unwrap() error      { return e.error }
func (redisError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

// ReadSample reads some keys that fit the pattern.
func ReadSample(ctx context.Context, conn lockkeeper.Conn, p *rows.Pattern) (*Sample, error) {
	s := &Sample{}
	names, err := s.findKeys(ctx, conn, p)
	if err != nil {
		return nil, err
	}
	var dialect script.Dialect
	for _, name := range names {
		reply, err := sampleScript.Run(ctx, conn, &dialect, []string{name}, []string{strconv.Itoa(maxElements), strconv.Itoa(maxBytes)})
		if err != nil {
			return nil, redisError{err}
		}
		list, _ := reply.([]any)
		if len(list) != 3 {
			return nil, fmt.Errorf("unexpected reply from Redis: %v", reply)
		}
		if kind, _ := list[0].(string); kind != "none" {
			s.Keys = append(s.Keys, Key{name, kind, script.Number(list[1]), script.Texts(list[2])})
		}
	}
	return s, nil
}

func (s *Sample) findKeys(ctx context.Context, conn lockkeeper.Conn, p *rows.Pattern) ([]string, error) {
	if p.IsFixed() {
		return p.Literals, nil
	}
	scanner, ok := conn.(lockkeeper.Scanner)
	if !ok {
		return nil, refuse("the Conn (%T) has to be a lockkeeper.Scanner", conn)
	}
	var glob []string
	for _, literal := range p.Literals {
		glob = append(glob, script.EscapeGlob(literal))
	}
	search, cancel := context.WithTimeout(ctx, maxSearch)
	defer cancel()
	deadline, _ := search.Deadline()
	names := make(map[string]bool)
	for name, err := range script.Scan(search, scanner, strings.Join(glob, "*")) {
		// The connection's deadline can pass just before the context says so.
		if s.TimedOut = ctx.Err() == nil && !time.Now().Before(deadline); s.TimedOut {
			break
		}
		if err != nil {
			return nil, redisError{err}
		}
		if _, fits := p.Match(name); !fits {
			s.Stray = name
		} else if names[name] = true; len(names) == maxKeys {
			break
		}
	}
	return slices.Sorted(maps.Keys(names)), nil
}
