package schedulecmd

import (
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCheckNotesHiddenShellFailures(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, script string
		wantNote     bool
	}{
		{name: "two lines", script: "dump\nupload\n", wantNote: true},
		{name: "semicolon", script: "cd /srv; upload", wantNote: true},
		{name: "other options", script: "set -u -o pipefail\ndump\nupload", wantNote: true},
		{name: "set -e in a comment", script: "# set -e isn't needed\ndump # it's slow\nupload", wantNote: true},
		{name: "set -e in a string", script: "echo 'set -e'\nupload", wantNote: true},
		{name: "shebang, which sh -c ignores", script: "#!/bin/sh -e\ndump\nupload", wantNote: true},
		{name: "command substitution", script: "file=\"$(dump)\"\nupload $file", wantNote: true},
		{name: "after a here-document", script: "psql <<SQL\nit's\nSQL\nupload", wantNote: true},
		{name: "within a loop", script: "for db in a b; do\n dump $db\n upload $db\ndone", wantNote: true},
		{name: "after a condition", script: "if ready; then dump; fi\nupload", wantNote: true},
		{name: "only one failure handled", script: "dump || exit\ncompress\nupload", wantNote: true},

		{name: "one command", script: "# nightly\n\ndump;\n"},
		{name: "only a comment", script: "# nothing yet"},
		{name: "set -e", script: "set -e\ndump\nupload"},
		{name: "combined options", script: "set -euo pipefail; dump; upload"},
		{name: "separate options", script: "set -x -e\ndump\nupload"},
		{name: "long option", script: "set -o errexit\ndump\nupload"},
		{name: "chain", script: "dump &&\n  # to S3\n  upload"},
		{name: "pipeline", script: "dump |\n  upload"},
		{name: "continued line", script: "dump \\\n  --all \\\n  && upload"},
		{name: "quoted separators", script: "psql -c 'a;\nb' -c \"c;\nd\" \\;"},
		{name: "here-document", script: "psql <<-'SQL'\n\ta;\n\tb;\n\tSQL\n"},
		{name: "subshell", script: "(set -e; dump; upload) | logger"},
		{name: "variables", script: "export PATH=/opt/bin\nDB='a b'\numask 077\ndump"},
		{name: "handled failures", script: "cd /srv || exit 1\ndump || {\n echo failed\n exit 1\n}\nupload"},
		{name: "early exit", script: "[ -e done ] && exit 0\ndump"},
		{name: "saved exit code", script: "dump\ncode=$?\nexit $code"},
		{name: "branches", script: "if a; then\n b\nelif c; then d\nelse\n e\nfi"},
		{name: "case", script: "case $1 in\n a) dump ;;\n *) upload ;;\nesac"},
		{name: "loop with one command", script: "until dump\ndo\n sleep 1\ndone"},
		{name: "background task", script: "dump &\nwait $!"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, shell: "+strconv.Quote(tt.script)+"}]")

			r := clitest.Run(t, "schedule", "check", "-f", file)

			r.Assert(t, cli.ExitOK, "", "")
			assert.Equal(t, strings.Contains(r.Stdout, `begin it with "set -e"`), tt.wantNote, r.Stdout)
			assert.NotContains(t, r.Stdout, "warning")
		})
	}
}

func TestCheckAcceptsSeveralCommandsInCrontabEntry(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "jobs.crontab", "SHELL=sh\n0 3 * * * dump; upload\n")

	r := clitest.Run(t, "schedule", "check", "--crontab", file)

	r.Assert(t, cli.ExitOK, "dump; upload", "")
	assert.NotContains(t, r.Stdout, "set -e")
}
