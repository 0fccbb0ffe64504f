//go:build unix

package child

import (
	"context"
	"crypto/rand"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestGuardWithoutGroup: this process may be killed before it has told the guard which group the command has.
func TestGuardWithoutGroup(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("optional: marks are found on Linux")
	}
	mark := rand.Text()
	guard := startGuard(mark)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sleep", "600")
	cmd.Env = []string{"MARK=" + mark}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	require.NoError(t, cmd.Start())
	_ = guard.pipe.Close() // as the end of this process does
	if _ = cmd.Wait(); cmd.ProcessState.String() != "signal: killed" {
		t.Errorf("the command has ended with %s", cmd.ProcessState)
	}
	_ = guard.cmd.Wait() // kill -9 may have been its last command
}
