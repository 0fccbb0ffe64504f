package redistest

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A partitioned primary is replaced, but still serves its clients. It rejoins as a replica, and loses the writes that
// it accepted in the meantime.
func TestPartitionedPrimaryRejoinsAsReplica(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := StartSentinel(t, Partitionable())
		testPartitionAndHeal(t, s.Primary, s.CutOff, s.Demote, s.Heal)
	})
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		c := StartFailoverCluster(t, Partitionable())
		testPartitionAndHeal(t, func() *Server { return c.Primary("key") }, c.CutOff, c.Demote, c.Heal)
	})
}

func testPartitionAndHeal(t *testing.T, primary func() *Server, cutOff, demote func(*Server), heal func()) {
	t.Helper()
	old := primary()

	cutOff(old)
	old.Do(t, "SET", "key", "lost")
	next := primary()
	require.NotEqual(t, next, old, "a replica must be promoted")
	next.Do(t, "SET", "key", "kept")

	heal()
	next = primary() // on a busy machine the servers may have elected another one since
	role, _ := old.Do(t, "ROLE").([]any)
	assert.Equal(t, role[0], "slave")
	assert.Equal(t, role[2], any(int64(next.peerPort())), "the old primary must replicate from the new one")
	assert.Equal(t, next.Do(t, "GET", "key"), "kept")

	demote(next)
	assert.NotEqual(t, primary(), next, "the demoted primary must be replaced")
	heal()
}
