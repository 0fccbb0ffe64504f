package clitest

import (
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The size of the terminal in the golden files named screen-*.txt.
const (
	Columns = 80
	Rows    = 24
)

// Render returns what draw writes to a pseudo-terminal.
func Render(t *testing.T, draw func(terminal io.Writer) error) string {
	t.Helper()
	display, terminal, err := pty.Open()
	require.NoError(t, err)
	defer display.Close()
	require.NoError(t, pty.Setsize(terminal, &pty.Winsize{Cols: Columns, Rows: Rows}))

	var screen strings.Builder
	var reader sync.WaitGroup
	reader.Go(func() { _, _ = io.Copy(&screen, display) }) // on Linux, it ends with EIO

	assert.NoError(t, draw(terminal))
	assert.NoError(t, terminal.Close())
	reader.Wait()
	return strings.ReplaceAll(screen.String(), "\r\n", "\n")
}

// RunOnTerminal runs the program in-process on a pseudo-terminal, without colors or redrawing, and returns its output.
func RunOnTerminal(t *testing.T, args ...string) string {
	t.Helper()
	cmd := Command(t, []string{"TERM=dumb"}, args...)
	return Render(t, func(terminal io.Writer) error {
		tested.Run(t.Context(), cmd.Args[1:], strings.NewReader(""), terminal, terminal, cmd.Env)
		return nil
	})
}
