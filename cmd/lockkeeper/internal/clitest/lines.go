package clitest

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"time"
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
	if err != nil {
		t.Fatal(err)
	}

	r := &LineReader{t, make(chan string, 1000)}
	go func() {
		defer close(r.lines)

		for s := bufio.NewScanner(out); s.Scan(); {
			r.lines <- s.Text()
		}
	}()
	return r
}

// WaitForLine reads lines until one has the text, and returns that line.
func (r *LineReader) WaitForLine(text string) string {
	r.t.Helper()
	for watchdog := time.After(time.Minute); ; {
		select {
		case line, open := <-r.lines:
			if !open {
				r.t.Fatalf("it has ended, and did not print %q", text)
			}

			if strings.Contains(line, text) {
				return line
			}
		case <-watchdog:
			r.t.Fatalf("it does not print %q", text)
		}
	}
}

// Drain reads the remaining output, until the process closes it.
func (r *LineReader) Drain() {
	for range r.lines {
	}
}
