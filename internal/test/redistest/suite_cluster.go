package redistest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// ClusterSuite checks that clients keep their locks and hand them over on a Redis Cluster. open
// gets one node, and returns a Conn that finds the others by itself, all through the Target's
// Bridge. It closes the Conn in t.Cleanup.
func ClusterSuite(t *testing.T, open func(t *testing.T, to Target) lockkeeper.Conn) {
	nodes := StartCluster(t, 3, 1, withReplication)
	run := func(name string, test func(*testing.T, *cluster)) {
		overBridge(t, name, func(t *testing.T, bridge *Bridge) { test(t, &cluster{nodes, bridge, open}) })
	}

	run("leases in several slots", leasesInSlots)
	run("hand-over", handOverInCluster)
	run("several names and holders", allKindsInCluster)
	run("a primary that hangs", hangingPrimary)
	run("failover", failover) // last, because it changes the cluster
}

// A cluster has three primaries, and a node without slots.
type cluster struct {
	nodes  []*Server
	bridge *Bridge
	open   func(t *testing.T, to Target) lockkeeper.Conn
}

const clusterTTL = time.Minute

// A bridgedConn makes its client use only the bubble's fake clock.
type bridgedConn struct {
	lockkeeper.Conn
	lockkeeper.Scanner
}

func (bridgedConn) InProcess() bool   { return true }
func (c bridgedConn) OneServer() bool { return c.Conn.(lockkeeper.OneServer).OneServer() }

// waitFor waits in real time, while the bubble's clock stands still.
func (c *cluster) waitFor(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for tries := waitTimeout / (50 * time.Millisecond); !cond(); tries-- {
		if tries == 0 {
			t.Fatalf("timed out waiting until %s (after %s)", what, waitTimeout)
		}

		c.nodes[1].Do(t, "BLPOP", lockkeeper.DefaultPrefix+c.nameOn(1, -1), "0.05") // the key does not exist
	}
}

func (c *cluster) client(t *testing.T, node int) *lockkeeper.Client {
	t.Helper()
	conn := c.open(t, Target{Addr: c.nodes[node].Addr(), Bridge: c.bridge})
	locks, err := lockkeeper.New(bridgedConn{conn, conn.(lockkeeper.Scanner)}, lockkeeper.Config{TTL: clusterTTL})
	require.NoError(t, err)

	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()

		assert.NoError(t, locks.Close(ctx))
	})

	return locks
}

// nameOn returns a name whose keys are on a node.
func (c *cluster) nameOn(node, n int) string {
	for i := 0; ; i++ {
		name := fmt.Sprintf("lock-%d-%d", n, i)
		if int(script.Slot(lockkeeper.DefaultPrefix+name))*3/clusterSlots == node {
			return name
		}
	}
}

func requireAcquired(t *testing.T, locks *lockkeeper.Client, name string) *lockkeeper.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	lease, err := locks.Mutex(name).Acquire(ctx)
	require.NoError(t, err)

	return lease
}

func leasesInSlots(t *testing.T, c *cluster) {
	locks := c.client(t, 0)
	var leases []*lockkeeper.Lease
	for i := range 12 {
		leases = append(leases, requireAcquired(t, locks, c.nameOn(i%3, i)))
	}

	for _, name := range []string{"{one slot}:a", "{one slot}:b"} {
		leases = append(leases, requireAcquired(t, locks, name))
	}

	time.Sleep(clusterTTL * 5 / 2)
	for _, lease := range leases {
		assert.NoError(t, lease.Err())
	}

	listed := 0
	for _, err := range c.client(t, 1).List(t.Context(), "*") { // which does not know yet that this is a cluster
		require.NoError(t, err)

		listed++
	}

	if listed != len(leases) {
		t.Errorf("%d locks are listed, want %d", listed, len(leases))
	}

	for _, lease := range leases {
		assert.NoError(t, lease.Release(t.Context()))
	}
}

// The message may have to go from any node to any other.
func handOverInCluster(t *testing.T, c *cluster) {
	one, other := c.client(t, 0), c.client(t, 1)
	for i := range 6 {
		name := c.nameOn(i%3, i)
		lease := requireAcquired(t, one, name)
		served := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()

			served <- other.Mutex(name).Do(ctx, func(context.Context, *lockkeeper.Lease) error { return nil })
		}()
		WaitFor(t, "the other waits", func() bool {
			queue, err := one.Queue(t.Context(), name, 1)
			return err == nil && queue.Length == 1
		})
		assert.NoError(t, lease.Release(t.Context()))

		assert.NoError(t, <-served)

		one, other = other, one
	}
}

func allKindsInCluster(t *testing.T, c *cluster) {
	one, other, ctx := c.client(t, 0), c.client(t, 1), t.Context()
	names := []string{c.nameOn(0, 20), c.nameOn(1, 21), c.nameOn(2, 22)}
	var leases []*lockkeeper.Lease
	for range 2 {
		lease, err := one.All(one.Shared(names[0]), one.Semaphore(names[1], 2), one.Shared(names[2])).Try(ctx)
		require.NoError(t, err)

		leases = append(leases, lease)
	}

	time.Sleep(clusterTTL * 3 / 2)
	ticket, err := leases[1].Pass(ctx, time.Hour)
	require.NoError(t, err)

	if leases[1], err = other.Adopt(ctx, ticket); err != nil {
		t.Fatal(err)
	}

	for _, lease := range leases {
		if _, err := lease.Of(names[1]).Exec(ctx, "DEL", "{"+lockkeeper.DefaultPrefix+names[1]+"}:data"); err != nil {
			t.Error(err)
		}

		assert.NoError(t, lease.Release(ctx))
	}
}

// If a primary hangs, only the leases on it are lost. That also holds if the client has not
// renewed any lease before, and does not know that it talks to a cluster.
func hangingPrimary(t *testing.T, c *cluster) {
	locks := c.client(t, 0)
	lost := requireAcquired(t, locks, c.nameOn(2, 0))
	var kept []*lockkeeper.Lease
	for i := range 6 {
		kept = append(kept, requireAcquired(t, locks, c.nameOn(i%2, i)))
	}

	c.bridge.DropTraffic(c.nodes[2].Addr())
	time.Sleep(clusterTTL * 3 / 2)
	for _, lease := range kept {
		assert.NoError(t, lease.Err())
	}

	if lost.Err() == nil {
		t.Error("got a valid lease on the unresponsive primary, want it lost")
	}
}

// When a replica with all data takes over, clients find it, and keep their leases.
func failover(t *testing.T, c *cluster) {
	SkipFailoverIfShort(t)
	primary, replica := c.nodes[0], c.nodes[3]
	replica.Do(t, "CLUSTER", "REPLICATE", primary.Do(t, "CLUSTER", "MYID").(string))
	c.waitFor(t, "the replica follows", func() bool {
		return strings.Contains(replica.Do(t, "INFO", "replication").(string), "master_link_status:up")
	})

	locks := c.client(t, 1)
	var leases []*lockkeeper.Lease
	for i := range 6 {
		leases = append(leases, requireAcquired(t, locks, c.nameOn(i%2, i)))
	}

	idle := c.open(t, Target{Addr: c.nodes[1].Addr(), Bridge: c.bridge}).(lockkeeper.ReplicaWaiter)
	evalWait := func() error {
		_, _, err := idle.EvalWait(t.Context(), "return 1", []string{lockkeeper.DefaultPrefix + c.nameOn(0, 0)}, nil, 0, time.Second)
		return err
	}
	require.NoError(t, evalWait())

	c.waitFor(t, "the replica has all keys", func() bool { return replica.Do(t, "DBSIZE") == primary.Do(t, "DBSIZE") })
	replica.Do(t, "CLUSTER", "FAILOVER", "TAKEOVER") // needs no election, which could time out
	c.waitFor(t, "the replica is the primary", func() bool {
		return !slices.ContainsFunc(c.nodes, func(node *Server) bool { return node.ownerOf(0) != int64(replica.port) })
	})

	// A script and its WAIT share a connection to one node, so the adapter has to handle MOVED itself.
	if err := evalWait(); err != nil {
		t.Errorf("EvalWait after the failover: got %v, want no error", err)
	}

	time.Sleep(clusterTTL * 3 / 2)
	for _, lease := range leases {
		assert.NoError(t, lease.Err())

		assert.NoError(t, lease.Release(t.Context()))
	}
}
