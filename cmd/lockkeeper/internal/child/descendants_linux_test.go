package child

import (
	"os"
	"os/exec"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// If every command read every process, a burst of commands would take quadratic time.
func TestCandidatesExcludeOtherCommands(t *testing.T) {
	if _, err := adopted(); err != nil || ourSession() < 0 {
		t.Skip("/proc doesn't list our children")
	}

	var g group
	for range 3 {
		cmd := exec.CommandContext(t.Context(), "sleep", "600")
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
		g.id = cmd.Process.Pid
	}

	const inAllSessions = false
	got := g.candidates(inAllSessions)

	require.Len(t, got, 1)
	assert.Equal(t, got[0].id, g.id)
}

// An orphan in its own process group is recognized only by its mark. If that is missed, it outlives the lock.
func TestMarkIsFoundDuringExec(t *testing.T) {
	if self, _ := readProcess(os.Getpid()); self.envSize < 0 || ourSession() < 0 {
		t.Skip("optional: /proc doesn't show the size of the environment")
	}

	g := group{mark: "the-owner"}
	const execForever = `exec /bin/sh -c "$0" "$0"`
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", execForever, execForever)
	cmd.Env = []string{"MARK=" + g.mark}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed

	for i := range 500 {
		if !g.marked(cmd.Process.Pid) {
			t.Fatalf("read %d: got no mark, want %q", i, g.mark)
		}
	}
}
