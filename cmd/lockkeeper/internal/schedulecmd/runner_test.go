package schedulecmd

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFindProgramHidesArguments(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "my app")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "my report"), nil, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "my notes"), nil, 0o600))

	for _, tt := range []struct {
		name, program string
		want          error
	}{
		{name: "arguments", program: "report --token secret", want: errCommandLine},
		{name: "URL", program: "curl https://example.com/secret", want: errCommandLine},
		{name: "assignment", program: "TOKEN=secret ./report", want: errCommandLine},
		{name: "existing program with a space", program: "./my report"},
		{name: "not executable", program: "./my notes", want: fs.ErrPermission},
		{name: "space in the directory only", program: "./report", want: fs.ErrNotExist},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := findProgram(tt.program, dir)

			assert.ErrorIs(t, err, tt.want)
			assert.NotContains(t, fmt.Sprint(err), "secret")
		})
	}
}

func TestCheckWarnsOfMissingCommas(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, run: [echo hello]}]")

	clitest.Run(t, "schedule", "check", "-f", file).Assert(t, cli.ExitOK, "separate the arguments with commas", "")
}

func TestFailedRunNamesMissingInterpreter(t *testing.T) {
	server := redistest.Start(t)
	script := clitest.WriteFile(t, "job.sh", "#!/nowhere/bash\n")
	require.NoError(t, os.Chmod(script, 0o700))

	for setting, command := range map[string]string{"run": "[" + script + "]", "shell": script} {
		t.Run(setting, func(t *testing.T) {
			file := clitest.WriteFile(t, "s.yaml",
				fmt.Sprintf("schedule: %s\njobs: [{name: a, every: 1s, %[1]s: %s}]", setting, command))

			scheduler := clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())

			scheduler.WaitForLog("job.sh needs the interpreter")
		})
	}
}

func TestCheckNamesProgramInRelativePathEntry(t *testing.T) {
	t.Parallel()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.Symlink("/bin/sh", dir+"/migrate"))
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, run: [migrate]}]")
	cmd := clitest.Command(t, []string{"PATH=."}, "schedule", "check", "-f", file)
	cmd.Dir = dir

	r := clitest.RunCommand(t, cmd)

	r.Assert(t, cli.ExitOK, "write its full path: "+dir+"/migrate\n", "")
}

// Under cron, such a job fails because it has no terminal.
func TestJobThatPromptsFails(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, script string }{
		{name: "confirmation", script: "read answer </dev/tty"},
		{name: "password", script: "stty -echo </dev/tty"},
		{name: "exits with 0 on SIGTERM", script: "trap 'exit 0' TERM; head -1 /dev/tty"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, `  - {name: a, every: 100ms, shell: "`+tt.script+`"}`)
			terminal := clitest.NewTerminal(t, f.server)

			terminal.Type("${run% run} schedule run -f " + f.file + "\n")

			terminal.WaitForOutput("waited for the terminal")
			terminal.WaitForOutput("waited for the terminal") // the next run, so the first has ended
			f.schedule("history a").Assert(t, cli.ExitOK, "failed", "")
		})
	}
}
