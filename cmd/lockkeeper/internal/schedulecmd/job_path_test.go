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
	t.Chdir(root)

	for _, tt := range []struct{ name, settings, want string }{
		{name: "virtualenv", settings: "run: [python], env: {PATH: 'ROOT/venv:ROOT/system'}", want: "starts ROOT/venv/python from the job's PATH, not ROOT/system/python"},
		{name: "only in the job's PATH", settings: "run: [celery], env: {PATH: ROOT/venv}"},
		{name: "relative to dir", settings: "run: [python], dir: ROOT, env: {PATH: venv}", want: "starts ROOT/venv/python from the job's PATH, not ROOT/system/python"},
		{name: "on_failure", settings: "shell: date, on_failure: [python], env: {PATH: ROOT/venv}", want: "starts ROOT/venv/python from the job's PATH, not ROOT/system/python"},
		{name: "empty entry", settings: "run: [python], dir: ROOT/venv, env: {PATH: ':ROOT/system'}", want: "ignores ROOT/venv/python"},
		{name: "relative without dir", settings: "run: [python], env: {PATH: venv}", want: "ignores ROOT/venv/python"},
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
				assert.NotContains(t, r.Stdout, "PATH")
			} else {
				assert.Contains(t, r.Stdout, strings.ReplaceAll(tt.want, "ROOT", root))
			}
		})
	}
}

func TestCommandsSearchTheJobsPathFirst(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	for _, program := range []string{"system/python", "system/backup", "venv/python", "venv/celery", "venv/sh"} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, program)), 0o700))
		script := "#!/bin/sh\necho \"$1 ran " + program + "\" >&2; exit 1\n"
		require.NoError(t, os.WriteFile(filepath.Join(root, program), []byte(script), 0o700))
	}
	f := newFleet(t, strings.ReplaceAll(`  - {name: a, every: 100000h, run: [python, a], on_failure: [python, hook], env: {PATH: ROOT/venv}}
  - {name: b, every: 100000h, run: [celery, b], dir: ROOT, env: {PATH: venv}}
  - {name: c, every: 100000h, run: [backup, c], env: {PATH: ROOT/venv}}
  - {name: d, every: 100000h, shell: python d, env: {PATH: ROOT/venv}}
`, "ROOT", root))
	scheduler := f.startAndWait("PATH=" + root + "/system:" + os.Getenv("PATH"))

	for job, want := range map[string]string{"a": "venv/python", "b": "venv/celery", "c": "system/backup", "d": "venv/python"} {
		f.schedule("trigger --wait", job).Assert(t, cli.ExitFailed, "", job+" ran "+want)
	}

	scheduler.WaitForLog("hook ran venv/python")
	scheduler.WaitForLog("run starts " + root + "/venv/python from the job's PATH")
}
