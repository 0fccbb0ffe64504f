package script_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestEscapedGlobMatchesOnlyItself(t *testing.T) {
	server := redistest.Start(t)
	keys := []string{"ab", "a*", "a?", "a[b]", `a\b`}
	for _, key := range keys {
		server.Do(t, "SET", key, "1")
	}
	for _, key := range keys {
		if got := script.Texts(server.Do(t, "KEYS", script.EscapeGlob(key))); !slices.Equal(got, []string{key}) {
			t.Errorf("the pattern for %q matches %q", key, got)
		}
	}
}
