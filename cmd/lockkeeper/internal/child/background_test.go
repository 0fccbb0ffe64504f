//go:build unix

package child_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Close waits for a task, also one in a group of its own, and gets the rest of its output.
func TestBackgroundWaitsForTasks(t *testing.T) {
	needOnLinux(t, "timeout")
	t.Parallel()
	var out bytes.Buffer
	signal, background, hasEnded := filepath.Join(t.TempDir(), "go"), child.NewBackground(), false
	command := marked(`timeout 600 sh -c 'until [ -e `+signal+` ]; do sleep 0.05; done; echo late' & exit 3`, &out)
	command.Stderr, command.Background, command.OutputEnded = nil, background, func() { hasEnded = true }
	command.KeepsTasks = true
	code, err := command.Run(t.Context())
	require.NoError(t, os.WriteFile(signal, nil, 0o600))
	left := background.Close(t.Context())
	assert.Equal(t, code, 3)
	require.NoError(t, err)
	assert.Equal(t, left, 0)
	assert.True(t, hasEnded)
	assert.Equal(t, out.String(), "late\n")
}

// A command that is told to end takes its tasks with it.
func TestBackgroundGetsNoTasksOfAStoppedCommand(t *testing.T) {
	t.Parallel()
	started, background := filepath.Join(t.TempDir(), "started"), child.NewBackground()
	command := shell(`(trap '' TERM; : > `+started+`; sleep 600) & wait`, nil)
	command.Background, command.KeepsTasks, command.Grace = background, true, 0
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = command.Run(ctx)
	}()
	redistest.WaitFor(t, "the task runs", func() bool { _, err := os.Stat(started); return err == nil })
	cancel()
	<-done
	if left := background.Close(ctx); left != 0 {
		t.Errorf("tasks of %d commands are left", left)
	}
}
