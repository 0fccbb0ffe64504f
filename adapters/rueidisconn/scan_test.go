package rueidisconn

import (
	"testing"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Client.Nodes includes the replicas of a single primary: see standalone.go and sentinel.go in rueidis.
func TestScanWorksWhileReplicaIsDown(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.Start(t), redistest.Start(t) // rueidis doesn't check the roles
	primary.Do(t, "SET", "key", "value")
	conn := New(connect(t, rueidis.ClientOption{
		InitAddress:    []string{primary.Addr()},
		Standalone:     rueidis.StandaloneOption{ReplicaAddress: []string{replica.Addr()}},
		SendToReplicas: func(cmd rueidis.Completed) bool { return cmd.IsReadOnly() },
	}))
	replica.Kill()

	var keys []string
	for key, err := range conn.Scan(t.Context(), "*") {
		require.NoError(t, err)
		keys = append(keys, key)
	}

	assert.SliceEqual(t, keys, []string{"key"})
}
