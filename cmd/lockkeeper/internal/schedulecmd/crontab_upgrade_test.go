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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestUpgradeCrontab(t *testing.T) { clitest.Upgrade(t, testMixedCrontab) }

// While the previous release and this version run side by side, lines with and without trailing whitespace run once per
// scheduled time. The test waits for the next full minute.
func testMixedCrontab(t *testing.T, first, second clitest.Version) {
	release := first + second // the other one is ""
	const lines = 12
	server := redistest.Start(t)
	out := clitest.WriteFile(t, "out", "")
	text := "CRON_TZ=UTC\n"
	for i := range lines {
		trailingSpace := []string{"", " ", "\t", "  "}[i%4]
		text += fmt.Sprintf("* * * * * echo %d $LOCKKEEPER_SCHEDULED >> %s%s\n", i, out, trailingSpace)
	}
	file := clitest.WriteFile(t, "pay.crontab", text)
	args := func(verb string) []string {
		return []string{"schedule", verb, "--crontab", file, "--redis", server.URL()}
	}

	check := clitest.Run(t, args("check")...)
	names := regexp.MustCompile(`(?m)^echo-\w+`).FindAllString(release.Program(t, args("check")...).Stdout, -1)
	for _, name := range names {
		check.Assert(t, cli.ExitOK, "\n"+name+": ", "")
	}

	rdb := clitest.Redis(t, server)
	processes := []*clitest.Process{first.Start(t, args("run")...), second.Start(t, args("run")...)}
	redistest.WaitFor(t, "Redis knows all jobs", func() bool {
		keys, _ := rdb.Keys(t.Context(), "*:state").Result()
		return len(keys) == lines
	})

	tick := time.Now().Truncate(time.Minute).Add(time.Minute).UTC()
	time.Sleep(time.Until(tick))
	for _, v := range []clitest.Version{first, second} {
		redistest.WaitFor(t, "both versions have finished the tick", func() bool {
			return hasFinished(t, v, args("ls"), tick)
		})
	}
	for _, process := range processes {
		process.Stop()
	}

	ran := slices.Sorted(strings.Lines(clitest.ReadFile(t, out)))
	assertNoRepeats(t, ran)
	for i := range lines {
		if want := strconv.Itoa(i) + " " + tick.Format(time.RFC3339) + "\n"; !slices.Contains(ran, want) {
			t.Errorf("got runs %q, want them to include %q", ran, want)
		}
	}
}

// hasFinished reports whether every job that a version lists has succeeded for this scheduled time or a later one.
func hasFinished(t *testing.T, v clitest.Version, ls []string, tick time.Time) bool {
	t.Helper()
	var s status
	r := v.Program(t, append(ls, "--json")...)
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), &s), r)
	return !slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool {
		return j.Succeeded == nil || j.Succeeded.Scheduled.Before(tick)
	})
}
