package clitest

import (
	"bytes"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A Terminal is a shell on a pseudo-terminal, for testing keyboard input.
type Terminal struct {
	t    *testing.T
	file *os.File

	mu   sync.Mutex
	text bytes.Buffer // output since the last WaitForOutput match
}

// NewTerminal opens a terminal. In its shell, $run stands for lockkeeper run.
func NewTerminal(t *testing.T, server *redistest.Server) *Terminal {
	t.Helper()
	bash := RequireProgram(t, "bash")
	shell := Command(t, []string{"LOCKKEEPER_REDIS=" + server.URL(), "PS1=ready> ", "TERM=dumb", "HISTFILE="})
	shell.Env = append(shell.Env, "run="+shell.Path+" run")
	shell.Path, shell.Args = bash, []string{"bash", "--norc", "--noprofile", "--noediting", "-i"}
	file, err := pty.Start(shell)
	require.NoError(t, err)

	terminal := &Terminal{t: t, file: file}
	var reader sync.WaitGroup
	reader.Go(func() {
		buffer := make([]byte, 4096)
		for {
			n, err := terminal.file.Read(buffer)
			if err != nil {
				return
			}

			terminal.mu.Lock()
			terminal.text.Write(buffer[:n])
			terminal.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the terminal shows, after the last text that the test has seen:\n%s", terminal.shown())
		}

		_ = shell.Process.Kill()
		_ = terminal.file.Close() // ends the programs in the terminal (SIGHUP)
		_ = shell.Wait()
		reader.Wait()
	})

	terminal.WaitForOutput("ready> ")
	return terminal
}

func (terminal *Terminal) shown() string {
	terminal.mu.Lock()
	defer terminal.mu.Unlock()

	return terminal.text.String()
}

// Type presses keys.
func (terminal *Terminal) Type(keys string) {
	terminal.t.Helper()
	if _, err := terminal.file.WriteString(keys); err != nil {
		terminal.t.Fatal(err)
	}
}

// WaitForOutput waits until the terminal shows a text, and returns the output between the previous text and this one.
func (terminal *Terminal) WaitForOutput(text string) (before string) {
	terminal.t.Helper()
	redistest.WaitFor(terminal.t, "the terminal shows "+text, func() bool {
		terminal.mu.Lock()
		defer terminal.mu.Unlock()

		shown, _, found := strings.Cut(terminal.text.String(), text)
		if found {
			before = shown
			terminal.text.Next(len(shown) + len(text))
		}

		return found
	})

	return before
}

const (
	CtrlC = "\x03"
	CtrlD = "\x04"
	CtrlZ = "\x1a"
)
