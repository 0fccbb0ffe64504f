package cli

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestRemovedSeedNodeIsSkipped(t *testing.T) {
	t.Parallel()
	member := redistest.StartCluster(t, 1, 0)[0]
	removed := redistest.Start(t, redistest.Args("--cluster-enabled", "yes"))

	for range 20 { // go-redis asks the seed nodes in random order
		s := connectTo(t, "redis-cluster://"+removed.Addr()+","+member.Addr()+"?read_timeout=1m")
		primaries, err := s.Primaries(t.Context())
		require.NoError(t, err)
		require.Len(t, primaries, 1)
	}

	// Redis 6.2 lacks CLUSTER SHARDS, and go-redis then returns that error instead of the one from CLUSTER SLOTS.
	want := "CLUSTERDOWN"
	cluster := connectTo(t, "redis-cluster://"+member.Addr()+"?read_timeout=1m")
	if err := cluster.Redis.ClusterShards(t.Context()).Err(); err != nil {
		want = "Unknown subcommand"
	}

	alone := connectTo(t, "redis-cluster://"+removed.Addr()+"?read_timeout=1m")
	err := alone.Redis.Get(t.Context(), "key").Err()
	assert.ErrorContains(t, err, want, "without another seed node")
}

func TestRemovedNodeHookAllowsPipelines(t *testing.T) {
	t.Parallel()
	const waitsForReplicas = false
	node := redistest.StartCluster(t, 1, 0)[0]
	conn := goredisconn.New(connectTo(t, "redis-cluster://"+node.Addr()+"?read_timeout=1m").Redis)

	_, err := conn.Eval(t.Context(), "return 1", []string{"key"}, nil) // loads the slot map

	require.NoError(t, err)
	assert.True(t, conn.Gate("key").CanPipeline(conn, waitsForReplicas), "the hook must not disable pipelining")
}
