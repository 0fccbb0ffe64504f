package script_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const source = "-- answer: 42.\n-- flags:   allow-oom\n-- KEYS:    none\nreturn 42\n"

// The two forms of source, and their digests as sha1sum prints them.
const (
	shebang    = "#!lua flags=allow-oom\n" + source
	plain      = "redis.replicate_commands()\n" + source
	shebangSHA = "2dda136113451b452e06bd2a0c2081e94f6c396c"
	plainSHA   = "ac1fd52747bafa84c58510f81fd2a0e1f75c7a73"
)

// A fakeRedis models the script cache of Redis.
type fakeRedis struct {
	shebangErr string // its error for a shebang; "" if it accepts one
	failure    error  // the error of every call, or nil

	mu     sync.Mutex
	cached []string // SHA-1s
	sent   []string // the requests, in order
}

// A replyError is an error reply from the server.
type replyError string

func (e replyError) Error() string { return "the server says: " + string(e) }
func (e replyError) Line() string  { return string(e) }

func (redis *fakeRedis) EvalSha(_ context.Context, sha string, _, _ []string) (any, error) {
	redis.mu.Lock()
	defer redis.mu.Unlock()
	redis.sent = append(redis.sent, "EVALSHA "+sha)
	switch {
	case redis.failure != nil:
		return nil, redis.failure
	case !slices.Contains(redis.cached, sha):
		return nil, replyError("NOSCRIPT No matching script. Please use EVAL.")
	}
	return int64(42), nil
}

func (redis *fakeRedis) Eval(_ context.Context, src string, _, _ []string) (any, error) {
	redis.mu.Lock()
	defer redis.mu.Unlock()
	redis.sent = append(redis.sent, "EVAL "+src)
	switch {
	case redis.failure != nil:
		return nil, redis.failure
	case redis.shebangErr != "" && strings.HasPrefix(src, "#!"):
		return nil, replyError(redis.shebangErr)
	case src == shebang:
		redis.cached = append(redis.cached, shebangSHA)
	case src == plain:
		redis.cached = append(redis.cached, plainSHA)
	}
	return int64(42), nil
}

// assertRequests runs the script n times, and checks the requests that the server receives.
func assertRequests(t *testing.T, redis *fakeRedis, support *script.ShebangSupport, n int, want ...string) {
	t.Helper()
	redis.sent = nil
	for range n {
		reply, err := script.New(source).Run(t.Context(), redis, support, []string{"k"}, []string{"a"})
		require.NoError(t, err)
		require.Equal[any](t, reply, int64(42))
	}
	assert.SliceEqual(t, redis.sent, want)
}

func TestRunSendsSourceOnlyIfNotCached(t *testing.T) {
	redis := new(fakeRedis)
	support := new(script.ShebangSupport)
	assertRequests(t, redis, support, 2, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+shebangSHA)

	redis.cached = nil // SCRIPT FLUSH
	assertRequests(t, redis, support, 2, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+shebangSHA)
}

func TestMissingShebangSupportIsDetectedOnce(t *testing.T) {
	for name, shebangErr := range shebangErrors {
		t.Run(name, func(t *testing.T) {
			redis := &fakeRedis{shebangErr: shebangErr}
			support := new(script.ShebangSupport)
			assertRequests(t, redis, support, 3,
				"EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+plainSHA, "EVAL "+plain,
				"EVALSHA "+plainSHA, "EVALSHA "+plainSHA)

			redis.cached = nil // SCRIPT FLUSH
			assertRequests(t, redis, support, 1, "EVALSHA "+plainSHA, "EVAL "+plain)

			otherConn := new(script.ShebangSupport)
			assertRequests(t, redis, otherConn, 1, "EVALSHA "+shebangSHA, "EVAL "+shebang, "EVALSHA "+plainSHA)
		})
	}
}

// shebangErrors are the replies of servers that don't accept a shebang.
var shebangErrors = map[string]string{
	"Redis 6.2": "ERR Error compiling script (new function): user_script:1: unexpected symbol near '#'",
	// Dragonfly passes Lua's message on unchanged, and earlier versions knew some flags:
	// https://github.com/dragonflydb/dragonfly/blob/main/src/server/script_mgr.cc
	"Dragonfly":       "ERR user_script:2: unexpected symbol near '#'",
	"older Dragonfly": "ERR Invalid flag: allow-oom",
}

func TestScriptWithoutFlagsGetsBareShebang(t *testing.T) {
	for name, src := range map[string]string{"empty flags": "-- flags:\nreturn 1", "no header": "return 1"} {
		t.Run(name, func(t *testing.T) {
			redis := new(fakeRedis)

			_, err := script.New(src).Run(t.Context(), redis, new(script.ShebangSupport), nil, nil)

			require.NoError(t, err)
			require.Len(t, redis.sent, 2)
			assert.Equal(t, redis.sent[1], "EVAL #!lua\n"+src)
		})
	}
}

func TestOtherErrorsCauseNoRetryOrFallback(t *testing.T) {
	for name, failure := range map[string]error{
		"network": errors.New("connection reset: unexpected symbol near '#' when compiling script"),
		"memory":  replyError("OOM command not allowed when used memory > 'maxmemory'."),
		"syntax":  replyError("ERR Error compiling script (new function): user_script:7: unexpected symbol near ')'"),
		"runtime": replyError("ERR user_script:7: '#'"),
	} {
		t.Run(name, func(t *testing.T) {
			redis := &fakeRedis{failure: failure}
			support := new(script.ShebangSupport)

			_, err := script.New(source).Run(t.Context(), redis, support, nil, nil)

			assert.Equal(t, err, failure)
			assert.Len(t, redis.sent, 1)

			redis.failure = nil
			assertRequests(t, redis, support, 1, "EVALSHA "+shebangSHA, "EVAL "+shebang)
		})
	}
}

func TestConcurrentRunsFallBackToPlainForm(t *testing.T) {
	redis := &fakeRedis{shebangErr: shebangErrors["Redis 6.2"]}
	support := new(script.ShebangSupport)

	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			reply, err := script.New(source).Run(t.Context(), redis, support, nil, nil)
			assert.NoError(t, err)
			assert.Equal[any](t, reply, int64(42))
		})
	}
	wg.Wait()

	assertRequests(t, redis, support, 1, "EVALSHA "+plainSHA)
}

func TestLoadFuncAssemblesOnceOnFirstUse(t *testing.T) {
	files := fstest.MapFS{"lua/demo.lua": {Data: []byte("return N -- why")}}
	calls := 0
	loaded := script.LoadFunc(files, "demo", func(text string) string {
		calls++
		return "local N = 1\n" + text
	})
	assert.Equal(t, calls, 0, "calls before the first use")

	var users sync.WaitGroup
	for range 4 {
		users.Go(func() { assert.Equal(t, loaded.Source(), "redis.replicate_commands()\nlocal N = 1\nreturn N\n") })
	}
	users.Wait()
	assert.Equal(t, calls, 1, "calls after concurrent uses")
}

// A misspelled name then fails every test of its package. repotest assembles and compiles each file.
func TestLoadPanicsImmediatelyForMissingFile(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("Load returned, want a panic")
		}
	}()

	script.Load(fstest.MapFS{}, "missing")
}
