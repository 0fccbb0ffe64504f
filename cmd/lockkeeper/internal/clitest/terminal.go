package clitest

import (
	"bytes"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A Terminal is a terminal with a shell, for tests of the keyboard.
type Terminal struct {
	t    *testing.T
	file *os.File

	mu   sync.Mutex
	text bytes.Buffer // shown since the last text that See has found
}

// NewTerminal opens a terminal. In its shell, $run stands for lockkeeper run.
func NewTerminal(t *testing.T, server *redistest.Server) *Terminal {
	t.Helper()
	bash := RequireProgram(t, "bash")
	shell := Command(t, []string{"LOCKKEEPER_REDIS=" + server.URL(), "PS1=ready> ", "TERM=dumb", "HISTFILE="})
	shell.Env = append(shell.Env, "run="+shell.Path+" run")
	shell.Path, shell.Args = bash, []string{"bash", "--norc", "--noprofile", "--noediting", "-i"}
	file, err := pty.Start(shell)
	if err != nil {
		t.Fatal(err)
	}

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

func (w *Terminal) shown() string {
	w.mu.Lock()
	defer w.mu.Unlock()

	return w.text.String()
}

// Type presses keys.
func (w *Terminal) Type(keys string) {
	w.t.Helper()
	if _, err := w.file.WriteString(keys); err != nil {
		w.t.Fatal(err)
	}
}

// WaitForOutput waits until the terminal shows a text, and returns the output between the previous text and this one.
func (w *Terminal) WaitForOutput(text string) (before string) {
	w.t.Helper()
	redistest.WaitFor(w.t, "the terminal shows "+text, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()

		shown, _, found := strings.Cut(w.text.String(), text)
		if found {
			before = shown
			w.text.Next(len(shown) + len(text))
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
