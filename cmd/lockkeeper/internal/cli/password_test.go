//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestPasswordFileKeepsTheLastPassword(t *testing.T) {
	name := filepath.Join(t.TempDir(), "password")
	write := func(text string) func() error {
		return func() error { return os.WriteFile(name, []byte(text), 0o600) }
	}
	require.NoError(t, write("first\n")())
	file, err := OpenPasswordFile("--flag", name)
	require.NoError(t, err)

	for _, step := range []struct {
		name   string
		change func() error
		want   string
	}{
		{name: "changed", change: write("second\r\n"), want: "second"},
		{name: "empty", change: write(""), want: "second"},
		{name: "deleted", change: func() error { return os.Remove(name) }, want: "second"},
		{name: "recreated", change: write("third"), want: "third"},
		{name: "deleted again", change: func() error { return os.Remove(name) }, want: "third"},
		{name: "a pipe without a writer", change: func() error { return syscall.Mkfifo(name, 0o600) }, want: "third"},
	} {
		require.NoError(t, step.change())
		assert.Equal(t, file.Password(), step.want, step.name)
	}
}
