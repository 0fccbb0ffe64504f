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

	check, names := clitest.Run(t, args("check")...), regexp.MustCompile(`(?m)^echo-\w+`).FindAllString(release.Program(t, args("check")...).Stdout, -1)
	hashesSpace, allNames := strings.HasSuffix(string(release), "e4841e22bb9a"), lines
	if hashesSpace {
		allNames += lines * 3 / 4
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
	assert.Len(t, slices.Compact(slices.Clone(ran)), len(ran), "a tick has run twice", ran)
	for i := range lines {
		if want := strconv.Itoa(i) + " " + tick.Format(time.RFC3339) + "\n"; !slices.Contains(ran, want) {
			t.Errorf("%q has not run, but %q", want, ran)
		}
	}
}

func TestUpgradeEqualLines(t *testing.T) {
	t.Parallel()
	clitest.Upgrade(t, testMixedEqualLines)
}

// testMixedEqualLines: older releases number equal lines by their position. Beside them, each task runs each tick once,
// and keeps its pause and its history. The test waits for the next full minute.
func testMixedEqualLines(t *testing.T, first, second clitest.Version) {
	release := first + second // the other one is ""
	if !strings.Contains(release.Program(t, "schedule", "run", "--help").Stdout, "--crontab") {
		return // this release has no crontabs
	}
	if !release.IsBefore("fea1057bde3a") {
		return // this release names the lines as this version does
	}
	same, different, edited := newTaskStage(t, "* * * * *"), newTaskStage(t, "* * * * *"), newTaskStage(t, "* * * * *")
	for _, s := range []*taskStage{different, edited} {
		s.start(first, "abc").Stop()
		s.start("", "abc").Stop()
	}

	// Both versions have the same file.
	processes := []*clitest.Process{same.start(first, "abc")}
	names := same.checkedNames(first, "abc")
	first.Program(t, same.args("abc", "pause --reason retired "+names[0])...).Assert(t, cli.ExitOK, "", "")
	first.Program(t, same.args("abc", "trigger --wait "+names[1])...).Assert(t, cli.ExitOK, "", "")
	processes = append(processes, same.start(second, "abc"))
	redistest.WaitFor(t, "both versions have the pause", func() bool { return same.status(second, "abc").Jobs[0].Paused != nil })
	if jobs := same.status("", "abc").Jobs; jobs[1].Name != names[1] || jobs[1].Succeeded == nil {
		t.Errorf("the job %s has lost its name or its history: %+v", names[1], jobs[1])
	}
	if r := release.Program(t, "ls", "--redis", same.server.URL()); r.Code != cli.ExitOK || strings.Contains(r.Stdout, "crontab") {
		t.Errorf("the release takes the records for a lock: %+v", r)
	}

	// The first line is gone on the machine of this version, and then on both.
	processes = append(processes, different.start(release, "abc"), different.start("", "bc"))
	follower := edited.start("", "bc")
	processes = append(processes, follower, edited.start(release, "bc"))
	follower.WaitForLog("to match other schedulers")
	edited.awaitAgreement("", "bc", follower)
	for _, s := range []*taskStage{same, different, edited} { // a tick may have come before all was ready
		require.NoError(t, os.Truncate(s.out, 0))
	}

	tick := time.Now().Add(time.Second).Truncate(time.Minute).Add(time.Minute).UTC()
	time.Sleep(time.Until(tick))
	redistest.WaitFor(t, "all have finished the tick", func() bool {
		return hasFinished(t, "", same.args("bc", "ls"), tick) &&
			hasFinished(t, "", different.args("bc", "ls"), tick) && hasFinished(t, release, different.args("abc", "ls"), tick) &&
			hasFinished(t, "", edited.args("bc", "ls"), tick) && hasFinished(t, release, edited.args("bc", "ls"), tick)
	})
	for _, process := range processes {
		process.Stop()
	}
	same.wantOnce("the same file", "bc", tick)
	different.wantOnce("different files", "abc", tick)
	edited.wantOnce("an edited file", "bc", tick)
}

// hasFinished reports whether all jobs that a version knows have ended a tick well.
func hasFinished(t *testing.T, v clitest.Version, ls []string, tick time.Time) bool {
	t.Helper()
	var s status
	r := v.Program(t, append(ls, "--json")...)
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), &s), r)
	return !slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool { return j.Succeeded == nil || j.Succeeded.Scheduled.Before(tick) })
}
