package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A flush job keeps a canary key in each slot of a cluster.
func TestCanaryKeysAreNotListedAsLocksOrJobs(t *testing.T) {
	testcost.Long(t, "the flush on a cluster")
	t.Parallel()
	const clusterSlots = 16384
	nodes := redistest.StartCluster(t, 3, 0)
	env := []string{"LOCKKEEPER_REDIS=" + clitest.ClusterURL(nodes[0])}
	file := clitest.WriteFile(t, "visits.yaml", "job: visits\ndatabase: sqlite:"+filepath.Join(t.TempDir(), "visits.db")+`
mappings: [{keys: "visit:{id}", scan: {every: 1h}, table: visit, create: true, key: {id: int64}, columns: {n: int64}}]
`)
	clitest.Start(t, env, "flush", "run", "-f", file, "--migrate")
	redistest.WaitFor(t, "each slot has a key", func() bool {
		var keys int64
		for _, node := range nodes {
			keys += node.Do(t, "DBSIZE").(int64)
		}
		return keys > clusterSlots
	})

	for command, want := range map[string]string{
		"ls": "flush:{visits}", "ls --prefix=": "flush:{visits}", "status": "visits", "doctor --json": "no problems found in",
	} {
		t.Run(command, func(t *testing.T) {
			r := clitest.RunWithEnv(t, env, strings.Fields(command)...)

			excerpt := fmt.Sprintf("%.3000s%s", r.Stdout, r.Stderr) // a failure may list thousands of keys
			assert.Equal(t, r.Code, cli.ExitOK, excerpt)
			assert.True(t, strings.Contains(r.Stdout, want), "the output must contain "+want, excerpt)
			assert.Equal(t, strings.Count(r.Stdout, "lk-witness"), 0, excerpt)
		})
	}
}
