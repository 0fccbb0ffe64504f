package schedulecmd

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The crontab's lines run as they would under cron.
func TestAllCommandsAcceptCrontab(t *testing.T) {
	t.Parallel()
	clitest.RequireProgram(t, "/bin/bash")
	server := redistest.Start(t)
	home := t.TempDir()
	file := clitest.WriteFile(t, "ann.cron", `MAILTO=ann
CRON_TZ=Europe/Berlin
HOME=`+home+`
SHELL=/bin/bash
WHO="$USER "
0 0 1 1 * echo 50\% > there; echo "$WHO$SHELL $USER ${BASH_VERSION:+bash}"; exit 3
`)
	run := func(verb string, more ...string) clitest.Result {
		t.Helper()
		args := append(strings.Fields("schedule "+verb), "--crontab", file, "--redis", server.URL())
		return clitest.Run(t, append(args, more...)...)
	}

	r := run("check")
	r.Assert(t, cli.ExitOK, "schedule ann: ", "")
	r.Assert(t, cli.ExitOK, "note: "+file+":1: no mail is sent to ann; ", "")
	_, job, _ := strings.Cut(r.Stdout, "\n\n")
	job, _, _ = strings.Cut(job, ":")
	assertPrefix(t, job, "echo-")
	startHint := "start one: lockkeeper schedule run --crontab " + file + " --name ann --redis " + server.URL() + "\n"
	run("trigger "+job).Assert(t, cli.ExitFailed, "", startHint)

	process := clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--redis", server.URL())
	process.WaitForLog("msg=started schedule=ann jobs=1")
	redistest.WaitFor(t, "the scheduler is registered", func() bool {
		return strings.HasPrefix(run("ls").Stdout, "OK: 1 process runs 1 job")
	})

	me, err := user.Current()
	require.NoError(t, err)
	output := "$USER /bin/bash " + me.Username + " bash\n" // cron doesn't expand the $USER in WHO
	run("trigger "+job, "--wait").Assert(t, cli.ExitFailed, "", ": failed: exit code 3\n    "+output)
	assert.Equal(t, clitest.ReadFile(t, filepath.Join(home, "there")), "50%\n")

	run("history "+job).Assert(t, cli.ExitOK, " failed ", "")
	resumeHint := "is paused until you run lockkeeper schedule resume " + job + " --crontab "
	run("pause "+job, "--reason", "x").Assert(t, cli.ExitOK, resumeHint, "")
	run("resume "+job).Assert(t, cli.ExitOK, " resumed\n", "")
	clitest.Run(t, "__complete", "schedule", "trigger", "--crontab", file, "").Assert(t, cli.ExitOK, job+"\n", "")
	process.Stop()
}

func TestCheckValidatesCrontabFlags(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "a b.cron", "CRON_TZ=UTC\n@daily date\n")
	check := func(args ...string) clitest.Result {
		return clitest.Run(t, append([]string{"schedule", "check"}, args...)...)
	}

	const badName = `name "a b": must be 1 to 100 bytes, without whitespace or any of the characters {}/; ` +
		"set the schedule name with --name NAME"
	check("--crontab", file).Assert(t, cli.ExitUsage, "", badName)
	check("--crontab", file, "--name", "a").Assert(t, cli.ExitOK, "schedule a: ", "")
	check("--crontab", file, "-f", file).Assert(t, cli.ExitUsage, "", "-f and --crontab are mutually exclusive")
	check("-f", file, "--name", "a").Assert(t, cli.ExitUsage, "", "--name requires --crontab")
	check("--crontab", file+"x").Assert(t, cli.ExitUsage, "", "--crontab "+file+"x: no such file or directory")
}

func TestGenericCrontabNeedsAName(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for base, name := range map[string]string{"crontab": "crontab", "cron.txt": "cron", "root.crontab": "root"} {
		t.Run(base, func(t *testing.T) {
			file := clitest.WriteFile(t, base, "CRON_TZ=UTC\n@yearly date\n")
			run := func(command string) clitest.Result {
				return clitest.Run(t, append(strings.Fields("schedule "+command), "--crontab", file, "--redis", server.URL())...)
			}

			advice := "pass --name " + name + " to keep an existing schedule"
			run("check").Assert(t, cli.ExitUsage, "", advice)
			run("run").Assert(t, cli.ExitUsage, "", advice)
			run("check --name "+name).Assert(t, cli.ExitOK, "schedule "+name+": ", "")
			run("ls").Assert(t, cli.ExitOK, " --name "+name, "")
		})
	}
}

func TestCheckReadsUTF16Crontab(t *testing.T) {
	t.Parallel()
	var encoded []byte
	for _, c := range utf16.Encode([]rune("\uFEFFCRON_TZ=UTC\r\n@daily date\r\n")) {
		encoded = append(encoded, byte(c), byte(c>>8))
	}
	file := clitest.WriteFile(t, "windows", string(encoded))

	clitest.Run(t, "schedule", "check", "--crontab", file).Assert(t, cli.ExitOK, "runs   /bin/sh -c date\n", "")
}

func TestCrontabPathDeterminesNameAndUser(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]config.Crontab{
		"/etc/crontab":                 {Name: "crontab", HasUsers: true},
		"/etc/cron.d/e2scrub_all":      {Name: "e2scrub_all", HasUsers: true},
		"/etc/other":                   {Name: "other"},
		"/var/spool/cron/crontabs/ann": {Name: "ann", User: "ann"},
		"/var/spool/cron/ann":          {Name: "ann", User: "ann"},
		"/home/ann/my.cron":            {Name: "my"},
	} {
		t.Run(path, func(t *testing.T) {
			var got config.Crontab
			applyPathDefaults(&got, path)
			assert.Equal(t, got.Name, want.Name)
			assert.Equal(t, got.User, want.User)
			assert.Equal(t, got.HasUsers, want.HasUsers)
		})
	}
}

func TestLocalZoneResolvesTZToNamedZone(t *testing.T) {
	t.Parallel()
	for tz, want := range map[string]string{
		"Europe/Berlin":                   "Europe/Berlin",
		":/usr/share/zoneinfo/Asia/Tokyo": "Asia/Tokyo",
		"Etc/UTC":                         "UTC",
	} {
		t.Run(tz, func(t *testing.T) {
			got := localZone(tz)
			require.NotEqual(t, got, nil)
			assert.Equal(t, got.String(), want)
		})
	}

	assert.Equal(t, localZone("EST5EDT4,M3"), nil)
	assert.NotEqual(t, localZone(""), time.Local, "the zone must have a name")
}

// Only root can run other users' lines, and they don't inherit its environment.
func TestCrontabLineRunsAsItsUser(t *testing.T) {
	t.Parallel()
	_, err := withCronDefaults(&config.Command{Line: new(config.CronLine), User: "no such user"})
	assert.Error(t, err)

	if os.Getuid() != 0 {
		_, err := withCronDefaults(&config.Command{Line: new(config.CronLine), User: "root"})
		assert.ErrorContains(t, err, "only root can switch users")
		return
	}

	job := &config.Command{Line: new(config.CronLine), User: "nobody", Args: []string{"/bin/sh", "-c", "id"}}
	job.Env = []string{"A=b"}
	resolved, err := withCronDefaults(job)
	require.NoError(t, err)
	require.NotEqual(t, resolved.Account, nil)
	require.NotEqual(t, resolved.Dir, "")
	require.Equal(t, job.Account, nil, "the original must not be modified")

	runner := &jobRunner{App: cli.NewApp(nil, nil, nil, []string{"PATH=/bin", "SECRET=1", "HOME=/root"})}
	env := strings.Join(runner.commonEnv(resolved), " ")
	assert.NotContains(t, env, "SECRET")
	assert.NotContains(t, env, "/root")
	assertPrefix(t, env, "PATH=/bin SHELL=/bin/sh HOME=")
	assertSuffix(t, env, "USER=nobody A=b")

	server := redistest.Start(t)
	file := clitest.WriteFile(t, "system", "CRON_TZ=UTC\n@yearly nobody id -un; id -G; exit 3\n")
	args := []string{"--crontab", file, "--crontab-users", "--redis", server.URL()}
	process := clitest.Start(t, nil, append([]string{"schedule", "run"}, args...)...)
	process.WaitForLog("started")
	name := strings.Split(clitest.Run(t, append([]string{"schedule", "check"}, args...)...).Stdout, "\n\n")[1]
	name, _, _ = strings.Cut(name, ":")
	redistest.WaitFor(t, "the scheduler is registered", func() bool {
		return strings.HasPrefix(clitest.Run(t, append([]string{"schedule", "ls"}, args...)...).Stdout, "OK: ")
	})

	r := clitest.Run(t, append([]string{"schedule", "trigger", name, "--wait"}, args...)...)
	r.Assert(t, cli.ExitFailed, "", "exit code 3\n    nobody\n    "+resolved.Account.Gid+"\n")
}

func TestReloadAcceptsCrontabWhoseOnlyEntryIsCommentedOut(t *testing.T) {
	testcost.Long(t, "the tests that wait for a file to settle")
	t.Parallel()
	const zone, entry = "CRON_TZ=UTC\n", "0 0 29 2 * true\n"
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "app", zone+entry)
	scheduler := clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--reload", "--redis", server.URL())
	scheduler.WaitForLog("jobs=1")

	overwrite(t, file, zone+"# "+entry)

	scheduler.WaitForLog("every entry is commented out")
	scheduler.WaitForLog("reloaded")
}

func TestCommentedOutCrontabSurvivesRestart(t *testing.T) {
	t.Parallel()
	const zone, first, second = "CRON_TZ=UTC\n", "0 0 29 2 * true\n", "0 0 29 2 * date\n"
	const truncated = zone + "# " + first
	const commentedOut = truncated + "# disabled: " + second
	f := newFleet(t, quietJob)
	file := clitest.WriteFile(t, "nightly.crontab", zone+first+second+"@yearly echo deleted\n")
	run := []string{"schedule", "run", "--crontab", file, "--reload", "--redis", f.server.URL()}
	scheduler := clitest.Start(t, nil, run...)
	reload := func(text, wantLog string) {
		overwrite(t, file, text)
		scheduler.SendSignal(syscall.SIGHUP)
		scheduler.WaitForLog(wantLog)
	}
	f.waitForScheduler(scheduler)
	reload(zone+first+second, "msg=reloaded schedule=nightly jobs=2")
	reload(commentedOut, "msg=reloaded schedule=nightly jobs=0")
	scheduler.Stop()

	overwrite(t, file, truncated)
	clitest.Run(t, run...).Assert(t, cli.ExitUsage, "", "contains no commands")

	// After a reboot, the scheduler may start before Redis.
	overwrite(t, file, commentedOut)
	f.server.Do(t, "SAVE")
	f.server.Kill()
	scheduler = clitest.Start(t, nil, run...)
	scheduler.WaitForLog("waiting for Redis")
	f.server.Restart()
	f.waitForScheduler(scheduler)

	f.scheduleWithoutFile("ls --check --crontab", file).Assert(t, cli.ExitOK, "OK", "")
	reload(commentedOut+"# until Monday\n", "msg=reloaded schedule=nightly jobs=0")
	reload(truncated, "reload failed")
	reload(zone+first, "msg=reloaded schedule=nightly jobs=1")
}

func TestSchedulerRunsAllEntriesButTheOneWithABarePercent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)
	file := clitest.WriteFile(t, "nightly.crontab", "CRON_TZ=UTC\n@yearly date +%s\n@yearly true\n")
	f.waitForScheduler(clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--redis", f.server.URL()))
	s, err := config.ParseCrontab([]byte(clitest.ReadFile(t, file)), file, config.Crontab{Name: "nightly"})
	require.NoError(t, err)

	clitest.Run(t, "schedule", "check", "--crontab", file).Assert(t, cli.ExitUsage, "", ":2:15: an unescaped %")
	f.scheduleWithoutFile("trigger --wait --crontab", file, s.Jobs[1].Name).Assert(t, cli.ExitOK, "", "")
	redistest.WaitFor(t, "the health check fails, and names the line", func() bool {
		r := f.scheduleWithoutFile("ls --check --crontab", file)
		return r.Code == cli.ExitFailed && strings.Contains(r.Stdout, "no scheduler can run it: nightly.crontab:2: an unescaped %")
	})
}
