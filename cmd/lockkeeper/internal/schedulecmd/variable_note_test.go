package schedulecmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCheckNotesLiteralVariables(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, settings, want string }{
		{name: "env", settings: `run: [date], env: {TOKEN: "s3cret${api_token}"}`, want: "the $ in env TOKEN"},
		{name: "env of a shell job", settings: `shell: date, env: {PATH: "/opt/bin:$PATH"}`, want: "the $ in env PATH"},
		{name: "default value", settings: `run: [date], env: {A: "${B:-s3cret}"}`, want: "the $ in env A"},
		{name: "argument", settings: `run: [touch, "backup-$STAGE.sql"]`, want: "the $ in item 2 of run"},
		{name: "command substitution", settings: `run: [touch, "$(date +%F).sql"]`, want: "the $ in item 2 of run"},
		{name: "option without a script", settings: `run: [echo, -e, "A=$AB"]`, want: "the $ in item 3 of run"},
		{name: "before a shell", settings: `run: [env, "A=$AB", sh, -c, date]`, want: "the $ in item 2 of run"},
		{name: "argument of a script file", settings: `run: [sh, backup.sh, $TOKEN]`, want: "the $ in item 3 of run"},
		{name: "hook", settings: `run: [date], on_failure: [echo, $LOCKKEEPER_JOB]`, want: "item 2 of on_failure"},
		{name: "home directory", settings: `run: [date], dir: ~/app`, want: "~ and $ aren't expanded"},
		{name: "variable in dir", settings: `run: [date], dir: $HOME/app`, want: "~ and $ aren't expanded"},

		{name: "shell", settings: `shell: "echo ${HOME} $(date)"`},
		{name: "explicit shell", settings: `run: [/bin/sh, -ec, "echo $HOME"]`},
		{name: "shell with a long option", settings: `run: [sh, --login, -ec, "$BACKUP"]`},
		{name: "wrapped interpreter", settings: `run: [env, awk, "{print $NF}"]`},
		{name: "script of another program", settings: `run: [echo, -c, "DO $BODY$ BEGIN END $BODY$"]`},
		{name: "other uses of $", settings: `run: [echo, "^a$", "$5", '{"$set": 1}'], env: {A: pa$$word}`},

		// See crypt(5), and django/contrib/auth/hashers.py.
		{name: "bcrypt hash", settings: `run: [date], env: {A: "ann:$2y$10$ABCDEF.GHIJ"}`},
		{name: "Django hash", settings: `run: [date], env: {A: "pbkdf2_sha256$600000$SALT$QUJD"}`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, "+tt.settings+"}]")

			r := clitest.Run(t, "schedule", "check", "-f", file)

			r.Assert(t, cli.ExitOK, "", "")
			assert.NotContains(t, r.Stdout, "s3cret")
			assert.NotContains(t, r.Stdout, "warning")
			if tt.want == "" {
				assert.NotContains(t, r.Stdout, "note")
				return
			}

			assert.Equal(t, strings.Count(r.Stdout, "note"), 1, r.Stdout)
			assert.Contains(t, r.Stdout, tt.want)
		})
	}
}
