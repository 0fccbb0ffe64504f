package schedulecmd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A folder of the test stands for the machine.
func TestFindInCron(t *testing.T) {
	t.Parallel()
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	var patterns []string
	for _, pattern := range cronFiles {
		patterns = append(patterns, root+pattern)
	}
	for path, text := range map[string]string{
		"/etc/crontab": "@daily root a", "/etc/cron.d/b": "@daily root b", "/etc/cron.d/c~": "@daily root c", "/srv/d": "@daily root d",
		"/var/spool/cron/crontabs/ann": "# a header\nA=1\n@daily\te\n#@daily f", "/srv/copy": "@daily e\n@daily g", "/srv/moved": "A=1\n@daily f",
	} {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(root+path), 0o700), os.WriteFile(root+path, []byte(text), 0o600))
	}
	for link, target := range map[string]string{"/srv/link": "../etc/cron.d/b", "/etc/cron.d/link": "../../srv/d", "/srv/folder": "../etc/cron.d"} {
		err = errors.Join(err, os.Symlink(target, root+link))
	}
	require.NoError(t, err)
	for _, tt := range []struct {
		path, want string
		isSame     bool
	}{
		{"/etc/crontab", "/etc/crontab", true},
		{"/etc/cron.d/b", "/etc/cron.d/b", true},
		{"/var/spool/cron/crontabs/ann", "/var/spool/cron/crontabs/ann", true},
		{"/srv/link", "/etc/cron.d/b", true},
		{"/srv/folder/b", "/etc/cron.d/b", true},
		{"/srv/d", "/etc/cron.d/link", true},
		{"/srv/copy", "/var/spool/cron/crontabs/ann", false},
		{"/srv/moved", "", false},
		{"/etc/cron.d/c~", "", false},
	} {
		got, isSame := findInCron(patterns, root+tt.path, []byte(clitest.ReadFile(t, root+tt.path)))
		if strings.TrimPrefix(got, root) != tt.want || isSame != tt.isSame {
			t.Errorf("%s: %q, %t; want %q, %t", tt.path, got, isSame, tt.want, tt.isSame)
		}
	}
	if got, isSame := findInCron(patterns, "", []byte("@daily e\n")); got == "" || isSame {
		t.Errorf("crontab -l as standard input: %q, %t", got, isSame)
	}
}

// Whoever follows the warning keeps the names of the schedule and of its jobs, and gets no warning any more.
// The program runs with an /etc and a spool of its own.
func TestMoveCrontabAwayFromCron(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "--mount", "true").CombinedOutput(); err != nil {
		t.Skipf("the test needs a mount namespace, and root to make it: %v: %s", err, out)
	}
	const script = `set -e; mount -t tmpfs none /etc; mount -t tmpfs none /var/spool; echo root:x:0:0::/: >/etc/passwd
mkdir -p /etc/lockkeeper "${1%/*}"; echo "$2" >"$1"
"$0" schedule check --crontab "$1"; echo ----
mv "$1" "$3"; "$0" schedule check --crontab "$3" $4`
	for _, tt := range []struct{ path, line, moved, flag, more string }{
		{"/etc/cron.d/reports", "@yearly root report", "/etc/lockkeeper/reports.crontab", " --crontab-users", ""},
		{"/etc/crontab", "@yearly root report", "/etc/lockkeeper/crontab.crontab", " --crontab-users", ""},
		{"/var/spool/cron/crontabs/ann", "@yearly report", "/etc/lockkeeper/ann.crontab", "", ". Then run lockkeeper as the user ann, since the new place names no user"},
	} {
		program := clitest.Command(t, []string{"TZ=UTC"})
		cmd := exec.Command("unshare", "--mount", "sh", "-c", script, program.Path, tt.path, tt.line, tt.moved, tt.flag)
		cmd.Env = program.Env
		r := clitest.RunCommand(t, cmd)
		note := "note: " + tt.path + ": cron also runs " + tt.path + ", on each machine and without a lock, so jobs run twice. " +
			"Move the file to " + tt.moved + ", and use --crontab " + tt.moved + tt.flag + tt.more + "\n"
		r.Assert(t, cli.ExitOK, note, "")
		before, after, _ := strings.Cut(strings.NewReplacer(note, "", "  as     ann\n", "").Replace(r.Stdout), "----\n")
		assert.Equal(t, before, after, "before the move")
	}
}
