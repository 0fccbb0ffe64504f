package redistest

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The adapters' tests cover cluster failovers.
func TestSentinelFailsOverWithPasswordAndTLS(t *testing.T) {
	t.Parallel()
	s := StartSentinel(t, Args("--requirepass", "secret"), TLS())
	old := s.Primary()
	old.Do(t, "SET", "key", "value")
	WaitFor(t, "the replicas have the key", func() bool {
		return s.Servers[1].Do(t, "DBSIZE") == int64(1) && s.Servers[2].Do(t, "DBSIZE") == int64(1)
	})

	old.Kill()
	next := s.Primary()

	require.NotEqual(t, next, old, "a replica must be promoted")
	assert.Equal(t, next.Do(t, "GET", "key"), "value")

	s.Heal()

	// Any server may be the primary by now, because Sentinels on a busy host fail over spuriously.
	assert.Equal(t, len(running(s.Servers)), 3)
}
