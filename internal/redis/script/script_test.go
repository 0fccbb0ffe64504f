package script_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const text = "-- answer: 42.\n-- flags:   allow-oom\n-- KEYS:    none\nreturn 42\n"

// The two forms of text, and their sums as sha1sum prints them.
const (
	shebang    = "#!lua flags=allow-oom\n" + text
	plain      = "redis.replicate_commands()\n" + text
	shebangSHA = "2dda136113451b452e06bd2a0c2081e94f6c396c"
	plainSHA   = "ac1fd52747bafa84c58510f81fd2a0e1f75c7a73"
)

// A server answers like Redis, as far as this package needs it.
type server struct {
	old     string // its error for a shebang; "" if it accepts one
	failure error  // the error of every call, or nil

	mu    sync.Mutex
	known []string // SHA-1s
	sent  []string // what was called, in order
}

// A line is an error of the server.
type line string

func (l line) Error() string { return "the server says: " + string(l) }
func (l line) Line() string  { return string(l) }

func (s *server) EvalSha(_ context.Context, sha string, _, _ []string) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent = append(s.sent, "EVALSHA "+sha)
	switch {
	case s.failure != nil:
		return nil, s.failure
	case !slices.Contains(s.known, sha):
		return nil, line("NOSCRIPT No matching script. Please use EVAL.")
	}
	return int64(42), nil
}

func (s *server) Eval(_ context.Context, src string, _, _ []string) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent = append(s.sent, "EVAL "+src)
	switch {
	case s.failure != nil:
		return nil, s.failure
	case s.old != "" && strings.HasPrefix(src, "#!"):
		return nil, line(s.old)
	case src == shebang:
		s.known = append(s.known, shebangSHA)
	case src == plain:
		s.known = append(s.known, plainSHA)
	}
	return int64(42), nil
}

// run runs the script n times and compares what was sent.
func run(t *testing.T, s *server, d *script.ShebangSupport, n int, want ...string) {
	t.Helper()
	s.sent = nil
	for range n {
		reply, err := script.New(text).Run(t.Context(), s, d, []string{"k"}, []string{"a"})
		if reply != int64(42) || err != nil {
			t.Fatalf("got %v, %v", reply, err)
		}
	}
	if !slices.Equal(s.sent, want) {
		t.Errorf("sent:\n%s\nwant:\n%s", strings.Join(s.sent, "\n"), strings.Join(want, "\n"))
	}
}

func TestSourceOnlyWhenTheServerLacksIt(t *testing.T) {
	s, d := new(server), new(script.ShebangSupport)
	run(t, s, d, 2, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+shebangSHA)
	s.known = nil // SCRIPT FLUSH
	run(t, s, d, 2, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+shebangSHA)
}

func TestOldServerIsFoundOutOnce(t *testing.T) {
	for _, says := range noShebang {
		s, d := &server{old: says}, new(script.ShebangSupport)
		run(t, s, d, 3, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+plainSHA, "EVAL "+plain,
			"EVALSHA "+plainSHA, "EVALSHA "+plainSHA)
		s.known = nil
		run(t, s, d, 1, "EVALSHA "+plainSHA, "EVAL "+plain)
		run(t, s, new(script.ShebangSupport), 1, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+plainSHA) // another connection
	}
}

// noShebang are the errors of servers that accept no shebang.
var noShebang = []string{
	// Redis 6.2
	"ERR Error compiling script (new function): user_script:1: unexpected symbol near '#'",
	// Dragonfly passes Lua's message on unchanged, and earlier versions knew some flags:
	// https://github.com/dragonflydb/dragonfly/blob/main/src/server/script_mgr.cc
	"ERR user_script:2: unexpected symbol near '#'",
	"ERR Invalid flag: allow-oom",
}

func TestScriptWithoutFlags(t *testing.T) {
	for _, text := range []string{"-- flags:\nreturn 1", "return 1"} {
		s := new(server)
		_, err := script.New(text).Run(t.Context(), s, new(script.ShebangSupport), nil, nil)
		require.NoError(t, err)
		want := "EVAL #!lua\n" + text
		assert.Equal(t, s.sent[1], want)
	}
}

// The caller gets any other error after one request, and the form stays the same.
func TestOtherErrors(t *testing.T) {
	for _, failure := range []error{
		errors.New("connection reset: unexpected symbol near '#' when compiling script"), // not the server's
		line("OOM command not allowed when used memory > 'maxmemory'."),
		line("ERR Error compiling script (new function): user_script:7: unexpected symbol near ')'"),
		line("ERR user_script:7: '#'"),
	} {
		s, d := &server{failure: failure}, new(script.ShebangSupport)
		_, err := script.New(text).Run(t.Context(), s, d, nil, nil)
		assert.Equal(t, err, failure)
		assert.Len(t, s.sent, 1, failure)
		s.failure = nil
		run(t, s, d, 1, "EVALSHA "+shebangSHA, "EVAL "+shebang)
	}
}

func TestConcurrentDialect(t *testing.T) {
	s, d := &server{old: noShebang[0]}, new(script.ShebangSupport)
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			if reply, err := script.New(text).Run(t.Context(), s, d, nil, nil); reply != int64(42) || err != nil {
				t.Errorf("got %v, %v", reply, err)
			}
		})
	}
	wg.Wait()
	run(t, s, d, 1, "EVALSHA "+plainSHA)
}
