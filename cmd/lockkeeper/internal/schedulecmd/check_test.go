package schedulecmd

import (
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCheckPointsOutSuspectCommands(t *testing.T) {
	t.Parallel()
	script := clitest.WriteFile(t, "job.sh", "#!/bin/sh\r\n")
	require.NoError(t, os.Chmod(script, 0o700))

	for _, tt := range []struct{ name, settings, want string }{
		{name: "missing program", settings: "run: [/nowhere/report]", want: "/nowhere/report isn't on this host"},
		{name: "missing directory", settings: "run: [date], dir: /nowhere", want: "directory /nowhere isn't on"},
		{name: "CRLF script", settings: "shell: " + script, want: "CRLF"},
		{name: "redirection", settings: `run: [date, ">", log]`, want: `replace "run" with "shell"`},
		{name: "pipe in a hook", settings: `run: [date], on_failure: [date, "|", wc]`, want: `"|" is passed`},
		{name: "nested run", settings: "semaphore: db, run: [lockkeeper, run, --slots, 2, db, --, date]", want: "remove the nested"},
		{name: "nested run in a shell", settings: `semaphore: db, shell: "cd / && /bin/lockkeeper --redis $R run 'db' -- date"`, want: "remove the nested"},
		{name: "nested run with --shell", settings: `semaphore: db, shell: "lockkeeper run --shell 'date; date' db"`, want: "remove the nested"},
		{name: "twice nested run", settings: "semaphore: db, shell: lockkeeper run a -- lockkeeper run db -- date", want: "remove the nested"},
		{name: "nested run on another lock", settings: "semaphore: db, shell: set -e; lockkeeper run db2 -- echo db; echo db"},
		{name: "operators within arguments", settings: `run: [echo, "a > b", "a|b", ">=3", ";"]`},
		{name: "shell command", settings: `shell: "> /tmp/log"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\nsemaphores: {db: 2}\n"+
				"jobs: [{name: other, every: 1h, semaphore: db, run: [date]}, {name: a, every: 1h, "+tt.settings+"}]")

			r := clitest.Run(t, "schedule", "check", "-f", file)

			r.Assert(t, cli.ExitOK, tt.want, "")
			if tt.want == "" {
				assert.NotContains(t, r.Stdout, "note")
				assert.NotContains(t, r.Stdout, "warning")
			}
		})
	}
}
