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

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The parent may be killed before it has sent the command's process group to the guard.
func TestGuardWithoutGroupKillsByMark(t *testing.T) {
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

	_ = guard.pipe.Close() // as if this process had exited
	_ = cmd.Wait()

	assert.Equal(t, cmd.ProcessState.String(), "signal: killed")
	_ = guard.cmd.Wait() // kill -9 may have been its last command
}
