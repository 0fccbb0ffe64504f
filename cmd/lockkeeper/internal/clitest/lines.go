package clitest

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A LineReader reads the output of a process.
type LineReader struct {
	t     *testing.T
	lines chan string
}

// ReadLines reads a pipe of a process, such as cmd.StdoutPipe. Call it before the process starts.
func ReadLines(t *testing.T, pipe func() (io.ReadCloser, error)) *LineReader {
	t.Helper()
	out, err := pipe()
	require.NoError(t, err)

	r := &LineReader{t, make(chan string, 1000)}
	go func() {
		defer close(r.lines)

		for s := bufio.NewScanner(out); s.Scan(); {
			r.lines <- s.Text()
		}
	}()

	return r
}

// WaitForLine returns the next line that contains text.
func (r *LineReader) WaitForLine(text string) string {
	r.t.Helper()
	for watchdog := time.After(time.Minute); ; {
		select {
		case line, open := <-r.lines:
			if !open {
				r.t.Fatalf("got end of output, want a line containing %q", text)
			}

			if strings.Contains(line, text) {
				return line
			}
		case <-watchdog:
			r.t.Fatalf("timed out waiting for a line containing %q", text)
		}
	}
}

// Drain reads the remaining output, until the process closes it.
func (r *LineReader) Drain() {
	for range r.lines {
	}
}
