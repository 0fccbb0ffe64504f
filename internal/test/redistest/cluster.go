package redistest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

const clusterSlots = 16384

// StartCluster starts a Redis Cluster and waits until every node reports that it is up, which takes at least two
// seconds. It returns the primaries, which share the slots evenly, followed by the other nodes, which have no slots
// and can become replicas.
func StartCluster(tb testing.TB, primaries, others int, opts ...Option) []*Server {
	tb.Helper()
	// By default, don't treat a CPU-starved node as failed.
	opts = append([]Option{Args("--cluster-enabled", "yes", "--cluster-node-timeout", "60000")}, opts...)
	nodes := make([]*Server, primaries+others)
	for i := range nodes {
		nodes[i] = Start(tb, opts...)
		if i < primaries {
			slots := []string{"CLUSTER", "ADDSLOTS"}
			for slot := i * clusterSlots / primaries; slot < (i+1)*clusterSlots/primaries; slot++ {
				slots = append(slots, strconv.Itoa(slot))
			}

			nodes[i].Do(tb, slots...)
		}

		nodes[i].Do(tb, "CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1))
	}

	for i, node := range nodes {
		for _, other := range nodes[:i] {
			node.Do(tb, "CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(other.port), strconv.Itoa(other.port+busOffset))
		}
	}

	for _, node := range nodes {
		WaitFor(tb, "the cluster is up", func() bool {
			return node.clusterIsUp(len(nodes)) &&
				!strings.Contains(node.Do(tb, "CLUSTER", "NODES").(string), "handshake")
		})
	}

	return nodes
}

func (s *Server) clusterIsUp(nodes int) bool {
	s.tb.Helper()
	info := s.Do(s.tb, "CLUSTER", "INFO").(string)
	return strings.Contains(info, "cluster_state:ok") && strings.Contains(info, fmt.Sprintf("cluster_known_nodes:%d\r", nodes))
}

// A Cluster is a Redis Cluster of three primaries with one replica each. A replica takes over
// when its primary has been unresponsive for a second. The methods are for the test's goroutine.
type Cluster struct {
	Servers []*Server // three primaries, and then their replicas in the same order

	tb testing.TB
}

// StartFailoverCluster starts the six nodes, and returns when the replicas have all data.
// With -short it skips the test.
func StartFailoverCluster(tb testing.TB, opts ...Option) *Cluster {
	tb.Helper()
	SkipFailoverIfShort(tb)
	opts = append([]Option{Args("--cluster-node-timeout", "1000", "--cluster-replica-validity-factor", "0")}, opts...)
	c := &Cluster{StartCluster(tb, 3, 3, append(opts, withReplication)...), tb}
	for i, primary := range c.Servers[:3] {
		c.Servers[3+i].Do(tb, "CLUSTER", "REPLICATE", primary.Do(tb, "CLUSTER", "MYID").(string))
	}

	c.waitForStable()
	return c
}

// ClusterOf returns the Cluster of the nodes that StartCluster has started, to move its slots.
func ClusterOf(tb testing.TB, nodes []*Server) *Cluster { return &Cluster{nodes, tb} }

// Addrs returns the addresses of all nodes, for clients.
func (c *Cluster) Addrs() []string { return addrs(c.Servers) }

// Primary returns the node that owns the key's slot according to all running nodes. It waits for any failover to
// finish.
func (c *Cluster) Primary(key string) *Server {
	c.tb.Helper()
	var primary *Server
	WaitFor(c.tb, "the slot has one primary", func() bool {
		time.Sleep(10 * time.Millisecond)
		nodes := running(c.Servers)
		ports := make(map[int64]bool)
		for _, node := range nodes {
			ports[node.ownerOf(int64(script.Slot(key)))] = true
		}

		i := slices.IndexFunc(nodes, func(s *Server) bool { return ports[int64(s.peerPort())] })
		if len(ports) != 1 || i < 0 {
			return false
		}

		primary = nodes[i]
		return primary.isPrimary()
	})

	return primary
}

// ownerOf returns the port of the node that has a slot, in the view of s.
func (s *Server) ownerOf(slot int64) int64 {
	ranges, _ := s.Try("CLUSTER", "SLOTS").([]any)
	for _, r := range ranges {
		if r := r.([]any); r[0].(int64) <= slot && slot <= r[1].(int64) {
			return r[2].([]any)[1].(int64)
		}
	}

	return 0
}

// Heal restores paused, killed and partitioned nodes. It waits until each primary has a synced replica, so that
// another failover is possible.
func (c *Cluster) Heal() {
	c.tb.Helper()
	for first := range 3 { // wait for failovers in progress, before an old primary comes back
		c.Primary(c.keyOf(first))
	}

	join(c.Servers)
	for _, node := range c.Servers {
		node.revive()
	}

	c.waitForStable()
}

// keyOf returns a key in a slot that the node initially owned.
func (c *Cluster) keyOf(node int) string {
	for i := 0; ; i++ {
		if key := strconv.Itoa(i); int(script.Slot(key))*3/clusterSlots == node {
			return key
		}
	}
}

// waitForStable waits until all nodes agree on three primaries with a synced replica each.
func (c *Cluster) waitForStable() {
	c.tb.Helper()
	written := make(progress)
	WaitFor(c.tb, "each primary has a replica", func() bool {
		time.Sleep(10 * time.Millisecond)
		for _, node := range c.Servers {
			view := node.Do(c.tb, "CLUSTER", "NODES").(string)
			if !node.clusterIsUp(len(c.Servers)) || strings.Contains(view, "fail") || strings.Count(view, "slave") != 3 {
				return false
			}

			if node.isPrimary() && !written.reached(node, 1) {
				return false
			}
		}

		return true
	})
}

// MoveSlot migrates the key's slot to another primary, one key at a time, while clients keep running.
func (c *Cluster) MoveSlot(key string, to *Server) {
	c.tb.Helper()
	c.MoveSlotInTwoSteps(key, to, func(string) bool { return false }, func() {})
}

// MoveSlotInTwoSteps is MoveSlot with a stop: it moves the keys that isFirst selects, calls between, and moves the rest.
func (c *Cluster) MoveSlotInTwoSteps(key string, to *Server, isFirst func(key string) bool, between func()) {
	c.tb.Helper()
	from, slot := c.Primary(key), strconv.Itoa(int(script.Slot(key)))
	fromID, toID := from.Do(c.tb, "CLUSTER", "MYID").(string), to.Do(c.tb, "CLUSTER", "MYID").(string)
	to.Do(c.tb, "CLUSTER", "SETSLOT", slot, "IMPORTING", fromID)
	from.Do(c.tb, "CLUSTER", "SETSLOT", slot, "MIGRATING", toID)
	move := func(key string) { from.Do(c.tb, "MIGRATE", "127.0.0.1", strconv.Itoa(to.port), key, "0", "5000") }
	for _, key := range from.Do(c.tb, "CLUSTER", "GETKEYSINSLOT", slot, "1000").([]any) {
		if isFirst(key.(string)) {
			move(key.(string))
		}
	}

	between()
	WaitFor(c.tb, "all keys have moved", func() bool {
		keys := from.Do(c.tb, "CLUSTER", "GETKEYSINSLOT", slot, "100").([]any)
		for _, key := range keys {
			move(key.(string))
		}

		return len(keys) == 0
	})

	to.Do(c.tb, "CLUSTER", "SETSLOT", slot, "NODE", toID)
	for _, node := range running(c.Servers) {
		if node != to && node.isPrimary() {
			node.Do(c.tb, "CLUSTER", "SETSLOT", slot, "NODE", toID)
		}
	}
}
