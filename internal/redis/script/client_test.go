package script_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestEscapedGlobMatchesOnlyItself(t *testing.T) {
	server := redistest.Start(t)
	keys := []string{"ab", "a*", "a?", "a[b]", `a\b`}
	for _, key := range keys {
		server.Do(t, "SET", key, "1")
	}

	for _, key := range keys {
		matches := script.Texts(server.Do(t, "KEYS", script.EscapeGlob(key)))
		assert.SliceEqual(t, matches, []string{key})
	}
}
