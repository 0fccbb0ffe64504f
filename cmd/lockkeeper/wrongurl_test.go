package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

// TestWrongTopology: who names a node of a cluster as a single server, or the other way round, is told the
// right URL.
func TestWrongTopology(t *testing.T) {
	t.Parallel()
	node, alone := redistest.StartCluster(t, 2, 0)[0], redistest.Start(t)
	for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		r := clitest.Run(t, "run", name, "--redis", node.URL(), "--", "true")
		if r.Code == cli.ExitOK {
			continue // this node has its slot
		}
		r.Want(t, cli.ExitUnavailable, "", "; it is a Redis Cluster node: use --redis redis-cluster://"+node.Addr())
		clitest.Run(t, "run", name, "--redis", clitest.ClusterURL(node), "--", "true").Want(t, cli.ExitOK, "", "")
		clitest.Run(t, "run", name, "--redis", "redis-cluster://"+alone.Addr(), "--", "true").
			Want(t, cli.ExitUnavailable, "", "; it is not a cluster: use --redis redis://"+alone.Addr())
		alone.Kill()
		clitest.Run(t, "ls", "--redis", "redis-cluster://"+alone.Addr()).Want(t, cli.ExitUnavailable, "", "; none of the nodes in the URL responded\n")
		return
	}
	t.Error("one node of two has the slots of all names")
}
