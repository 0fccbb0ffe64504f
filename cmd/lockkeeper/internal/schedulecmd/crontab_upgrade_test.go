package schedulecmd

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestUpgradeCrontab(t *testing.T) { clitest.Upgrade(t, testMixedCrontab) }

// While an older release and this version run side by side, lines with and without trailing whitespace run once per
// scheduled time. The test waits for the next full minute.
func testMixedCrontab(t *testing.T, first, second clitest.Version) {
	release := first + second // the other one is ""
	if !strings.Contains(release.Program(t, "schedule", "run", "--help").Stdout, "--crontab") {
		return // this release has no crontabs
	}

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
	hashesSpace := strings.HasSuffix(string(release), "e4841e22bb9a")
	allNames := lines
	if hashesSpace {
		allNames += lines * 3 / 4 // each line with trailing whitespace has a second name
	}
	for i, name := range names {
		if i%4 == 0 || !hashesSpace {
			check.Assert(t, cli.ExitOK, "\n"+name+": ", "")
		} else {
			check.Assert(t, cli.ExitOK, "older versions name its job "+name+";", "")
		}
	}

	rdb := clitest.Redis(t, server)
	processes := []*clitest.Process{first.Start(t, args("run")...), second.Start(t, args("run")...)}
	redistest.WaitFor(t, "Redis knows all jobs under all their names", func() bool {
		keys, _ := rdb.Keys(t.Context(), "*:state").Result()
		return len(keys) == allNames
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

func TestUpgradeEqualLines(t *testing.T) {
	t.Parallel()
	clitest.Upgrade(t, testMixedEqualLines)
}

// Older releases number identical lines by position. Alongside them, each task runs once per scheduled time, and
// keeps its pause state and history. The test waits for the next full minute.
func testMixedEqualLines(t *testing.T, first, second clitest.Version) {
	release := first + second // the other one is ""
	if !strings.Contains(release.Program(t, "schedule", "run", "--help").Stdout, "--crontab") {
		return // this release has no crontabs
	}
	if !release.IsBefore("fea1057bde3a") {
		return // this release names the lines as this version does
	}

	same := newTaskFixture(t, "* * * * *")
	different := newTaskFixture(t, "* * * * *")
	edited := newTaskFixture(t, "* * * * *")
	for _, s := range []*taskFixture{different, edited} {
		s.start(first, "abc").Stop()
		s.start(thisVersion, "abc").Stop()
	}

	// Both versions have the same file.
	processes := []*clitest.Process{same.start(first, "abc")}
	names := same.checkedNames(first, "abc")
	first.Program(t, same.args("abc", "pause --reason retired "+names[0])...).Assert(t, cli.ExitOK, "", "")
	first.Program(t, same.args("abc", "trigger --wait "+names[1])...).Assert(t, cli.ExitOK, "", "")
	processes = append(processes, same.start(second, "abc"))
	redistest.WaitFor(t, "both versions see the pause", func() bool {
		return same.status(second, "abc").Jobs[0].Paused != nil
	})

	job := same.status(thisVersion, "abc").Jobs[1]
	assert.Equal(t, job.Name, names[1])
	assert.NotEqual(t, job.Succeeded, nil, "the job must keep its history")
	r := release.Program(t, "ls", "--redis", same.server.URL())
	assert.Equal(t, r.Code, cli.ExitOK, r.Stderr)
	assert.NotContains(t, r.Stdout, "crontab", "the release must not list the records as a lock")

	// The first line is removed on this version's host only (different), or on both hosts (edited).
	processes = append(processes, different.start(release, "abc"), different.start(thisVersion, "bc"))
	follower := edited.start(thisVersion, "bc")
	processes = append(processes, follower, edited.start(release, "bc"))
	follower.WaitForLog("to match other schedulers")
	edited.waitForMatchingJobs(thisVersion, "bc", follower)
	for _, s := range []*taskFixture{same, different, edited} { // jobs may have run during the setup
		require.NoError(t, os.Truncate(s.out, 0))
	}

	tick := time.Now().Add(time.Second).Truncate(time.Minute).Add(time.Minute).UTC()
	time.Sleep(time.Until(tick))
	redistest.WaitFor(t, "all have finished the tick", func() bool {
		return hasFinished(t, thisVersion, same.args("bc", "ls"), tick) &&
			hasFinished(t, thisVersion, different.args("bc", "ls"), tick) &&
			hasFinished(t, release, different.args("abc", "ls"), tick) &&
			hasFinished(t, thisVersion, edited.args("bc", "ls"), tick) &&
			hasFinished(t, release, edited.args("bc", "ls"), tick)
	})
	for _, process := range processes {
		process.Stop()
	}

	same.assertRanOnce("bc", tick)
	different.assertRanOnce("abc", tick)
	edited.assertRanOnce("bc", tick)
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
