package schedulecmd

import (
	"os"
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

const reloadOK = `lockkeeper_schedule_reload_ok{schedule="nightly"} `

func overwrite(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

func TestReloadLetsARunFinish(t *testing.T) {
	t.Parallel()
	const script = "echo begun >> OUT; until [ -e OUT.go ]; do sleep 0.05; done; echo v1 >> OUT"
	f := newFleet(t, quietJob+"  - {name: export, every: 100000h, shell: '"+script+"'}\n")
	process := clitest.Start(t, nil, f.args("run --reload", clitest.WithMetrics...)...)
	f.waitForScheduler(process)
	f.schedule("trigger", "export").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("begun")

	v2 := f.writeConfig("  - {name: export, every: 100000h, leader: true, shell: 'echo v2 >> OUT'}\n")
	overwrite(t, f.file, clitest.ReadFile(t, v2))
	process.SendSignal(syscall.SIGHUP)
	process.WaitForLog("msg=reloaded schedule=nightly jobs=1")
	f.waitForStatus("one scheduler has the new file", func(s *status) bool {
		return len(s.Processes) == 1 && !s.Processes[0].ConfigDiffers
	})
	f.schedule("trigger", "export").Assert(t, cli.ExitOK, "", "")
	f.touch(".go")

	process.WaitForMetrics(`lockkeeper_schedule_runs_total{name="export",outcome="ok",schedule="nightly"} 2`,
		`lockkeeper_leader{name="schedule:{nightly/export}"} 1`)
	assert.SliceEqual(t, f.outputLines(), []string{"begun", "v1", "v2"})
	_, body := process.Get("/metrics")
	assert.NotContains(t, body, "quiet", "the removed job still has metrics")
	process.Stop()
}

func TestFailedReloadKeepsTheOldJobs(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)
	valid := clitest.ReadFile(t, f.file)
	validCopy := clitest.WriteFile(t, "copy.yaml", valid)
	process := clitest.Start(t, nil, f.args("run --reload", clitest.WithMetrics...)...)
	f.waitForScheduler(process)
	process.WaitForMetrics(reloadOK + "1")

	assertRejected := func(message string) {
		t.Helper()
		process.SendSignal(syscall.SIGHUP)
		process.WaitForLog(message)
		process.WaitForMetrics(reloadOK + "0")
		f.scheduleWithoutFile("trigger nightly/quiet --wait").Assert(t, cli.ExitOK, "", "")
		redistest.WaitFor(t, "the check reports the failed reload", func() bool {
			const want = "RELOAD FAILED: the old jobs are still running on "
			check := clitest.Run(t, "schedule", "ls", "-f", validCopy, "--check", "--redis", f.server.URL())
			return check.Code == cli.ExitFailed && strings.Contains(check.Stdout, want)
		})

		overwrite(t, f.file, valid)
		process.SendSignal(syscall.SIGHUP)
		process.WaitForMetrics(reloadOK + "1")
		f.waitForStatus("the status recovers", func(s *status) bool { return s.State == "OK" })
	}

	overwrite(t, f.file, "")
	assertRejected("nightly.yaml:1:1: ")

	overwrite(t, f.file, valid+"  - {name: other}\n")
	assertRejected("nightly.yaml:5:5: ")

	overwrite(t, f.file, valid+"ttl: 10s\nhistory: 5\n")
	assertRejected("changing 'ttl' and 'history' requires a restart")

	overwrite(t, f.file, strings.Replace(valid, "nightly", "daily", 1))
	assertRejected("changing 'schedule' requires a restart")

	require.NoError(t, os.Remove(f.file))
	assertRejected("no such file")
}

func TestReloadNoticesAnEditedCrontab(t *testing.T) {
	testcost.Long(t, "it waits for the file to settle")
	t.Parallel()
	f := newFleet(t, quietJob)
	crontab := clitest.WriteFile(t, "nightly.crontab", "CRON_TZ=UTC\n@yearly true\n")
	process := clitest.Start(t, nil, "schedule", "run", "--reload", "--crontab", crontab, "--redis", f.server.URL())
	f.waitForScheduler(process)

	overwrite(t, crontab, "CRON_TZ=UTC\n@yearly true\n@yearly echo added\n")

	process.WaitForLog("msg=reloaded schedule=nightly jobs=2")
	process.Stop()
}

func TestSIGHUPStopsASchedulerWithoutReload(t *testing.T) {
	t.Parallel()
	scheduler := newFleet(t, quietJob).startAndWait()

	assert.Equal(t, scheduler.SignalAndWait(syscall.SIGHUP), cli.ExitOK)
}
