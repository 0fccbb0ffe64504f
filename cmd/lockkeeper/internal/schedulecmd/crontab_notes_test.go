package schedulecmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The program runs with a private /etc, like that of a container that mounts its host's /etc/localtime.
func TestMountedZoneFileStopsOnlyANewSchedule(t *testing.T) {
	t.Parallel()
	const tokyo = "/usr/share/zoneinfo/Asia/Tokyo"
	if out, err := exec.Command("unshare", "--mount", "test", "-e", tokyo).CombinedOutput(); err != nil {
		t.Skipf("the test needs tzdata, a mount namespace, and root to make it: %v: %s", err, out)
	}
	const script = "set -e; mount -t tmpfs none /etc; echo Etc/UTC >/etc/timezone; cp " + tokyo + ` /etc/localtime; exec "$@"`
	const entry, problem = "0 9 29 2 * true", "this entry's times are in UTC, but /etc/localtime contains another time zone"
	f := newCrontabFixture(t)
	inContainer := func(command string) *exec.Cmd {
		overwrite(t, f.file, entry)
		program := clitest.Command(t, []string{"TZ="})
		cmd := exec.Command("unshare", append([]string{"--mount", "sh", "-c", script, "sh", program.Path}, f.args(command)...)...)
		cmd.Env = program.Env
		return cmd
	}

	clitest.RunCommand(t, inContainer("schedule check")).Assert(t, cli.ExitUsage, "", ":1:1: "+problem)
	clitest.RunCommand(t, inContainer("schedule run")).Assert(t, cli.ExitUsage, "", ":1:1: "+problem)
	assert.Equal(t, f.server.Do(t, "DBSIZE"), any(int64(0)))

	earlier, job := f.deploy(thisVersion, entry)
	earlier.Stop()
	scheduler := clitest.StartCommand(t, inContainer("schedule run"))
	scheduler.WaitForLog(problem)
	redistest.WaitFor(t, "the job runs", func() bool {
		return clitest.Run(t, "schedule", "trigger", "app/"+job.Name, "--wait", "--redis", f.server.URL()).Code == cli.ExitOK
	})
}

func TestEntryWaitsForTheHomeThatItsCrontabSets(t *testing.T) {
	testcost.Long(t, "the scheduler looks for the directory every 5 s")
	t.Parallel()
	f := newCrontabFixture(t)
	home := filepath.Join(t.TempDir(), "uploads")

	_, job := f.deploy(thisVersion, "HOME="+home, "@yearly touch ran")
	f.run("schedule check").Assert(t, cli.ExitOK, "the working directory "+home+" isn't on this host", "")
	redistest.WaitFor(t, "the health check reports the missing directory", func() bool {
		return strings.Contains(f.run("schedule ls --check").Stdout, "JOB CAN'T RUN")
	})

	require.NoError(t, os.Mkdir(home, 0o700))
	redistest.WaitFor(t, "the entry runs", func() bool { return f.run("schedule trigger --wait "+job.Name).Code == cli.ExitOK })
	_, err := os.Stat(filepath.Join(home, "ran"))
	assert.NoError(t, err)
}

func TestEmptyHomeIsNotedByCheckAndAtStartup(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "app.crontab", "CRON_TZ=UTC\nHOME=/\n@yearly true 1\nHOME=\n@yearly true 2\n@yearly true 3\n")

	check := clitest.Run(t, "schedule", "check", "--crontab", file)
	scheduler := clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--redis", redistest.Start(t).URL())

	check.Assert(t, cli.ExitOK, `app.crontab:5: entries with HOME="" run in /`, "")
	assert.Equal(t, strings.Count(check.Stdout, "note:"), 1)
	scheduler.WaitForLog("app.crontab:5: entries with HOME=")
}

// For Capistrano's layout, see https://capistranorb.com/documentation/getting-started/structure/.
func TestCheckNotesReleaseDirectoryOnce(t *testing.T) {
	t.Parallel()
	entries := func(dir string) string {
		return "0 3 * * * cd " + dir + " && rake purge\n0 4 * * * cd " + dir + " && rake mail\n"
	}
	for _, tt := range []struct {
		name, crontab string
		wantNotes     int
	}{
		{name: "timestamp", crontab: entries("/srv/app/releases/20270104120000"), wantNotes: 1},
		{name: "timestamp with a separator", crontab: entries("/srv/releases/20270104-120000/web"), wantNotes: 1},
		{name: "commit", crontab: entries("/srv/releases/" + strings.Repeat("0a", 20)), wantNotes: 1},
		{name: "symlink", crontab: entries("/srv/app/current")},
		{name: "year", crontab: entries("/srv/releases/2027")},
		{name: "variable line", crontab: "APP=/srv/app/releases/20270104120000\n" + entries("$APP")},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "app.crontab", "CRON_TZ=UTC\n"+tt.crontab)

			r := clitest.Run(t, "schedule", "check", "--crontab", file)

			r.Assert(t, cli.ExitOK, "", "")
			assert.Equal(t, strings.Count(r.Stdout, `such as the "current" symlink`), tt.wantNotes, r.Stdout)
			assert.NotContains(t, r.Stdout, "warning")
		})
	}
}
