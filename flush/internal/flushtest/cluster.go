package flushtest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A Cluster is a Redis Cluster of three primaries, with a client.
type Cluster struct {
	Nodes  []*redistest.Server
	Client *redis.ClusterClient
}

// StartCluster starts a Cluster for one test.
func StartCluster(t *testing.T) *Cluster {
	c := &Cluster{Nodes: redistest.StartCluster(t, 3, 0)}
	addrs := make([]string, len(c.Nodes))
	for i, node := range c.Nodes {
		addrs[i] = node.Addr()
	}

	c.Client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, ContextTimeoutEnabled: true, ReadTimeout: Timeout, DialTimeout: Timeout})
	t.Cleanup(func() {
		assert.NoError(t, c.Client.Close())
	})

	return c
}

// RunOnCluster runs subtests sequentially on a shared cluster, which it empties before each one.
func RunOnCluster(t *testing.T, tests map[string]func(*testing.T, *Cluster)) {
	t.Helper()
	c := StartCluster(t)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			for _, node := range c.Nodes {
				node.Do(t, "FLUSHALL")
			}
			test(t, c)
		})
	}
}

// NodeOf returns the index of the node that initially owned the key's slot.
func (c *Cluster) NodeOf(key string) int { return int(script.Slot(key)) * 3 / 16384 }

// RestartNode restarts a node and waits until every node accepts requests. After a slow restart, the other nodes
// consider the cluster down too.
func (c *Cluster) RestartNode(t *testing.T, restarted *redistest.Server) {
	t.Helper()
	restarted.Restart()
	for _, node := range slices.Concat([]*redistest.Server{restarted}, c.Nodes) {
		redistest.WaitFor(t, "the cluster works again", func() bool {
			return strings.Contains(fmt.Sprint(node.Try("CLUSTER", "INFO")), "cluster_state:ok")
		})
	}
}

// MoveSlot migrates the key's slot to another node. It calls f after the keys have moved but before the slot is
// reassigned, while the old node redirects clients to the new one.
func (c *Cluster) MoveSlot(t *testing.T, key string, f func()) {
	t.Helper()
	slot := strconv.Itoa(int(script.Slot(key)))
	from := c.Nodes[c.NodeOf(key)]
	to := c.Nodes[(c.NodeOf(key)+1)%3]
	fromID := from.Do(t, "CLUSTER", "MYID").(string)
	toID := to.Do(t, "CLUSTER", "MYID").(string)
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", fromID)
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", toID)
	migrate := []string{"MIGRATE", "127.0.0.1", strconv.Itoa(to.Port()), "", "0", fmt.Sprint(Timeout.Milliseconds()), "KEYS"}
	for _, k := range from.Do(t, "CLUSTER", "GETKEYSINSLOT", slot, "100").([]any) {
		migrate = append(migrate, k.(string))
	}

	from.Do(t, migrate...)
	f()
	for _, node := range []*redistest.Server{to, from, c.Nodes[(c.NodeOf(key)+2)%3]} {
		node.Do(t, "CLUSTER", "SETSLOT", slot, "NODE", toID)
	}
}
