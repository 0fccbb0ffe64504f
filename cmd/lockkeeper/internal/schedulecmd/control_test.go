package schedulecmd

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOnlyCancelWithdrawsWaitingTrigger(t *testing.T) {
	t.Parallel()
	const hint = "ago by ann (cleanup), and that run will still start; to cancel it: lockkeeper schedule trigger --cancel "
	f := newFleet(t, "  - {name: purge, every: 100000h, semaphore: db, shell: 'echo ran >> OUT'}\nsemaphores: {db: 1}\n")
	f.server.Do(t, "SET", "lockkeeper:db", "another program")
	f.startAndWait()
	waiter := clitest.Start(t, nil, f.args("trigger purge --wait --by ann --reason cleanup")...)
	f.waitForStatus("the trigger waits", func(s *status) bool { return s.Jobs[0].Request != nil })

	f.schedule("pause purge --reason deploy").Assert(t, cli.ExitOK, hint+"purge -f ", "")
	f.scheduleWithoutFile("stop nightly/purge").Assert(t, cli.ExitFailed, "", hint+"nightly/purge")
	f.schedule("trigger purge --cancel --wait").Assert(t, cli.ExitUsage, "", "mutually exclusive")

	// The waiter must not mistake a later run for its own, even if it never sees the job without a trigger.
	waiter.SendSignal(syscall.SIGSTOP)
	f.schedule("trigger purge --cancel --by bob --reason mistake").Assert(t, cli.ExitOK, "ago by ann (cleanup)", "")
	f.schedule("trigger purge --cancel").Assert(t, cli.ExitFailed, "", "purge has no waiting trigger")
	f.schedule("trigger purge").Assert(t, cli.ExitOK, "triggered", "")
	waiter.SendSignal(syscall.SIGCONT)

	assertExit(t, waiter, cli.ExitFailed, "the trigger for purge was canceled by bob (mistake)")
}

func TestCancelLeavesStartedRunAndItsWaiterAlone(t *testing.T) {
	t.Parallel()
	f := newFleet(t, slowJob)
	f.startAndWait()
	waiter := clitest.Start(t, nil, f.args("trigger slow --wait")...)
	f.waitForStatus("the job runs", func(s *status) bool { return s.Jobs[0].Running != nil })

	f.schedule("trigger slow").Assert(t, cli.ExitOK, "triggered", "")
	f.schedule("stop slow --run 1").Assert(t, cli.ExitFailed, "", "trigger --cancel slow")
	f.schedule("trigger slow --cancel").Assert(t, cli.ExitOK, "canceled the run of slow", "")
	f.schedule("trigger slow --cancel").Assert(t, cli.ExitFailed, "", "lockkeeper schedule stop slow")
	f.touch(".go")

	assert.Equal(t, waiter.WaitForExit(), cli.ExitOK)
}

func TestTriggerWarnsAboutPendingOneOffJob(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "  - {name: mail, run: [date], at: "+time.Now().AddDate(0, 0, 1).Format(time.RFC3339)+"}\n")
	f.startAndWait()

	f.schedule("trigger mail").Assert(t, cli.ExitOK, "triggered mail", "will run twice")
}

func TestTriggerWaitIgnoresRunFromBeforeClockWentBack(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "  - {name: backup, every: 100000h, shell: 'sleep 0.2; exit 3'}\n")
	future := time.Now().Add(time.Hour).UnixMicro()
	f.server.Do(t, "RPUSH", "lockkeeper:schedule:{nightly/backup}:runs", fmt.Sprintf("7 trigger %[1]d %[1]d %[1]d ok host/1", future))
	f.startAndWait()

	f.schedule("trigger backup --wait").Assert(t, cli.ExitFailed, "", "exit code 3")
}
