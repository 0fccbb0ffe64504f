package runcmd

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestRunWarnsThatAnUnansweredRequestMayHoldTheLock(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "CLIENT", "PAUSE", "3600000", "WRITE") // Redis answers the handshake, but not the request
	t.Cleanup(func() { server.Do(t, "CLIENT", "UNPAUSE") })

	tests := []struct {
		name  string
		flags []string
	}{
		{name: "without a wait", flags: []string{"--wait", "0"}},
		{name: "quiet wait for a slot", flags: []string{"-q", "--wait", "3s", "--slots", "2"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			process := startScript(t, server.URL(), "true", slices.Concat(tt.flags, []string{"--ttl", "3m", "x"})...)

			assert.Equal(t, process.WaitForExit(), cli.ExitUnavailable)
			assert.Contains(t, process.Stderr(), `the lock "x" may be held for up to 3m0s`)
		})
	}
}

func TestRunDoesNotWarnOfALockThatItNeverRequested(t *testing.T) {
	t.Parallel()

	process := startScript(t, "redis://"+clitest.ClosedAddr(), "true", "--wait", "0", "x")

	assert.Equal(t, process.WaitForExit(), cli.ExitUnavailable)
	assert.NotContains(t, process.Stderr(), "may be held")
}
