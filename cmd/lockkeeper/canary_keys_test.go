package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestWitnessesAreNoLocks: a flush has a key in each slot of a cluster. No command takes it for a lock or a job.
func TestWitnessesAreNoLocks(t *testing.T) {
	testcost.Long(t, "the flush on a cluster")
	t.Parallel()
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
		return keys > 16384
	})
	for command, want := range map[string]string{
		"ls": "flush:{visits}", "ls --prefix=": "flush:{visits}", "status": "visits", "doctor --json": "no problems found in",
	} {
		r := clitest.RunWithEnv(t, env, strings.Fields(command)...)
		if r.Code != cli.ExitOK || !strings.Contains(r.Stdout, want) || strings.Contains(r.Stdout, "lk-witness") {
			t.Errorf("%s: exit code %d, want %q and no witness in\n%.3000s%s", command, r.Code, want, r.Stdout, r.Stderr)
		}
	}
}
