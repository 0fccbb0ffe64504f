package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// The user passes a cluster node as a standalone server, or the other way around.
func TestWrongTopologySuggestsCorrectURL(t *testing.T) {
	t.Parallel()
	node := redistest.StartCluster(t, 2, 0)[0]
	standalone := redistest.Start(t)

	for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		r := clitest.Run(t, "run", name, "--redis", node.URL(), "--", "true")
		if r.Code == cli.ExitOK {
			continue // this node owns the lock's slot
		}

		r.Assert(t, cli.ExitUnavailable, "", "; it is a Redis Cluster node: use --redis redis-cluster://"+node.Addr())
		clitest.Run(t, "run", name, "--redis", clitest.ClusterURL(node), "--", "true").Assert(t, cli.ExitOK, "", "")
		clitest.Run(t, "run", name, "--redis", "redis-cluster://"+standalone.Addr(), "--", "true").
			Assert(t, cli.ExitUnavailable, "", "; it is not a cluster: use --redis redis://"+standalone.Addr())

		standalone.Kill()
		clitest.Run(t, "ls", "--redis", "redis-cluster://"+standalone.Addr()).
			Assert(t, cli.ExitUnavailable, "", "; none of the nodes in the URL responded\n")
		return
	}
	t.Error("all locks hash to the first node, want at least one on the other")
}

// redis-cli -u accepts redis://PASSWORD@host, so users paste such URLs.
func TestPasswordInPlaceOfUsernameIsExplainedAndHidden(t *testing.T) {
	t.Parallel()
	const password = "Invented7"
	server := redistest.Start(t)
	address := "@" + server.Addr()
	clitest.Run(t, "ls", "--redis", "redis://unused"+address).Assert(t, cli.ExitOK, "", "")

	server.Do(t, "CONFIG", "SET", "requirepass", password)
	for _, env := range [][]string{nil, {"LOCKKEEPER_REDIS_PASSWORD=" + password}} {
		for _, userinfo := range []string{password, password + ":"} {
			for _, command := range []string{"ls", "doctor", "status"} {
				r := clitest.RunWithEnv(t, env, command, "--redis", "redis://"+userinfo+address)
				r.Assert(t, cli.ExitUnavailable, "", "use redis://:PASSWORD@")
				assert.NotContains(t, r.Stdout+r.Stderr, password, command)
			}
		}
	}

	clitest.Run(t, "ls", "--redis", "redis://:"+password+address).Assert(t, cli.ExitOK, "", "")
}

func TestRelativeSQLitePathAfterThreeSlashes(t *testing.T) {
	t.Parallel()
	players, _ := clitest.PlayersFile(t)
	env := []string{"LOCKKEEPER_DATABASE=sqlite:///./missing/app.db"}
	const advice = "for a relative path, use sqlite:./missing/app.db"

	clitest.RunWithEnv(t, env, "flush", "check", "-f", players).Assert(t, cli.ExitOK, "player", advice)
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", players).
		Assert(t, cli.ExitUnavailable, "", "can't create the file: sqlite:///./missing/app.db means")
}
