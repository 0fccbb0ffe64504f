package schedulecmd

import (
	"os"
	"os/exec"
	"path/filepath"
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

// A temporary directory stands in for the root directory.
func TestFindInCronDetectsLinksAndCopies(t *testing.T) {
	t.Parallel()
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	var patterns []string
	for _, pattern := range cronFiles {
		patterns = append(patterns, root+pattern)
	}

	for path, text := range map[string]string{
		"/etc/crontab":                 "@daily root a",
		"/etc/cron.d/b":                "@daily root b",
		"/etc/cron.d/c~":               "@daily root c",
		"/srv/d":                       "@daily root d",
		"/var/spool/cron/crontabs/ann": "# a header\nA=1\n@daily\te\n#@daily f",
		"/srv/copy":                    "A=1\n@daily e\n@daily g",
		"/srv/moved":                   "A=1\n@daily f",
		"/etc/cron.d/h":                "@reboot root h\n@daily root lockkeeper run i -- i",
		"/srv/reboot":                  "@reboot root h",
		"/srv/locked":                  "@daily root lockkeeper run i -- i",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(root+path), 0o700))
		overwrite(t, root+path, text)
	}
	require.NoError(t, os.Symlink("../etc/cron.d/b", root+"/srv/link"))
	require.NoError(t, os.Symlink("../../srv/d", root+"/etc/cron.d/link"))
	require.NoError(t, os.Symlink("../etc/cron.d", root+"/srv/folder"))

	for _, tt := range []struct {
		path, want string
		isSame     bool
	}{
		{path: "/etc/crontab", want: "/etc/crontab", isSame: true},
		{path: "/etc/cron.d/b", want: "/etc/cron.d/b", isSame: true},
		{path: "/var/spool/cron/crontabs/ann", want: "/var/spool/cron/crontabs/ann", isSame: true},
		{path: "/srv/link", want: "/etc/cron.d/b", isSame: true},
		{path: "/srv/folder/b", want: "/etc/cron.d/b", isSame: true},
		{path: "/srv/d", want: "/etc/cron.d/link", isSame: true},
		{path: "/srv/copy", want: "/var/spool/cron/crontabs/ann"},
		{path: "/srv/locked", want: "/etc/cron.d/h"},
		{path: "/srv/moved"},
		{path: "/srv/reboot"},
		{path: "/etc/cron.d/c~"},
	} {
		t.Run(tt.path, func(t *testing.T) {
			got, isSame := findInCron(patterns, root+tt.path, []byte(clitest.ReadFile(t, root+tt.path)))

			assert.Equal(t, strings.TrimPrefix(got, root), tt.want)
			assert.Equal(t, isSame, tt.isSame)
		})
	}

	t.Run("crontab -l on standard input", func(t *testing.T) {
		got, isSame := findInCron(patterns, "", []byte("A=1\n@daily e\n"))

		assert.NotEqual(t, got, "")
		assert.False(t, isSame, "standard input is only a copy")
	})
}

func TestLinesWithDifferentVariablesAreDifferentJobs(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, ours, theirs string // see identicalLines
		isShared           bool
	}{
		{name: "other value", ours: "ENV=staging |", theirs: "ENV=production |"},
		{name: "set only here", ours: "ENV=staging |", theirs: "|"},
		{name: "set only in cron", ours: "|", theirs: "ENV=production |"},
		{name: "other home", ours: "HOME=/staging |", theirs: "HOME=/production |"},
		{name: "value changes below the line", ours: "ENV=staging |", theirs: "ENV=production | ENV=staging"},
		{name: "quoted", ours: "ENV='a' |", theirs: "ENV=a |", isShared: true},
		{name: "one of the copies", ours: "T=a | T=b |", theirs: "T=b | T=c |", isShared: true},
		{name: "added for the migration", ours: "PATH=/bin HOME=/app |", theirs: "|", isShared: true},
		{name: "no more mail", ours: "MAILTO= |", theirs: "MAILTO=ann |", isShared: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			shared := sharedEntries([]byte(identicalLines("@daily x", tt.ours)), []byte(identicalLines("@daily x", tt.theirs)))

			assert.Equal(t, len(shared) > 0, tt.isShared)
		})
	}
}

// Following the warning's advice removes the warning, and keeps the names of the schedule and its jobs. The program
// runs with a private /etc and /var/spool.
func TestMoveCrontabAwayFromCron(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "--mount", "true").CombinedOutput(); err != nil {
		t.Skipf("the test needs a mount namespace, and root to make it: %v: %s", err, out)
	}
	const script = `set -e; mount -t tmpfs none /etc; mount -t tmpfs none /var/spool; echo root:x:0:0::/: >/etc/passwd
mkdir -p /etc/lockkeeper "${1%/*}"; echo "$2" >"$1"
"$0" schedule check --crontab "$1" $5; echo ----
mv "$1" "$3"; "$0" schedule check --crontab "$3" $4`

	for _, tt := range []struct{ path, line, name, moved, flag, more string }{
		{
			path: "/etc/cron.d/reports", line: "@yearly root report",
			moved: "/etc/lockkeeper/reports.crontab", flag: " --crontab-users",
		},
		{
			path: "/etc/crontab", line: "@yearly root report", name: "--name crontab",
			moved: "/etc/lockkeeper/crontab.crontab", flag: " --name crontab --crontab-users",
		},
		{
			path: "/var/spool/cron/crontabs/ann", line: "@yearly report",
			moved: "/etc/lockkeeper/ann.crontab",
			more:  ". Then run lockkeeper as the user ann, because the new path doesn't identify a user",
		},
	} {
		t.Run(tt.path, func(t *testing.T) {
			program := clitest.Command(t, []string{"TZ=UTC"})
			cmd := exec.Command("unshare", "--mount", "sh", "-c", script, program.Path, tt.path, tt.line, tt.moved, tt.flag, tt.name)
			cmd.Env = program.Env

			r := clitest.RunCommand(t, cmd)

			note := "note: " + tt.path + ": cron also runs " + tt.path +
				", on each host and without a lock, so jobs run twice. " +
				"Move the file to " + tt.moved + ", and use --crontab " + tt.moved + tt.flag + tt.more + "\n"
			r.Assert(t, cli.ExitOK, note, "")
			before, after, _ := strings.Cut(strings.NewReplacer(note, "", "  as     ann\n", "").Replace(r.Stdout), "----\n")
			assert.Equal(t, after, before)
		})
	}
}

func TestCheckFindsEntriesInTheUsersCrontab(t *testing.T) {
	t.Parallel()
	const entry, atBoot, locked = "30 2 * * * echo invoices", "@reboot echo up", "0 3 * * * /bin/lockkeeper run x -- date"
	file := clitest.WriteFile(t, "billing.crontab", strings.Join([]string{"CRON_TZ=UTC", entry, atBoot, locked}, "\n"))

	for _, tt := range []struct {
		name, installed string
		wantWarning     bool
	}{
		{name: "same entry", installed: "# header\n" + entry, wantWarning: true},
		{name: "other whitespace", installed: "30  2\t* * *  echo invoices ", wantWarning: true},
		{name: "other time", installed: "30 4 * * * echo invoices"},
		{name: "commented out", installed: "#" + entry},
		{name: "same variable", installed: "CRON_TZ=UTC"},
		{name: "@reboot", installed: atBoot},
		{name: "lockkeeper run", installed: locked},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := []string{clitest.CrontabScript + "=echo '" + tt.installed + "'"}

			r := clitest.RunCommand(t, clitest.Command(t, env, "schedule", "check", "--crontab", file))

			r.Assert(t, cli.ExitOK, "", "")
			assert.Equal(t, strings.Contains(r.Stdout, "remove them with crontab -e"), tt.wantWarning, r.Stdout)
		})
	}
}

func TestOnlyCommandsThatWarnListTheUsersCrontab(t *testing.T) {
	t.Parallel()
	const entry = "30 2 * * * echo invoices"
	file := clitest.WriteFile(t, "billing.crontab", "CRON_TZ=UTC\n"+entry+"\n")
	calls := filepath.Join(t.TempDir(), "calls")
	env := []string{
		"LOCKKEEPER_REDIS=" + redistest.Start(t).URL(),
		clitest.CrontabScript + `=echo "$@" >>` + calls + "; echo '" + entry + "'",
	}

	scheduler := clitest.Start(t, env, "schedule", "run", "--crontab", file, "--reload")
	scheduler.WaitForLog("cron also runs the current user's crontab")
	overwrite(t, file, "CRON_TZ=UTC\n@daily true\n")
	scheduler.SendSignal(syscall.SIGHUP)
	scheduler.WaitForLog("reloaded")
	clitest.RunCommand(t, clitest.Command(t, env, "schedule", "ls", "--crontab", file)).Assert(t, cli.ExitOK, "", "")

	assert.Equal(t, clitest.ReadFile(t, calls), "-l\n")
}

func TestCheckDoesNotWaitForAHungCrontabProgram(t *testing.T) {
	testcost.Long(t, "the timeout of crontab -l")
	t.Parallel()
	file := clitest.WriteFile(t, "billing.crontab", "CRON_TZ=UTC\n@daily true\n")
	env := []string{clitest.CrontabScript + "=while echo; do sleep 0.1; done & wait"} // its child keeps the pipe open

	check := clitest.Start(t, env, "schedule", "check", "--crontab", file)

	assert.Equal(t, check.WaitForExit(), cli.ExitOK)
}
