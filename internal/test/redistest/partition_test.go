package redistest

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A primary that is cut off gets a successor, and still answers its clients. It comes back as a
// replica, without the writes that it took meanwhile.
func TestCutOff(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := StartSentinel(t, Partitionable())
		cutOffAndBack(t, s.Primary, s.CutOff, s.Demote, s.Heal)
	})
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		c := StartFailoverCluster(t, Partitionable())
		cutOffAndBack(t, func() *Server { return c.Primary("key") }, c.CutOff, c.Demote, c.Heal)
	})
}

func cutOffAndBack(t *testing.T, primary func() *Server, cutOff, demote func(*Server), heal func()) {
	t.Helper()
	old := primary()
	cutOff(old)
	old.Do(t, "SET", "key", "lost")
	next := primary()
	require.NotEqual(t, next, old, "the primary that is cut off is still the primary")
	next.Do(t, "SET", "key", "kept")
	heal()
	next = primary() // on a busy machine the servers may have elected another one since
	if role, _ := old.Do(t, "ROLE").([]any); role[0] != "slave" || role[2] != int64(next.peerPort()) {
		t.Errorf("the old primary has the role %v, want a replica of %s", role, strconv.Itoa(next.peerPort()))
	}
	if got := next.Do(t, "GET", "key"); got != "kept" {
		t.Errorf("the new primary has %v", got)
	}
	demote(next)
	assert.NotEqual(t, primary(), next, "the primary that was demoted is still the primary")
	heal()
}
