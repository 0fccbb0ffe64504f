package schedulecmd

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestUpgradeCrontab(t *testing.T) { clitest.Upgrade(t, testMixedCrontab) }

// testMixedCrontab: lines with and without white space at the end run each tick once, while a release and this
// version work side by side. The test waits for the next full minute.
func testMixedCrontab(t *testing.T, first, second clitest.Version) {
	release := first + second // the other one is ""
	if !strings.Contains(release.Program(t, "schedule", "run", "--help").Stdout, "--crontab") {
		return // this release has no crontabs
	}
	const lines = 12
	server, out := redistest.Start(t), clitest.WriteFile(t, "out", "")
	text := "CRON_TZ=UTC\n"
	for i := range lines {
		text += fmt.Sprintf("* * * * * echo %d $LOCKKEEPER_SCHEDULED >> %s%s\n", i, out, []string{"", " ", "\t", "  "}[i%4])
	}
	file := clitest.WriteFile(t, "pay.crontab", text)
	args := func(verb string) []string {
		return []string{"schedule", verb, "--crontab", file, "--redis", server.URL()}
	}

	check, names := clitest.Run(t, args("check")...), regexp.MustCompile(`echo-\w+`).FindAllString(release.Program(t, args("check")...).Stdout, -1)
	for i, name := range names {
		if i%4 == 0 {
			check.Want(t, cli.ExitOK, "\n"+name+": ", "")
		} else {
			check.Want(t, cli.ExitOK, "older versions call its job "+name+";", "")
		}
	}

	rdb := clitest.Redis(t, server)
	processes := []*clitest.Process{first.Start(t, args("run")...), second.Start(t, args("run")...)}
	redistest.Until(t, "Redis knows all jobs under all their names", func() bool {
		keys, _ := rdb.Keys(t.Context(), "*:state").Result()
		return len(keys) == lines+lines*3/4
	})
	tick := time.Now().Truncate(time.Minute).Add(time.Minute).UTC()
	time.Sleep(time.Until(tick))
	for _, v := range []clitest.Version{first, second} {
		redistest.Until(t, "both versions have finished the tick", func() bool {
			return hasFinished(t, v, args("ls"), tick)
		})
	}
	for _, p := range processes {
		p.Stop()
	}
	ran := slices.Sorted(strings.Lines(clitest.ReadFile(t, out)))
	if len(slices.Compact(slices.Clone(ran))) != len(ran) {
		t.Errorf("a tick has run twice: %q", ran)
	}
	for i := range lines {
		if want := strconv.Itoa(i) + " " + tick.Format(time.RFC3339) + "\n"; !slices.Contains(ran, want) {
			t.Errorf("%q has not run, but %q", want, ran)
		}
	}
}

// hasFinished reports whether all jobs that a version knows have ended a tick well.
func hasFinished(t *testing.T, v clitest.Version, ls []string, tick time.Time) bool {
	t.Helper()
	var s status
	if r := v.Program(t, append(ls, "--json")...); json.Unmarshal([]byte(r.Stdout), &s) != nil {
		t.Fatalf("%+v", r)
	}
	return !slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool { return j.Succeeded == nil || j.Succeeded.Scheduled.Before(tick) })
}
