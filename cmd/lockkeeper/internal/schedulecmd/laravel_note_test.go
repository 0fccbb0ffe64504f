package schedulecmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The entry comes from https://laravel.com/docs/5.7/scheduling, "Starting The Scheduler".
func TestCheckNotesLaravelScheduler(t *testing.T) {
	t.Parallel()
	const artisan = "cd /srv/app && php artisan schedule:run"
	const inBackground = "; give slow tasks runInBackground(); "

	for _, tt := range []struct{ name, entry, settings, want string }{
		{name: "plain", entry: artisan, want: inBackground},
		{name: "redirected", entry: artisan + " >> /dev/null 2>&1", want: inBackground},
		{name: "redirected by bash", entry: artisan + " &>/dev/null", want: inBackground},
		{name: "followed by a command", entry: artisan + "&& date", want: inBackground},
		{name: "waits", entry: artisan + " & wait", want: "remove wait"},
		{name: "run", settings: "run: [php, artisan, 'schedule:run']", want: "move the job to a crontab"},
		{name: "shell would kill it", settings: "shell: '" + artisan + " &'", want: "move the job to a crontab"},
		{name: "background", entry: artisan + " >> /dev/null 2>&1 &"},
		{name: "background in a subshell", entry: "(" + artisan + "&) # tasks"},
		{name: "flock", entry: "flock -n /tmp/lock php artisan schedule:run"},
		{name: "setsid", settings: "run: [setsid, -f, php, artisan, 'schedule:run']"},
		{name: "other command", entry: artisan + "-report"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			flag, content := "--crontab", "CRON_TZ=UTC\n* * * * * "+tt.entry+"\n"
			if tt.settings != "" {
				flag, content = "--file", "schedule: s\njobs: [{name: a, every: 1m, "+tt.settings+"}]"
			}

			r := clitest.Run(t, "schedule", "check", flag, clitest.WriteFile(t, "s", content))

			r.Assert(t, cli.ExitOK, tt.want, "")
			assert.Equal(t, strings.Contains(r.Stdout, "skip the tasks of later minutes"), tt.want != "", r.Stdout)
			assert.NotContains(t, r.Stdout, "warning")
		})
	}
}

// A script stands in for php, with a slow task that fails.
func TestLaravelEntryInTheManualOverlapsAndFinishes(t *testing.T) {
	testcost.Long(t, "the polls for background processes")
	clitest.RequireProgram(t, "timeout")
	manual := clitest.ReadFile(t, "../../../../docs/reference/crontabs.md")
	entry := regexp.MustCompile(`(?m)^\* \* \* \* \* (.* schedule:run .*)$`).FindStringSubmatch(manual)
	require.Len(t, entry, 2)
	app := t.TempDir()
	const php = "#!/bin/sh\necho began >>log; until [ -e go ]; do sleep 0.1; done; sleep 1; echo ended >>log; exit 1\n"
	require.NoError(t, os.WriteFile(filepath.Join(app, "php"), []byte(php), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(app, "log"), nil, 0o600))
	command := strings.ReplaceAll(entry[1], "/srv/app", app)
	file := clitest.WriteFile(t, "app.crontab", "CRON_TZ=UTC\n0 0 29 2 * "+command+"\n") // only triggers start it
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL(), "PATH=" + app + ":" + os.Getenv("PATH")}
	check := clitest.Run(t, "schedule", "check", "--crontab", file)
	job := regexp.MustCompile(`(\S+): cron `).FindStringSubmatch(check.Stdout)
	require.Len(t, job, 2, check.Stdout)
	assert.NotContains(t, check.Stdout, "note")
	scheduler := clitest.Start(t, env, "schedule", "run", "--crontab", file, "--finish", "1h")
	redistest.WaitFor(t, "the scheduler is registered", func() bool {
		return clitest.RunWithEnv(t, env, "schedule", "ls", "--crontab", file, "--check").Code == cli.ExitOK
	})

	for range 2 {
		clitest.RunWithEnv(t, env, "schedule", "trigger", "--crontab", file, job[1], "--wait").Assert(t, cli.ExitOK, "", "")
	}
	redistest.WaitFor(t, "both tasks are running", func() bool { return clitest.ReadFile(t, app+"/log") == "began\nbegan\n" })
	scheduler.SendSignal(syscall.SIGTERM)
	require.NoError(t, os.WriteFile(filepath.Join(app, "go"), nil, 0o600))

	assert.Equal(t, scheduler.WaitForExit(), cli.ExitOK)
	assert.Equal(t, clitest.ReadFile(t, app+"/log"), "began\nbegan\nended\nended\n")
}
