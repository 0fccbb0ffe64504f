package schedulecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCheckNotesProgramInTheJobsPath(t *testing.T) {
	root := t.TempDir()
	for link, target := range map[string]string{
		"system/python": "/bin/sh",
		"system/sh":     "/bin/sh",
		"venv/python":   "../system/python", // as python -m venv creates it
		"venv/celery":   "/bin/sh",
		"venv/sh":       "/bin/sh",
		"alias":         "system", // like /bin and /usr/bin
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, link)), 0o700))
		require.NoError(t, os.Symlink(target, filepath.Join(root, link)))
	}
	t.Setenv("PATH", root+"/system")

	for _, tt := range []struct{ name, settings, want string }{
		{name: "virtualenv", settings: "run: [python], env: {PATH: 'ROOT/venv:ROOT/system'}", want: "/venv/python"},
		{name: "only in the job's PATH", settings: "run: [celery], env: {PATH: ROOT/venv}", want: "/venv/celery"},
		{name: "relative to dir", settings: "run: [python], dir: ROOT, env: {PATH: venv}", want: "/venv/python"},
		{name: "on_failure", settings: "shell: date, on_failure: [python], env: {PATH: ROOT/venv}", want: "/venv/python"},
		{name: "no PATH", settings: "run: [python]"},
		{name: "same program first", settings: "run: [python], env: {PATH: 'ROOT/system:ROOT/venv'}"},
		{name: "link to the same directory", settings: "run: [python], env: {PATH: ROOT/alias}"},
		{name: "not in the job's PATH", settings: "run: [python], env: {PATH: ROOT/none}"},
		{name: "full path", settings: "run: [ROOT/venv/python], env: {PATH: ROOT/venv}"},
		{name: "relative path", settings: "run: [./python], dir: ROOT/system, env: {PATH: ROOT/venv}"},
		{name: "shell", settings: "shell: python, env: {PATH: ROOT/venv}"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			settings := strings.ReplaceAll(tt.settings, "ROOT", root)
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, "+settings+"}]")

			r := clitest.Run(t, "schedule", "check", "-f", file)

			r.Assert(t, cli.ExitOK, "", "")
			assert.NotContains(t, r.Stdout, "warning")
			if tt.want == "" {
				assert.NotContains(t, r.Stdout, "job's PATH")
			} else {
				assert.Contains(t, r.Stdout, "job's PATH, write "+root+tt.want+"\n")
			}
		})
	}
}
