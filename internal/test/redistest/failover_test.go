package redistest

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// After a failover the new primary has all data, also with a password and TLS. The tests of the
// adapters cover failovers of a cluster.
func TestSentinelFailsOver(t *testing.T) {
	t.Parallel()
	s := StartSentinel(t, Args("--requirepass", "secret"), TLS())
	old := s.Primary()
	old.Do(t, "SET", "key", "value")
	WaitFor(t, "the replicas have the key", func() bool {
		return s.Servers[1].Do(t, "DBSIZE") == int64(1) && s.Servers[2].Do(t, "DBSIZE") == int64(1)
	})
	old.Kill()
	next := s.Primary()
	require.NotEqual(t, next, old, "the primary that does not run is still the primary")
	if got := next.Do(t, "GET", "key"); got != "value" {
		t.Errorf("the new primary has %v", got)
	}
	s.Heal()
	// Any of them may be the primary now: on a busy machine Sentinels soon take one for dead.
	if n := len(running(s.Servers)); n != 3 {
		t.Errorf("%d servers run after Heal, want 3", n)
	}
}
