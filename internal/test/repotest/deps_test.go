package repotest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestDepsWithoutApt runs scripts/deps.sh on a machine that has no apt-get and no MariaDB in PATH.
func TestDepsWithoutApt(t *testing.T) {
	tests := []struct {
		name       string
		hasRedis   bool
		ci         string
		args       []string
		wantCode   int
		wantOutput string
	}{
		{name: "a missing database is skipped", hasRedis: true, wantOutput: "mariadb-server, so the tests that need them will be skipped"},
		{name: "the report says how to install it", hasRedis: true, args: []string{"--report"}, wantOutput: "mariadb-server\n  Homebrew:"},
		{name: "CI requires every database", hasRedis: true, ci: "true", wantCode: 1, wantOutput: "mariadb-server\n  Homebrew:"},
		{name: "Redis is required", wantCode: 1, wantOutput: "apt-get install --no-install-recommends redis-server"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			bin := t.TempDir()
			programs := map[string]string{"cut": "cut", "env": "env", "grep": "grep", "id": "id", "paste": "paste", "ps": "true"}
			if tt.hasRedis {
				programs["redis-server"] = "true"
			}
			for name, target := range programs {
				path, err := exec.LookPath(target)
				require.NoError(t, err)
				require.NoError(t, os.Symlink(path, filepath.Join(bin, name)))
			}

			cmd := exec.CommandContext(t.Context(), "bash", append([]string{"scripts/deps.sh"}, tt.args...)...)
			cmd.Env = []string{"PATH=" + bin, "CI=" + tt.ci}
			output, err := cmd.CombinedOutput()
			assert.Equal(t, cmd.ProcessState.ExitCode(), tt.wantCode, err)
			if !strings.Contains(string(output), tt.wantOutput) {
				t.Errorf("output = %q, want it to contain %q", output, tt.wantOutput)
			}
		})
	}
}
