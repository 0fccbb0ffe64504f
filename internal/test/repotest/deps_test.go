package repotest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The script finds neither apt-get nor MariaDB in PATH.
func TestDepsReportsMissingServersWithoutApt(t *testing.T) {
	tests := []struct {
		name       string
		hasRedis   bool
		ci         string
		args       []string
		wantCode   int
		wantOutput string
	}{
		{name: "a missing database is skipped", hasRedis: true,
			wantOutput: "mariadb-server, so the tests that need them will be skipped"},
		{name: "the report says how to install it", hasRedis: true, args: []string{"--report"},
			wantOutput: "mariadb-server\n  Homebrew:"},
		{name: "CI requires every database", hasRedis: true, ci: "true",
			wantCode: 1, wantOutput: "mariadb-server\n  Homebrew:"},
		{name: "the full suite in CI requires MySQL", hasRedis: true, ci: "true", args: []string{"others"},
			wantCode: 1, wantOutput: "CI must run the tests on MySQL"},
		{name: "Redis is required", wantCode: 1, wantOutput: "apt-get install --no-install-recommends redis-server"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			programs := map[string]string{"cut": "cut", "env": "env", "grep": "grep", "id": "id", "paste": "paste", "ps": "true"}
			if tt.hasRedis {
				programs["redis-server"] = "true"
			}

			cmd := exec.CommandContext(t.Context(), "bash", append([]string{"scripts/deps.sh"}, tt.args...)...)
			cmd.Env = []string{"PATH=" + linkPrograms(t, programs), "CI=" + tt.ci}

			output, err := cmd.CombinedOutput()

			assert.Equal(t, cmd.ProcessState.ExitCode(), tt.wantCode, err)
			assert.Contains(t, string(output), tt.wantOutput)
		})
	}
}

func TestDepsFailsIfServerVersionCannotBeInstalled(t *testing.T) {
	tests := []struct {
		name       string
		micromamba string // the program that stands in for it
		wantOutput string
	}{
		{name: "micromamba is missing", wantOutput: "can't install redis 6.2.6: micromamba is not in PATH"},
		{name: "the installation fails", micromamba: "false", wantOutput: "can't install redis 6.2.6 from conda-forge"},
		{name: "the server doesn't run", micromamba: "true", wantOutput: "redis 6.2.6 doesn't run"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			programs := map[string]string{"ln": "ln", "mkdir": "mkdir", "rm": "rm"}
			if tt.micromamba != "" {
				programs["micromamba"] = tt.micromamba
				programs["timeout"] = tt.micromamba // macOS has none
			}
			cmd := exec.CommandContext(t.Context(), "bash", "scripts/deps.sh", "--server", "redis", "6.2.6")
			cmd.Env = []string{"PATH=" + linkPrograms(t, programs), "HOME=" + t.TempDir()}

			output, err := cmd.CombinedOutput()

			assert.Equal(t, cmd.ProcessState.ExitCode(), 1, err)
			assert.Contains(t, string(output), tt.wantOutput)
		})
	}
}

// linkPrograms returns a directory with a symlink for each name, which points to the program that the name maps to.
func linkPrograms(t *testing.T, programs map[string]string) string {
	t.Helper()
	bin := t.TempDir()
	for name, target := range programs {
		path, err := exec.LookPath(target)
		require.NoError(t, err)
		require.NoError(t, os.Symlink(path, filepath.Join(bin, name)))
	}
	return bin
}
