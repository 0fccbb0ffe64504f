package schedulecmd

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// All commands take a crontab, and its lines run as under cron.
func TestScheduleCrontab(t *testing.T) {
	t.Parallel()
	clitest.RequireProgram(t, "/bin/bash")
	server, home := redistest.Start(t), t.TempDir()
	file := clitest.WriteFile(t, "ann.cron", `MAILTO=ann
CRON_TZ=Europe/Berlin
HOME=`+home+`
SHELL=/bin/bash
WHO="$USER "
0 0 1 1 * cat > there; echo "$WHO$SHELL $USER ${BASH_VERSION:+bash}"; exit 3%one%two 50\%
`)
	run := func(verb string, more ...string) clitest.Result {
		t.Helper()
		return clitest.Run(t, append(append([]string{"schedule"}, strings.Fields(verb)...), append([]string{"--crontab", file, "--redis", server.URL()}, more...)...)...)
	}
	r := run("check")
	r.Assert(t, cli.ExitOK, "schedule ann: ", "")
	r.Assert(t, cli.ExitOK, "note: "+file+":1: no mail is sent to ann; ", "")
	_, job, _ := strings.Cut(r.Stdout, "\n\n")
	job, _, _ = strings.Cut(job, ":")
	if !strings.HasPrefix(job, "cat-") {
		t.Fatalf("the job is %q", job)
	}
	run("trigger "+job).Assert(t, cli.ExitFailed, "", "start one: lockkeeper schedule run --crontab "+file+" --name ann --redis "+server.URL()+"\n")
	process := clitest.Start(t, nil, "schedule", "run", "--crontab", file, "--redis", server.URL())
	process.WaitForLog("msg=started schedule=ann jobs=1")
	redistest.WaitFor(t, "others see the process", func() bool { return strings.HasPrefix(run("ls").Stdout, "OK: 1 process runs 1 job") })
	me, err := user.Current()
	require.NoError(t, err)
	run("trigger "+job, "--wait").Assert(t, cli.ExitFailed, "", ": failed: exit code 3\n    $USER /bin/bash "+me.Username+" bash\n") // a variable stays as it is written
	assert.Equal(t, clitest.ReadFile(t, filepath.Join(home, "there")), "one\ntwo 50%\n")
	run("history "+job).Assert(t, cli.ExitOK, " failed ", "")
	run("pause "+job, "--reason", "x").Assert(t, cli.ExitOK, "is paused until you run lockkeeper schedule resume "+job+" --crontab ", "")
	run("resume "+job).Assert(t, cli.ExitOK, " resumed\n", "")
	clitest.Run(t, "__complete", "schedule", "trigger", "--crontab", file, "").Assert(t, cli.ExitOK, job+"\n", "")
	process.Stop()
}

func TestCrontabUsage(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "a b.cron", "CRON_TZ=UTC\n@daily date\n")
	check := func(args ...string) clitest.Result {
		return clitest.Run(t, append([]string{"schedule", "check"}, args...)...)
	}
	check("--crontab", file).Assert(t, cli.ExitUsage, "", `name "a b": must be 1 to 100 bytes, without whitespace or any of the characters {}/; set the schedule name with --name NAME`)
	check("--crontab", file, "--name", "a").Assert(t, cli.ExitOK, "schedule a: ", "")
	check("--crontab", file, "-f", file).Assert(t, cli.ExitUsage, "", "-f and --crontab are mutually exclusive")
	check("-f", file, "--name", "a").Assert(t, cli.ExitUsage, "", "--name requires --crontab")
	check("--crontab", file+"x").Assert(t, cli.ExitUsage, "", "--crontab "+file+"x: no such file or directory")

	wide := "\uFEFF"
	for _, c := range utf16.Encode([]rune("\uFEFFCRON_TZ=UTC\r\n@daily date\r\n")) {
		wide += string([]byte{byte(c), byte(c >> 8)})
	}
	check("--crontab", clitest.WriteFile(t, "windows", strings.TrimPrefix(wide, "\uFEFF"))).Assert(t, cli.ExitOK, "runs   /bin/sh -c date\n", "")
}

// The place of a crontab says what cron would make of it.
func TestPlaceOfCrontab(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]config.Crontab{
		"/etc/crontab":                 {Name: "crontab", HasUsers: true},
		"/etc/cron.d/e2scrub_all":      {Name: "e2scrub_all", HasUsers: true},
		"/etc/other":                   {Name: "other"},
		"/var/spool/cron/crontabs/ann": {Name: "ann", User: "ann"},
		"/var/spool/cron/ann":          {Name: "ann", User: "ann"},
		"/home/ann/my.cron":            {Name: "my"},
	} {
		var got config.Crontab
		applyPathDefaults(&got, path)
		assert.Equal(t, got, want, path)
	}
	for tz, want := range map[string]string{"Europe/Berlin": "Europe/Berlin", ":/usr/share/zoneinfo/Asia/Tokyo": "Asia/Tokyo", "Etc/UTC": "UTC", "EST5EDT4,M3": ""} {
		got := localZone(tz)
		if got == nil && want != "" || got != nil && got.String() != want {
			t.Errorf("%s: %v, want %s", tz, got, want)
		}
	}
	if zone := localZone(""); zone != nil && zone == time.Local {
		t.Error("a zone without a name")
	}
}

// Only root can run the lines of other users, who get none of its variables.
func TestCrontabOfOtherUser(t *testing.T) {
	t.Parallel()
	job := &config.Command{Line: new(config.CronLine), User: "nobody", Args: []string{"/bin/sh", "-c", "id"}, Env: []string{"A=b"}}
	if _, err := withCronDefaults(&config.Command{Line: new(config.CronLine), User: "no such user"}); err == nil {
		t.Error("a user who is not there can run commands")
	}
	if os.Getuid() != 0 {
		_, err := withCronDefaults(&config.Command{Line: new(config.CronLine), User: "root"})
		assert.ErrorContains(t, err, "only root can switch users")
		return
	}
	here, err := withCronDefaults(job)
	require.NoError(t, err)
	require.NotEqual(t, here.Account, nil)
	require.NotEqual(t, here.Dir, "")
	require.Equal(t, job.Account, nil)
	c := &jobRunner{App: cli.NewApp(nil, nil, nil, []string{"PATH=/bin", "SECRET=1", "HOME=/root"})}
	if env := strings.Join(c.commonEnv(here), " "); strings.Contains(env, "SECRET") || strings.Contains(env, "/root") || !strings.HasPrefix(env, "PATH=/bin SHELL=/bin/sh HOME=") || !strings.HasSuffix(env, "USER=nobody A=b") {
		t.Errorf("got %s", env)
	}
	server := redistest.Start(t)
	file := clitest.WriteFile(t, "system", "CRON_TZ=UTC\n@yearly nobody id -un; id -G; exit 3\n")
	args := []string{"--crontab", file, "--crontab-users", "--redis", server.URL()}
	process := clitest.Start(t, nil, append([]string{"schedule", "run"}, args...)...)
	process.WaitForLog("started")
	name := strings.Split(clitest.Run(t, append([]string{"schedule", "check"}, args...)...).Stdout, "\n")[2]
	name, _, _ = strings.Cut(name, ":")
	redistest.WaitFor(t, "others see the process", func() bool {
		return strings.HasPrefix(clitest.Run(t, append([]string{"schedule", "ls"}, args...)...).Stdout, "OK: ")
	})
	r := clitest.Run(t, append([]string{"schedule", "trigger", name, "--wait"}, args...)...)
	r.Assert(t, cli.ExitFailed, "", "exit code 3\n    nobody\n    "+here.Account.Gid+"\n")
}
