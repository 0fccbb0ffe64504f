package flush

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// luaSources returns the scripts of this package and of its internal ones, by the names in their first lines.
var luaSources = sync.OnceValue(func() map[string]string {
	sources := map[string]string{"mark": markSource}
	paths, _ := filepath.Glob("internal/*/lua/*.lua")
	for _, path := range paths {
		pkg := os.DirFS(filepath.Dir(filepath.Dir(path)))
		text := script.Text(pkg, strings.TrimSuffix(filepath.Base(path), ".lua"))
		if strings.Contains(text, "\n-- flags:") { // otherwise, it is an include
			name, _, _ := strings.Cut(strings.TrimPrefix(text, "-- "), ":")
			sources[name] = text
		}
	}
	return sources
})

// sourcesBySHA returns the same scripts as a client sends them, by their SHA-1.
var sourcesBySHA = sync.OnceValue(func() sourceRecorder {
	sources := make(sourceRecorder)
	for _, text := range luaSources() {
		_, _ = script.New(text).Run(context.Background(), sources, new(script.ShebangSupport), nil, nil)
	}
	return sources
})

// A sourceRecorder is a server that asks for the source of each script, and only keeps it.
type sourceRecorder map[string]string

func (sourceRecorder) EvalSha(context.Context, string, []string, []string) (any, error) {
	return nil, lockkeeper.NewReplyError("NOSCRIPT")
}

func (r sourceRecorder) Eval(_ context.Context, source string, _, _ []string) (any, error) {
	r[memredis.Compile(source).SHA] = source
	return nil, nil
}

// TestScripts checks the rules of each script, also those that only a race or an operator's mistake reaches.
func TestScripts(t *testing.T) {
	t.Parallel()
	t.Run("Memory", func(t *testing.T) {
		memory := lockkeepertest.NewMemory()
		assert.NoError(t, playScripts(t.Context(), memory, memory.Flush))
	})
	t.Run("Redis", func(t *testing.T) {
		server := redistest.Start(t)
		conn := redistest.NewConn(server.Addr())
		defer conn.Close()
		assert.NoError(t, playScripts(t.Context(), conn, func() { server.Do(t, "FLUSHALL") }))
	})
}

// CLUSTER SLOTS and CLUSTER NODES in a script crash Valkey 8.0.0: https://github.com/valkey-io/valkey/pull/1063
func TestNoScriptAsksAboutTheCluster(t *testing.T) {
	for name, source := range luaSources() {
		assert.False(t, strings.Contains(source, "'CLUSTER'"), name+".lua must not call CLUSTER")
	}
}

// playScripts sends the requests of testdata/scripts.txt, whose header explains the notation.
func playScripts(ctx context.Context, conn lockkeeper.Conn, flushAll func()) error {
	text, failures := os.ReadFile("testdata/scripts.txt")
	const version = "400000000000000" // and one digit; after any server's time, so that the next version is known
	serverTime := regexp.MustCompile(`\b[12]\d{15}`)
	for i, line := range strings.Split(string(text), "\n") {
		if line == "" || line[0] == '#' {
			flushAll()
			continue
		}

		requests, want, _ := strings.Cut(line, " -> ")
		var replies []string
		for request := range strings.SplitSeq(strings.ReplaceAll(requests, "@", version), "; ") {
			source, keys := "return redis.call(unpack(ARGV))", []string(nil)
			if head, rest, isScript := strings.Cut(request, ":"); isScript {
				words := strings.Fields(head)
				source, keys, request = luaSources()[words[0]], words[1:], rest
			}
			args := strings.Fields(request)
			for i := range args {
				args[i] = strings.ReplaceAll(strings.Trim(args[i], "'"), "~", " ")
			}

			reply, err := script.New(source).Run(ctx, conn, new(script.ShebangSupport), keys, args)
			var refused *lockkeeper.ReplyError
			if errors.As(err, &refused) && want != "" {
				reply = refused.Code
			} else if err != nil {
				return fmt.Errorf("scripts.txt:%d: %w", i+1, err)
			}
			replies = append(replies, fmt.Sprint(reply))
		}

		got := strings.NewReplacer(version, "@", "\n", "|").Replace(strings.Join(replies, "; "))
		got = serverTime.ReplaceAllString(got, "T")
		if want != "" && got != want {
			failures = errors.Join(failures, fmt.Errorf("scripts.txt:%d: got %s, want %s", i+1, got, want))
		}
	}
	return failures
}
