package schedulecmd

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestAgainstDebianCron gives the same generated crontabs to Debian's cron and to ParseCrontab.
func TestAgainstDebianCron(t *testing.T) {
	testcost.Long(t, "the comparison with Debian's cron")
	t.Parallel()
	t.Run("times", testTimesAgainstCron)
	t.Run("commands", testCommandsAgainstCron)
}

// A line runs at the same times as under cron. A line that cron rejects never runs.
func testTimesAgainstCron(t *testing.T) {
	rnd := rand.New(rand.NewPCG(30, 1))
	all := []string{
		"*/60 * * * *", "0 */24 * * *", "0 0 31 2 *", "0 0 31 2 1", "0 0 */40 * 1", "0 0 9-1 * 1", "0 0 9-1,* * 1",
		"* * * * 1#2", "* * * * * *",
		"@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually", "@often",
	}
	for len(all) < 400 {
		all = append(all, randomTimes(rnd))
	}

	instants := []time.Time{time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	for len(instants) < 60 { // cron treats a clock jump of more than three hours as a restart
		at := instants[len(instants)-1].Add(time.Duration(30*60+rnd.IntN(12*24*60)) * time.Minute)
		instants = append(instants, at.Truncate([]time.Duration{time.Minute, time.Hour, 24 * time.Hour}[rnd.IntN(3)]))
	}

	var crontabs []string
	for i, times := range all {
		crontabs = append(crontabs, fmt.Sprintf("%s root echo %d >>/run/ran\n", times, i))
	}

	var at string
	ran := make(map[string]bool)
	for line := range strings.Lines(clitest.ReadFile(t, filepath.Join(runDebianCron(t, crontabs, instants), "ran"))) {
		if instant, ok := strings.CutPrefix(line, "at "); ok {
			at = instant
		} else {
			ran[line+at] = true
		}
	}

	refused := 0
	for i, crontab := range crontabs {
		s, err := parseSystemCrontab(crontab)
		if err != nil {
			refused++
		} else if strings.Contains(strings.Join(s.Notes, ""), "this range ends on Sunday") {
			continue
		}

		for _, at := range instants {
			got := err == nil && len(s.Jobs) == 1 && s.Jobs[0].When.Next(at.Add(-time.Second)).Equal(at)
			if want := ran[fmt.Sprintf("%d\n%d\n", i, at.Unix())]; got != want {
				t.Errorf("%q is due at %s: got %t, want %t (%v)", all[i], at.Format(time.RFC1123), got, want, err)
				break
			}
		}
	}

	t.Logf("%d lines, %d rejected; cron started %d jobs at %d instants", len(all), refused, len(ran), len(instants))
}

// randomTimes returns a cron expression with one or two random fields. It avoids what only cronie supports: ~, and
// out-of-range values that a step skips.
func randomTimes(rnd *rand.Rand) string {
	pick := func(list ...string) string { return list[rnd.IntN(len(list))] }
	fields := []string{pick("0", "0", "*"), "*", "*", "*", "*"}
	for range 1 + rnd.IntN(2) {
		i := rnd.IntN(len(fields))
		least := []int{0, 0, 1, 1, 0}[i]
		size := []int{60, 24, 31, 12, 8}[i]
		value := func() string {
			if i >= 3 && rnd.IntN(3) == 0 {
				return [][]string{{"jan", "MAR", "Aug", "dec"}, {"sun", "MON", "Wed", "sat"}}[i-3][rnd.IntN(4)]
			}
			return pick("", "", "", "0") + strconv.Itoa(least+rnd.IntN(size))
		}

		var items []string
		for range 1 + rnd.IntN(2) {
			step := "/" + strconv.Itoa([]int{rnd.IntN(5), size, rnd.IntN(2 * size)}[rnd.IntN(3)])
			odd := pick("", "?", "L", "monday", "99", value()+step, value()+"-", value()+"#2", "**", "*"+step+step,
				value()+"-"+value()+"-1", value()+".5")
			items = append(items, pick("*", "*"+step, value(), value()+"-"+value(), value()+"-"+value()+step, odd))
		}
		if fields[i] = strings.Join(items, ","); fields[i] == "" {
			fields[i] = ","
		}
	}
	return strings.Join(fields, " ")
}

// The shell of a line gets the same command, input and variables as under cron, unless the line has a note.
func testCommandsAgainstCron(t *testing.T) {
	rnd := rand.New(rand.NewPCG(30, 2))
	some := func(most int, pieces ...string) (text string) {
		for range rnd.IntN(most + 1) {
			text += pieces[rnd.IntN(len(pieces))]
		}
		return text
	}

	var crontabs []string
	for i := range 400 {
		quote := some(1, `"`, `'`)
		variable := []string{"A", "USER", "LOGNAME", "HOME", `"A"`}[rnd.IntN(5)] + some(1, " ") + "=" + some(1, "\t") +
			quote + "/" + some(3, "b", " ", "#", "$HOME", `\`, "=", "%", "~") + quote + some(1, " ")
		command := "x" + some(8, `\`, `\`, "%", "%", " ", "a", "#", `"`, "\xE9") + some(1, ";")
		const format = "SHELL=/run/shell\nN=%d\nUSER=root\n%s\n* * * * *\troot %s\n"
		crontabs = append(crontabs, fmt.Sprintf(format, i, variable, command))
	}

	dir := runDebianCron(t, crontabs, []time.Time{clitest.Now})

	for i, crontab := range crontabs {
		s, err := parseSystemCrontab(crontab)
		require.NoError(t, err, crontab)
		job := s.Jobs[0]
		env := map[string]string{"HOME": "/", "LOGNAME": "root"}
		for _, v := range job.Env {
			name, value, _ := strings.Cut(v, "=")
			env[name] = value
		}

		got := []string{job.Args[2], job.Stdin, env["A"], env["USER"], env["LOGNAME"], env["HOME"]}
		want := strings.Split(clitest.ReadFile(t, filepath.Join(dir, strconv.Itoa(i))), "\x00")
		if strings.Contains(strings.Join(s.Notes, ""), "keeps everything between its quotes") {
			got, want = got[:2], want[:2]
		}
		if !strings.HasSuffix(got[0], " ") { // the shell ignores trailing whitespace, unless it is escaped
			if trimmed := strings.TrimRight(want[0], " "); !strings.HasSuffix(trimmed, `\`) {
				want[0] = trimmed
			}
		}
		assert.SliceEqual(t, got, want, crontab)
	}
}

func parseSystemCrontab(text string) (*config.Schedule, error) {
	return config.ParseCrontab([]byte(text), "test", config.Crontab{Name: "test", Location: time.UTC, HasUsers: true})
}

// recordingShell writes the command, input and variables that it receives from cron to the file /run/$N.
const recordingShell = `#!/bin/sh
{ printf '%s\0' "$2"; cat; printf '\0%s' "$A" "$USER" "$LOGNAME" "$HOME"; } >/run/$N
`

// runDebianCron runs the real daemon at the given instants, with each crontab as a file in /etc/cron.d. It returns
// the directory that served as its /run.
func runDebianCron(t *testing.T, crontabs []string, instants []time.Time) string {
	t.Helper()
	root := "/"
	if _, err := os.Stat("/usr/sbin/cron"); err != nil {
		cache, _ := os.UserCacheDir() // on error, RequireProgram finds nothing
		root = filepath.Join(cache, "lockkeeper-tests/cron")
	}
	clitest.RequireProgram(t, filepath.Join(root, "usr/sbin/cron"))

	unshare := []string{"--mount", "--pid", "--fork", "--kill-child", "--net"}
	if out, err := exec.Command("unshare", append(unshare, "true")...).CombinedOutput(); err != nil {
		t.Skipf("cron needs its own namespaces, which only root can create: %v: %s", err, out)
	}

	work := t.TempDir()
	files := map[string]string{"run/shell": recordingShell}
	for _, at := range instants {
		files["run/instants"] += fmt.Sprintln(at.Unix())
	}
	for i, crontab := range crontabs {
		files["etc/cron.d/"+strconv.Itoa(i)] = crontab
	}
	for name, text := range files {
		path := filepath.Join(work, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700))
		require.NoError(t, err)
	}

	gcc := clitest.RequireProgram(t, "gcc")
	for _, args := range [][]string{
		{gcc, "-shared", "-fPIC", "-o", filepath.Join(work, "cronclock.so"), "testdata/cronclock.c"},
		slices.Concat([]string{"unshare"}, unshare, []string{"env", "TZ=UTC", "sh", "testdata/debiancron.sh", root, work}),
	} {
		out, err := exec.CommandContext(clitest.Context(t), args[0], args[1:]...).CombinedOutput()
		require.NoError(t, err, args[0], string(out))
	}
	return filepath.Join(work, "run")
}
