package main

import (
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// exitGoDump is the exit code of a Go program that has dumped its goroutines.
const exitGoDump = 2

// The official PHP-FPM and nginx images set STOPSIGNAL SIGQUIT.
func TestServicesShutDownOnSIGQUIT(t *testing.T) {
	t.Parallel()
	players, _ := clitest.PlayersFile(t)
	nightly := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, run: [date]}]")

	for _, tt := range []struct {
		name, ready string
		args        []string
	}{
		{name: "schedule run", args: []string{"schedule", "run", "-f", nightly}, ready: "msg=started"},
		{name: "flush run", args: []string{"flush", "run", "--migrate", "-f", players}, ready: "epoch="},
		{name: "serve", args: []string{"serve", "--listen", "127.0.0.1:0"}, ready: "serve: started"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			service := clitest.Start(t, []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}, tt.args...)
			service.WaitForLog(tt.ready)

			code := service.SignalAndWait(syscall.SIGQUIT)

			assert.Equal(t, code, cli.ExitOK)
		})
	}
}

func TestSecondSignalEndsAShutdownAfterSIGQUIT(t *testing.T) {
	testcost.Long(t, "the second in which repeated signals are ignored")
	t.Parallel()
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 100ms, shell: 'echo began >&2; sleep 600'}]")

	for _, tt := range []struct {
		name   string
		second syscall.Signal
		want   string
	}{
		{name: "SIGQUIT", second: syscall.SIGQUIT, want: "exit status 2"},
		{name: "SIGTERM", second: syscall.SIGTERM, want: "signal: terminated"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			scheduler := clitest.Start(t, nil, "schedule", "run", "-f", file, "--finish", "1h", "--redis", redistest.Start(t).URL())
			scheduler.WaitForLog("began")
			scheduler.SendSignal(syscall.SIGQUIT)

			redistest.WaitFor(t, "the scheduler exits", func() bool { return scheduler.Cmd.Process.Signal(tt.second) != nil })

			scheduler.WaitForExit()
			assert.Equal(t, scheduler.Cmd.ProcessState.String(), tt.want)
		})
	}
}

func TestOtherCommandsDumpGoroutinesOnSIGQUIT(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	watch := clitest.Start(t, nil, "watch", "--redis", server.URL())
	redistest.WaitFor(t, "it reads from Redis", func() bool { return server.Commands(t)["scan"] > 0 })

	code := watch.SignalAndWait(syscall.SIGQUIT)

	assert.Equal(t, code, exitGoDump)
	watch.AssertLogged(t, "goroutine ")
}
