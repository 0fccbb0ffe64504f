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
		what   string
		change func() error
		want   string
	}{
		{"changed", write("second\r\n"), "second"},
		{"empty", write(""), "second"},
		{"deleted", func() error { return os.Remove(name) }, "second"},
		{"back", write("third"), "third"},
		{"deleted again", func() error { return os.Remove(name) }, "third"},
		{"a pipe without a writer", func() error { return syscall.Mkfifo(name, 0o600) }, "third"},
	} {
		require.NoError(t, step.change())
		assert.Equal(t, file.Password(), step.want, step.what)
	}
}
