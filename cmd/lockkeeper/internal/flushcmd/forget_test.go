package flushcmd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestForgetRequiresStoppedJobAndConfirmation(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "ttl: 1h\n").Migrate()
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	byName := []string{"flush", "forget", "players", "--yes", "--redis", env.Server.URL()}

	env.Flush("forget", "--yes").Assert(t, cli.ExitFailed, "", "still running")

	worker.Stop()
	env.App.SetPoints(1, 10)

	env.Flush("forget").Assert(t, cli.ExitUsage, "", "--yes")
	env.Flush("forget", "other", "--yes").Assert(t, cli.ExitUsage, "", "either one job name or -f")
	clitest.Run(t, byName...).Assert(t, cli.ExitOK, "leaving 1 dirty or parked key unflushed", "")
	clitest.Run(t, byName...).Assert(t, cli.ExitUsage, "", "not found")
}

func TestPrefixWithTrailingDigitGetsWarningsOnCluster(t *testing.T) {
	t.Parallel()
	const warning = "prefix ends in a digit"
	cluster := clitest.ClusterURL(redistest.StartCluster(t, 1, 0)...)
	tests := []struct {
		name, url, prefix string
		wantWarning       bool
	}{
		{name: "digit on a cluster", url: cluster, prefix: "shop2", wantWarning: true},
		{name: "colon on a cluster", url: cluster, prefix: "shop2:"},
		{name: "digit on one server", url: redistest.Start(t).URL(), prefix: "shop2"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			env := []string{"LOCKKEEPER_REDIS=" + tt.url, "LOCKKEEPER_PREFIX=" + tt.prefix}
			file := clitest.WriteFile(t, "pages.yaml", "job: pages\ndatabase: sqlite:"+filepath.Join(t.TempDir(), "pages.db")+`
mappings:
  - {keys: "page:{id}", scan: {every: 1h}, table: page, create: true, key: {id: int64}, columns: {hits: int64}}
`)

			worker := clitest.Start(t, env, "flush", "run", "-f", file, "--migrate")
			worker.WaitForLog("term began")
			worker.Stop()
			forget := clitest.RunWithEnv(t, env, "flush", "forget", "pages", "--yes")

			assert.Equal(t, strings.Contains(worker.Stderr(), warning), tt.wantWarning, worker.Stderr())
			assert.Equal(t, strings.Contains(forget.Stderr, warning), tt.wantWarning, forget.Stderr)
			assert.Equal(t, forget.Code, cli.ExitOK)
		})
	}
}
