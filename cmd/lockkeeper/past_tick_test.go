package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// These tests follow docs/guides/schedule.md#run-a-job-for-a-past-time while the job is running.

const reportLock = "schedule:{nightly/report}"

// A runningReport is a scheduler whose job nightly/report is in the middle of a run.
type runningReport struct {
	env        []string
	logFile    string // gets the line "scheduled run" when that run ends
	finishFile string // ends the run
}

func startReport(t *testing.T, settings string) runningReport {
	t.Helper()
	dir := t.TempDir()
	r := runningReport{
		env:        []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()},
		logFile:    filepath.Join(dir, "log"),
		finishFile: filepath.Join(dir, "finish"),
	}
	script := fmt.Sprintf("echo report began >&2; until test -e %s; do sleep 0.02; done; echo scheduled run >> %s",
		r.finishFile, r.logFile)
	file := clitest.WriteFile(t, "nightly.yaml", fmt.Sprintf(
		"schedule: nightly\ntimezone: UTC\njobs: [{name: report, cron: '0 0 29 2 *', shell: %q, %s}]", script, settings))

	scheduler := clitest.Start(t, r.env, "schedule", "run", "-f", file)
	redistest.WaitFor(t, "the scheduler is up to accept a trigger", func() bool {
		return clitest.RunWithEnv(t, r.env, "schedule", "trigger", "-f", file, "report").Code == cli.ExitOK
	})
	scheduler.WaitForLog("report began")
	return r
}

func (r runningReport) finish(t *testing.T) {
	require.NoError(t, os.WriteFile(r.finishFile, nil, 0o600))
}

func TestPastTickOfGuardedJobWaitsForItsRun(t *testing.T) {
	t.Parallel()
	const pastTick = "2026-12-01T01:30:00Z"
	report := startReport(t, "leader: false")
	env := append(report.env, "LOCKKEEPER_SCHEDULED="+pastTick)
	command := "echo $LOCKKEEPER_SCHEDULED >> " + report.logFile

	makeUp := clitest.Start(t, env, "run", "--wait", "1h", "--shell", command, reportLock)
	makeUp.WaitForLog("waiting")
	report.finish(t)

	assert.Equal(t, makeUp.WaitForExit(), cli.ExitOK)
	assert.Equal(t, clitest.ReadFile(t, report.logFile), "scheduled run\n"+pastTick+"\n")
}

func TestPausedLeaderJobCanBeAwaitedButKeepsItsLock(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{"keep_output: true", "keep_output: false"} {
		t.Run(strings.ReplaceAll(settings, ": ", "="), func(t *testing.T) {
			t.Parallel()
			report := startReport(t, "leader: true, "+settings)

			pause := clitest.RunWithEnv(t, report.env, "schedule", "pause", "nightly/report", "--reason", "past tick")
			pause.Assert(t, cli.ExitOK, "", "")
			follower := clitest.Start(t, report.env, "schedule", "logs", "nightly/report", "--follow")
			follower.WaitForLog("started at")
			report.finish(t)

			assert.Equal(t, follower.WaitForExit(), cli.ExitOK)
			assert.Equal(t, clitest.ReadFile(t, report.logFile), "scheduled run\n", "logs --follow must outlast the run")
			tryLock := clitest.RunWithEnv(t, report.env, "run", "--wait", "0", reportLock, "--", "true")
			tryLock.Assert(t, cli.ExitTimeout, "", "")
		})
	}
}
