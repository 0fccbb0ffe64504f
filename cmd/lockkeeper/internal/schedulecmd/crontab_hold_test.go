package schedulecmd

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestPendingReloadHoldsTheEntriesThatItLacks(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, deployed, pending string
		wantHeld                []bool
	}{
		{name: "removed", deployed: "@daily a\n@daily b", pending: "@daily b", wantHeld: []bool{true, false}},
		{name: "moved and added", deployed: "@daily a", pending: "@daily b\n@daily a", wantHeld: []bool{false}},
		{name: "other variables", deployed: "T=a\n@daily x\nT=b\n@daily x", pending: "T=b\n@daily x", wantHeld: []bool{true, false}},
		{name: "one of two copies", deployed: "@daily x\n@daily x", pending: "@daily x", wantHeld: []bool{false, true}},
		{name: "named and edited", deployed: "# lockkeeper: name=a\n@daily x", pending: "# lockkeeper: name=a\n@daily y", wantHeld: []bool{true}},
		{name: "no more catch-up", deployed: "@daily x", pending: "# lockkeeper: catch_up=none\n@daily x", wantHeld: []bool{true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			parse := func(text string) scheduleFile {
				s, err := config.ParseCrontab([]byte(text), "app", config.Crontab{Name: "app", Location: time.UTC})
				require.NoError(t, err)
				return scheduleFile{s}
			}
			var runner jobRunner
			jobs := runner.jobs(parse(tt.deployed))

			runner.hold.allowOnly(parse(tt.pending))

			for i, job := range jobs {
				assert.Equal(t, job.Able() == errHeld, tt.wantHeld[i], job.Source)
			}
		})
	}
}

// The triggers wait in Redis like ticks that come due during the outage.
func TestEntryThatIsRemovedDuringAnOutageRunsOnlyIfItIsBack(t *testing.T) {
	testcost.Long(t, "it waits for a scheduler's retries")
	t.Parallel()
	f := newCrontabFixture(t)
	out := clitest.WriteFile(t, "out", "")
	entry := func(name string) string {
		return "# lockkeeper: name=" + name + "\n@yearly echo " + name + " >>" + out + "\n"
	}
	scheduler, _ := f.deploy(thisVersion, entry("removed"), entry("restored"), entry("kept"))
	reload := func(entries ...string) {
		overwrite(t, f.file, "CRON_TZ=UTC\n"+strings.Join(entries, ""))
		scheduler.SendSignal(syscall.SIGHUP)
	}
	scheduler.SendSignal(syscall.SIGSTOP)
	f.run("schedule trigger removed").Assert(t, cli.ExitOK, "", "")
	f.run("schedule trigger restored").Assert(t, cli.ExitOK, "", "")
	f.server.Do(t, "SAVE")
	f.server.Kill()
	scheduler.SendSignal(syscall.SIGCONT)

	reload(entry("kept"))
	scheduler.WaitForLog(`job=removed error="its entry was removed`)
	scheduler.WaitForLog(`job=restored error="its entry was removed`)
	reload(entry("restored"), entry("kept"))
	scheduler.WaitForLog("this host can now run a job")
	f.server.Restart()

	scheduler.WaitForLog("msg=reloaded schedule=app jobs=2")
	redistest.WaitFor(t, "the restored entry has run", func() bool { return strings.Contains(clitest.ReadFile(t, out), "restored") })
	scheduler.Stop()
	assert.Equal(t, clitest.ReadFile(t, out), "restored\n")
}
