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

// Close waits for a task, even one in its own process group, and collects the rest of its output.
func TestBackgroundWaitsForTasks(t *testing.T) {
	requireLinuxProgram(t, "timeout")
	t.Parallel()
	var out bytes.Buffer
	var outputEnded bool
	signal := filepath.Join(t.TempDir(), "go")
	background := child.NewBackground()
	command := markedShell(`timeout 600 sh -c 'until [ -e `+signal+` ]; do sleep 0.05; done; echo late' & exit 3`, &out)
	command.Stderr = nil
	command.Background = background
	command.OutputEnded = func() { outputEnded = true }
	command.KeepsTasks = true

	code, err := command.Run(t.Context())
	require.NoError(t, os.WriteFile(signal, nil, 0o600))
	left := background.Close(t.Context())

	assert.Equal(t, code, 3)
	require.NoError(t, err)
	assert.Equal(t, left, 0)
	assert.True(t, outputEnded, "OutputEnded must be called")
	assert.Equal(t, out.String(), "late\n")
}

// Terminating a command also terminates its background tasks.
func TestBackgroundGetsNoTasksOfAStoppedCommand(t *testing.T) {
	t.Parallel()
	started := filepath.Join(t.TempDir(), "started")
	background := child.NewBackground()
	command := shell(`(trap '' TERM; : > `+started+`; sleep 600) & wait`, nil)
	command.Background = background
	command.KeepsTasks = true
	command.Grace = 0

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = command.Run(ctx)
	}()
	redistest.WaitFor(t, "the task runs", func() bool { _, err := os.Stat(started); return err == nil })

	cancel()
	<-done

	assert.Equal(t, background.Close(ctx), 0, "commands that still have tasks")
}
